// Links between a net, its jobs and its games.
import { useAnswer } from './node.js';
import { html } from './parts.js';
import { seatNames, titleOf } from './record.js';
import { isKnown } from './words.js';

const GAMES_SHOWN = 4;

/** A link to the latest training or gauntlet of a net; nothing if the cluster has forgotten it. */
export function JobOf({ net, kind, children }) {
  const job = useAnswer(`jobs?model=${net}&kind=${kind}&limit=1`, 60).data?.jobs[0];
  return job ? html`<a class="b" href="#jobs/${job.id}">${children}</a>` : null;
}

/** Some of the games of the gauntlet that tested a net. */
export function GauntletGames({ net }) {
  const rows = useAnswer(`games?model=${net}&gate=latest&limit=${GAMES_SHOWN}`, 60).data?.games ?? [];
  if (rows.length === 0) return null;
  return html`<h3 class="lower">Games to replay</h3>
    <ul class="links">${rows.map((row) => html`<li key=${row.id}><a href="#games/${row.id}">${titleOf(row)}</a>
      ${isKnown(row.winner) && html` <span class="t f">${seatNames(row)[row.winner - 1]} won</span>`}</li>`)}</ul>`;
}
