// Watch, understand, play. The list of games, and beside it the board.
import { useEffect, useRef, useState } from './vendor/hooks.mjs';
import { Filter, queryOf } from './game_filter.js';
import { useAnswer } from './node.js';
import { Ago, Lead, Missing, html } from './parts.js';
import { seatNames, titleOf, useGrowing } from './record.js';
import { Replay } from './replay.js';
import { record } from './recorded.js';
import { isKnown, plural } from './words.js';

const KINDS = { selfplay: 'selfplay', gauntlet: 'gauntlet or canary', person: 'played by a person' };
const COMEBACK = 75; // the surprise from which on a row mentions it
const LATER = {
  NewGame: () => import('./new_game.js'),
  Play: () => import('./play.js'),
  Learn: () => import('./learn.js'),
  Puzzles: () => import('./puzzles.js'),
};
const PARTS = new Map([['new', 'NewGame'], ['play', 'Play'], ['puzzles', 'Puzzles']]); // by the word in the address

/** The address of a game. */
function placeOf(row) {
  if (!row.isLive || isKnown(row.winner)) return `games/${row.id}`;
  return `games/${row.kind === 'person' ? 'play' : 'live'}/${row.id}`;
}

function result(row, names) {
  const comeback = row.surprise >= COMEBACK ? ` after its chances fell ${row.surprise < 100
    ? `to ${100 - row.surprise}` : 'below 1'}%` : '';
  if (isKnown(row.winner)) return `${names[row.winner - 1]} won${comeback}`;
  if (!row.isLive) return 'unfinished';
  return isKnown(row.turns) ? `turn ${row.turns}` : 'in progress';
}

function Row({ row, isShown }) {
  const names = seatNames(row);
  return html`<a href="#${placeOf(row)}" aria-current=${isShown ? 'true' : undefined}>
    <b>${titleOf(row)}</b>
    <span class="t s">${row.game} · ${result(row, names)}</span>
    <span class="t f">${KINDS[row.kind] ?? row.kind}${row.isLive && row.kind !== 'person' ? ` on ${row.node}` : html`, <${Ago} at=${row.at}
      />`}</span>
  </a>`;
}

function List({ playing, live, recorded, shown, more, children }) {
  const latest = playing[0];
  const groups = [['In progress', playing], ['Live', live], ['Recorded', recorded]].filter(([, rows]) => rows.length > 0);
  const go = (event) => {
    location.hash = event.target.value;
  };
  return html`<aside class="list" aria-label="Games">
    ${!record && html`<div class="acts"><a class="b p" href="#games/new">Play a game</a>
      <a class="b" href="#games/learn">Learn the game</a><a class="b" href="#games/puzzles">Puzzles</a></div>`}
    ${latest && !shown.startsWith('games/play/') && html`<a class="b resume" href="#${placeOf(latest)}">Continue the game on ${latest.game}</a>`}
    ${children}
    <select class="b pick" aria-label="Game" value=${shown} onChange=${go}>
      ${!groups.some(([, rows]) => rows.some((row) => placeOf(row) === shown)) && html`<option
        value=${shown}>Choose a game</option>`}
      ${groups.map(([name, rows]) => html`<optgroup label=${name}>${rows.map((row) => html`<option
        value=${placeOf(row)}>${row.game}: ${titleOf(row)}, ${result(row, seatNames(row))}</option>`)}</optgroup>`)}
    </select>
    <div class="index">
      <button class="b skip" onClick=${() => document.querySelector('.middle :is([tabindex="0"], select)')?.focus()}>Skip the list</button>
      ${groups.map(([name, rows]) => html`<h3>${name}</h3>${rows.map((row) => html`<${Row} key=${row.id} row=${row}
        isShown=${placeOf(row) === shown} />`)}`)}
      ${more && html`<button class="b q" onClick=${more}>Show older games</button>`}
    </div>
  </aside>`;
}

function Live({ id, say, onGone }) {
  const game = useGrowing(`games/live/${id}`);
  useEffect(() => {
    if (game === undefined) onGone(id);
  }, [game]);
  if (game === undefined) return html`<p class="wait f">This game has ended and was not recorded.</p>`;
  if (!game) return html`<p class="wait f" aria-busy="true">Waiting for the first move…</p>`;
  return html`<${Replay} game=${game} isLive=${!isKnown(game.winner)} say=${say} />`;
}

function Recorded({ id, ply, say }) {
  const game = useAnswer(`games/${id}`, 3600);
  if (!game.data) return html`<div class="middle"><${Missing} what="this game" answer=${game} /></div>`;
  return html`<${Replay} key=${id} game=${game.data} first=${ply} say=${say} />`;
}

/** A part of this view whose script is loaded when it is first shown. */
function Later({ name, ...given }) {
  const [module, setModule] = useState(null);
  const [error, setError] = useState(null);
  useEffect(() => {
    LATER[name]().then(setModule, () => setError({ message: 'The node is not responding.' }));
  }, []);
  return module ? html`<${module[name]} ...${given} />`
    : html`<div class="middle"><${Missing} what="this page" answer=${{ error, again: () => location.reload() }} /></div>`;
}

/** What the address names: `ID`, `ID/PLY`, `live/ID`, `play/ID`, `new/...`, `puzzles/...`. */
function Shown({ place, status, say, onGone }) {
  const [kind, id] = place;
  if (kind === 'live') return html`<${Live} key=${id} id=${id} say=${say} onGone=${onGone} />`;
  const name = PARTS.get(kind);
  if (name) return html`<${Later} key=${place.join('/')} name=${name} place=${place.slice(1)} status=${status}
    say=${say} />`;
  return html`<${Recorded} key=${place.join('/')} id=${kind} ply=${id === undefined ? 0 : Number(id)} say=${say} />`;
}

/** The list and a game. `net`: digest of the net whose games are listed at first, or ''. */
function Library({ asked, net, status, session, say }) {
  const [filter, setFilter] = useState({ game: '', model: net, result: '', length: '', surprise: '' });
  const [gone, setGone] = useState(null); // a live game that had ended before it was shown
  const [limit, setLimit] = useState(20);
  const live = useAnswer('games/live', 3);
  const recorded = useAnswer(`games?limit=${limit}${queryOf(filter)}`, 15);
  const playing = useAnswer(!record && session?.may.includes('play') ? 'play' : null, 15).data?.games ?? [];
  const isWanted = (row) => (!filter.game || row.game === filter.game) && !queryOf({ ...filter, game: '' });
  const running = (live.data?.games ?? []).filter((it) => isWanted(it) && it.id !== gone).slice(0, 5)
    .map((it) => ({ ...it, isLive: true }));
  const rows = recorded.data?.games ?? [];
  const first = (record ? null : running[0]) ?? rows[0];
  const begun = useRef(null); // the game that is shown stays when a newer one begins
  if (begun.current?.[1] === gone) begun.current = null;
  const isKnownYet = (live.data || live.error) && (recorded.data || recorded.error);
  if (!asked.length && isKnownYet && first) begun.current ??= placeOf(first).split('/').slice(1);
  const shown = asked.length ? asked : (begun.current ?? ['new']);
  const isEmpty = !asked.length && !begun.current;
  if (isEmpty && recorded.error && !recorded.data) return html`<h1
    class="vh">Games</h1><${Missing} what="the recorded games" answer=${recorded} />`;
  if (isEmpty && !isKnownYet) return html`<h1 class="vh">Games</h1><p class="wait f"
    aria-busy="true">Looking for games…</p>`;
  if (record && isEmpty) return html`<${Lead} text="No games have been recorded yet." />`;
  return html`<h1 class="vh">Games: ${rows.length} recorded ${plural(rows.length, 'game')}</h1>
    <div class="play">
      <${List} playing=${playing.map((row) => ({ ...row, isLive: true }))} live=${running} recorded=${rows}
        shown=${`games/${shown.slice(0, ['live', 'play'].includes(shown[0]) ? 2 : 1).join('/')}`}
        more=${recorded.data?.next ? () => setLimit(limit + 40) : null}>
        <${Filter} filter=${filter} onChange=${setFilter} />
        ${recorded.data && rows.length === 0 && queryOf(filter) && html`<p class="t s none">No games match this filter.</p>`}
      <//>
      <${Shown} place=${shown} status=${status} say=${say} onGone=${setGone} />
    </div>`;
}

/** After `games` the address has what `Shown` takes, `learn/...`, or `net/DIGEST` for the games of one net. */
export function Games({ place, status, session, say }) {
  const [, kind, ...rest] = place;
  const net = useRef(''); // stays while one of its games is shown
  if (kind === 'net') net.current = rest[0] ?? '';
  if (kind === 'learn') return html`<${Later} name="Learn" place=${rest} />`;
  return html`<${Library} key=${net.current} asked=${kind === 'net' ? [] : place.slice(1)} net=${net.current}
    status=${status} session=${session} say=${say} />`;
}
