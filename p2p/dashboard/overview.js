// Is it getting stronger? What is wrong, and what does it cost?
import { useEffect, useState } from './vendor/hooks.mjs';
import { Duties, RecentEvents } from './activity.js';
import { Board } from './board.js';
import { EloChart, eloNeeded, referencePlayer } from './charts.js';
import { Curves } from './curves.js';
import { Remedy, Resume } from './dialog.js';
import { Money } from './money.js';
import { now, useAnswer } from './node.js';
import { Ago, Lead, Missing, Sign, html } from './parts.js';
import { didSomething, seatNames, stateAt, useGrowing } from './record.js';
import { record } from './recorded.js';
import { againstBundled, capital, clock, count, isKnown, listed, netRating, num, percent, span } from './words.js';

const STEPS = ['Games', 'Training', 'Gauntlet', 'Champion'];
const SHOWN = 3; // troubles; the others on request
const STILL_S = 6 * 3600; // without a measured gain
const MANY = 5; // boards, from which on the charts are small
const PLY_MS = 700; // of a game that is replayed
const RANGES = [
  [Infinity, 'All time'],
  [24, '24 hours'],
  [168, '7 days'],
  [720, '30 days'],
];

/** What is wrong, the worst first, each with its cost and one button. */
function Troubles({ advice }) {
  const [isOpen, open] = useState(false);
  const shown = isOpen ? advice.advice : advice.advice.slice(0, SHOWN);
  const hidden = advice.advice.length - shown.length + (advice.more ?? 0);
  if (advice.advice.length === 0) return null;
  return html`<section class="panel todo" aria-label="Problems, and what to do">
    <ul>
      ${shown.map(
        (it, index) => html`<li key=${it.id}>
          <${Sign} level=${it.level} />
          <h2>${it.text}</h2>
          <p class="why">${it.why}</p>
          <span class="cost">${it.cost}</span>
          <span class="do"><${Remedy} remedy=${it.remedy} about=${it.why} kind=${index ? '' : 'p'} /></span>
        </li>`,
      )}
    </ul>
    ${hidden > 0 && html`<button class="b q more" onClick=${() => open(true)}
      disabled=${isOpen}>Show ${num(hidden)} more</button>`}
  </section>`;
}

/** The champions of a board in order, each time it reigned; nets that did not pass. */
function historyOf(game, models) {
  const nets = models.filter((it) => it.game === game);
  const reigns = nets
    .flatMap((net) => (net.reigns ?? []).map((reign) => ({ ...net, ...reign })))
    .filter((it) => isKnown(it.elo))
    .sort((a, b) => a.from - b.from);
  const failed = nets.filter((it) => !it.reigns?.length && it.status === 'not passed');
  return { reigns, failed };
}

/** What came of the latest champion: a gain, or none for long. */
function Gain({ champion, reigns }) {
  const ageS = now() - (champion.plateau_since ?? champion.since);
  if (ageS > STILL_S) return html`<span class="t bad">no gain for ${span(ageS)}</span>`;
  // Unrated champions are missing from `reigns`, and the distance from a bound is unknown.
  const isMeasured = reigns.length > 1 && reigns.at(-1).sha256 === champion.sha256
    && reigns.at(-2).until === reigns.at(-1).from && !reigns.slice(-2).some((reign) => reign.elo_bound);
  const isNoise = champion.kind !== 'gate' && champion.improved_at !== champion.since;
  const gain = isMeasured && !isNoise ? Math.round(reigns.at(-1).elo - reigns.at(-2).elo) : null;
  return html`<span class="t s">${gain === null ? '' : `${gain < 0 ? '−' : '+'}${Math.abs(gain)} Elo, `}<${Ago}
    at=${champion.since} /></span>`;
}

/** Which of the four steps to the next champion a board is in. */
function Steps({ step }) {
  const share = (index) => (index < step.number ? 1 : index === step.number ? (step.share ?? 0) : 0);
  return html`<ol class="pipe">
    ${STEPS.map(
      (name, index) => html`<li class=${index === step.number ? 'on' : ''}
        aria-current=${index === step.number ? 'step' : undefined}>
        <i><b style=${{ width: `${share(index) * 100}%` }}></b></i>${name}
      </li>`,
    )}
  </ol>`;
}

/** What a board is doing, as a link to the job that does it. */
const Doing = ({ game }) => (game.step?.job ? html`<a href="#jobs/${game.step.job}">${game.step.text}</a>`
  : (game.step?.text ?? game.training));

function forecast(game) {
  if (game.paused) return !record && html`<a href="#settings">Resume it in Settings</a>`;
  const verdict = game.milestones.find((it) => it.what === 'verdict');
  if (!verdict) return 'No forecast yet.';
  const { in_s_low: low, in_s_high: high, chance } = verdict;
  const [first, last] = [low, high].map((it) => isKnown(it) && clock(now() + it));
  const when = !first || !last ? capital(verdict.text)
    : `Gauntlet result expected ${first === last ? `at ${last}` : `between ${first} and ${last}`}`;
  return `${when}${isKnown(chance) ? `, ${percent(chance)} likely to pass` : ''}.`.replace(/\.\.$/, '.');
}

function strengthTitle(result) {
  if (!result) return 'No result yet';
  return result.games ? `Wins ${percent(result.share)}` : 'Bundled net';
}

function strengthDetails(champion) {
  const parts = [];
  if (champion.vs_bundled?.games) parts.push(againstBundled(champion.vs_bundled));
  if (champion.unrated_text) parts.push(`v${champion.version} ${champion.unrated_text}`);
  if (isKnown(champion.elo)) parts.push(`Elo ${netRating(champion)}`);
  return parts.join(', ');
}

function GameCard({ game, history, sinceS, heightElo, isSmall }) {
  const { champion } = game;
  const verdict = game.milestones.find((it) => it.what === 'verdict' && isKnown(it.in_s_low));
  const next = verdict && { from: verdict.in_s_low, until: verdict.in_s_high ?? verdict.in_s_low };
  return html`<article class="panel game">
    <div class="head"><h3><a href="#models/${game.game}">${game.game}</a></h3>${champion && html`<${Gain}
      champion=${champion} reigns=${history.reigns} />`}</div>
    ${champion
      ? html`<div class="big"><strong>${strengthTitle(champion.vs_bundled)}</strong>
            <a class="f" href="#models/${champion.sha256}">v${champion.version}</a>
            ${!isSmall && html`<a class="b" href="#games/new/against/${game.game}/champion"
              aria-label="Play against ${game.game} v${champion.version}">Play</a>`}</div>
          <p class="s">${strengthDetails(champion)}</p>
          <${EloChart} game=${game.game} reference=${referencePlayer(game)}
            ...${history} next=${next} sinceS=${sinceS} heightElo=${heightElo}
            height=${isSmall ? 112 : 176} empty=${isKnown(champion.elo) ? 'No rating in this period'
              : 'Appears when a champion is rated'} />`
      : html`<div class="big"><strong class="f">No champion yet</strong></div>`}
    ${game.step && html`<${Steps} step=${game.step} />`}
    <p class="next"><${Doing} game=${game} />${!isSmall && html`<br /><span
      class="s">${forecast(game)}</span>`}</p>
  </article>`;
}

/** A game after so many plies, with a link to it. */
function SmallGame({ title, note, game, plies, place }) {
  const { cells } = stateAt(game, plies);
  const last = game.plies.slice(0, plies).findLast(didSomething);
  return html`<section class="panel pad small">
    <div class="head"><h2>${title}</h2><span class="t f">${note}</span></div>
    <${Board} board=${game.board} cells=${cells} last=${last?.text} label="${game.game}, move ${plies}" />
    <div class="acts"><a class="b" href="#${place}">Watch this game</a><span
      class="t s">${last && `${seatNames(game)[last.seat - 1]} ${last.says}`}</span></div>
  </section>`;
}

/** A game that is being played somewhere; `otherwise` while there is none. */
function LiveBoard({ otherwise = null }) {
  const row = useAnswer('games/live').data?.games[0];
  const game = useGrowing(row ? `games/live/${row.id}` : null);
  if (!game || !row) return otherwise; // the game of a row that is gone stays for a moment
  return html`<${SmallGame} title="Live game" note="${row.game} on ${row.node}" game=${game} plies=${game.plies.length}
    place="games/live/${row.id}" />`;
}

/** Replays the latest recorded game, and after it the one that is the latest then. */
function LatestGame() {
  const listed = useAnswer('games?limit=1', 10);
  const latest = listed.data?.games[0]?.id;
  const [{ id, plies }, setShown] = useState({ id: null, plies: 0 });
  const answer = useAnswer(id ? `games/${id}` : null, 3600);
  const game = answer.data;
  const isStill = matchMedia('(prefers-reduced-motion: reduce)').matches;
  useEffect(() => {
    const next = game ? game.plies.findIndex((it, index) => index >= plies && didSomething(it)) + 1 : 0;
    if (!latest || (id === latest && !game) || (isStill && game)) return undefined;
    const timer = setTimeout(() => setShown(next ? { id, plies: next } : { id: latest, plies: 0 }), id ? PLY_MS : 0);
    return () => clearTimeout(timer);
  }, [latest, id, game, plies]);
  if (game) return html`<${SmallGame} title="A recent game" note=${game.game} game=${game} place="games/${id}"
    plies=${isStill ? game.plies.length : plies} />`;
  return html`<section class="panel pad small"><h2>A recent game</h2>
    <p class="chart none f">${answer.error?.message ?? (latest || !(listed.data || listed.error) ? 'Loading a game…'
      : 'The first game appears here as soon as it has been played.')}</p>
  </section>`;
}

/** Whether the other nodes, if there are any, keep their quorum without this one. */
function isSafeToStop({ node_id: node, voters, missing_voters: missing = [], peers }) {
  const others = voters.filter((voter) => voter !== node && !missing.includes(voter));
  return !voters.includes(node) || (voters.length === 1 && peers.length === 0) || 2 * others.length > voters.length;
}

/** What a newcomer sees while there is no champion. */
const FirstMinutes = ({ games, mayStop }) => html`<div class="two lower start">
  <section class="panel pad">
    <h2>What is happening now</h2>
    ${games.map((game) => html`<div class="first"><h3>${game.game}</h3>${game.step && html`<${Steps} step=${game.step}
      />`}<p class="next"><${Doing} game=${game} /></p>
      <ul class="s">${game.milestones.map((it) => html`<li>${capital(it.text)}</li>`)}</ul></div>`)}
    <p>The machines play against themselves and learn from these games. Then a new net has to beat the heuristic, and the search without a net, in a gauntlet. The first net that wins becomes champion.</p>
    ${!record && html`<p class="s">${mayStop ? 'You can close this page and stop the node at any time. It continues where it left off.'
      : 'You can close this page, but keep this node running: the cluster needs its vote.'}</p>
      <div class="acts"><a class="b p" href="#games/learn">Learn the game while you wait</a><a class="b"
        href="#games/new">Play a game</a><a class="b"
        href="#machines/+">Add a machine</a></div>`}
  </section>
  <${LiveBoard} otherwise=${html`<${LatestGame} />`} />
</div>`;

/** A headline for nodes that have no advice. */
function ownHeadline(games) {
  const champions = games.filter((it) => it.champion).sort((a, b) => b.champion.since - a.champion.since);
  if (champions.length === 0) return `No champion yet. ${capital(count(games.length, 'board'))} in training.`;
  const { game, champion } = champions[0];
  return `Newest champion: ${game} v${champion.version}, Elo ${netRating(champion)}.`;
}

export function Overview({ status, advice }) {
  const [range, setRange] = useState(RANGES[0][0]);
  const models = useAnswer('models', 20);
  const { data } = status;
  if (!data) return html`${advice.data && html`<${Lead} text=${advice.data.headline.text}
    second=${advice.data.headline.second} />`}<${Missing} what="the status" answer=${status} />`;
  const headline = advice.data?.headline ?? { text: advice.error ? ownHeadline(data.games) : '\u00a0', second: '' };
  const isFirst = data.games.every((it) => it.champion === null);
  const sinceS = range * 3600;
  const names = data.games.map((it) => it.game);
  const histories = Object.fromEntries(data.games.map((it) => [it.game, historyOf(it.game,
    models.data?.models ?? [])]));
  const inRange = (game) => {
    const { reigns, failed } = histories[game.game];
    const from = now() - sinceS;
    return [...reigns.filter((it) => (it.until ?? Infinity) > from), ...failed.filter((it) => it.at > from),
      ...(range === Infinity ? [referencePlayer(game)] : [])];
  };
  const heightElo = Math.max(120, ...data.games.map((it) => eloNeeded(inRange(it)) * 1.08));
  const hasRatedRejects = Object.values(histories).some(({ failed }) => failed.some((net) => isKnown(net.elo)));
  const activity = html`<${RecentEvents} status=${data} /><${Duties} status=${data} />`;
  const isSmall = data.games.length >= MANY;
  const games = isSmall ? [...data.games].sort((a, b) => (a.champion?.since ?? 0) - (b.champion?.since ?? 0))
    : data.games;
  // The advice is polled separately, so its count of games would differ from the one below.
  const title = isFirst && headline.id === 'beginning' ? `No champion yet for ${listed(names)}.` : headline.text;
  return html`
    <${Lead} text=${title} second=${headline.second} />
    <div class="resume"><${Resume} status=${data} /></div>
    ${advice.data && html`<${Troubles} advice=${advice.data} />`}
    ${isFirst
      ? html`<${FirstMinutes} games=${data.games} mayStop=${isSafeToStop(data)}
        /><${Curves} games=${names} status=${data} /><${Money} efficiency=${data.gpu_efficiency} />
          <div class="two lower">${activity}</div>`
      : html`<div class="head">
            <h2>Strength</h2>
            <span class="t f legend"><span><b
              class="accent">◆</b> champion</span> ${hasRatedRejects && html`<span>○ did not pass</span>`} <span>▮ next result</span> <span>bands and bars: 95% interval</span></span>
            <select class="b" aria-label="Time shown" value=${range}
              onChange=${(event) => setRange(Number(event.target.value))}>
              ${RANGES.map(([hours, name]) => html`<option value=${hours}>${name}</option>`)}
            </select>
          </div>
          ${models.error && !models.data && html`<${Missing} what="the nets" answer=${models} />`}
          <div class=${isSmall ? 'four' : 'three'}>
            ${games.map((game) => html`<${GameCard} key=${game.game} game=${game} history=${histories[game.game]}
              sinceS=${sinceS} heightElo=${heightElo} isSmall=${isSmall} />`)}
          </div>
          <${Curves} games=${names} status=${data} />
          <${Money} efficiency=${data.gpu_efficiency} />
          <div class="two lower"><div class="stack">${activity}</div><${LiveBoard} otherwise=${html`<${LatestGame} />`} /></div>`}
  `;
}

