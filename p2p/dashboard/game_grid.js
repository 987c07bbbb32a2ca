// The games of a summary as a grid of boards by players. Each game keeps its place, whatever its results.
import { dollars } from './money.js';
import { html } from './parts.js';
import { Command } from './summary.js';
import { capital, isKnown, num, percent, plural } from './words.js';

const BOARDS = ['square8', 'hex8', 'square19', 'hexagonal'];
const PLAYERS = [2, 3, 4];
const CHANGE_MARKS = { stronger: '▲ ', weaker: '▼ ' };
const RANGE_MIN = 0.3; // the curves span at least this much win rate, so that noise does not look like a gain

/** The lowest and highest distance from an even result. All curves share this scale. */
function findRange(games) {
  const leads = games.flatMap((game) => game.curve.flatMap(({ low, high }) => [low - evenShare(game), high - evenShare(game)]));
  const lowest = Math.min(-0.05, ...leads);
  return [lowest, Math.max(0.05, lowest + RANGE_MIN, ...leads)];
}

const evenShare = (game) => 1 / Number(game.game.at(-2));

/** The champions' win rates as steps, with their intervals. The dashed line is an even result. */
function WinRateCurve({ game, range: [lowest, highest], start, end }) {
  const x = (at) => (100 * Math.max(0, at - start)) / Math.max(1, end - start);
  const y = (share) => (100 * (highest - share + evenShare(game))) / (highest - lowest);
  const corners = (field) => game.curve.flatMap((point, index) => [point.at, game.curve[index + 1]?.at ?? end]
    .map((at) => `${x(at)},${y(point[field])}`));
  return html`<svg class="win-curve" viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true">
    <polygon points=${[...corners('high'), ...corners('low').reverse()].join(' ')} />
    <path d="M0 ${y(evenShare(game))}H100" />
    <polyline points=${corners('share').join(' ')} />
  </svg>`;
}

const interval = (result) => (result.games ? `${num(100 * result.low)}–${percent(result.high)}` : 'bundled net');

export const Trend = ({ game }) => game.trend !== 'unclear' && html`<span class="t trend ${game.trend}">${capital(game.trend_text)}</span>`;

/** The verdict on a game's period, its new champions and its cost. */
export function Outcome({ game, showsStart = false }) {
  const champions = `+${game.new_champions} ${plural(game.new_champions, 'champion')}`;
  const figures = showsStart ? game.verdict?.figures : game.verdict?.short_figures;
  return html`<p class="t game-outcome">
    <b class=${game.change}><span aria-hidden="true">${CHANGE_MARKS[game.change]}</span>${capital(game.change_text)}</b>
    ${showsStart && game.then && html`<span class="s">started at ${percent(game.then.share)} (${interval(game.then)})</span>`}
    ${game.new_champions > 0 && html`<span class="f new-champions">${champions}</span>`}
    ${isKnown(game.dollars) && html`<span class="s game-cost">${dollars(game.dollars)}</span>`}
  </p>
  ${figures && html`<p class="t s game-gains">${figures}</p>`}`;
}

/** How far a game has come towards its next test. */
function Progress({ game }) {
  const share = game.test_share;
  if (!isKnown(share)) return null;
  return html`<span class="test-progress" role="img" aria-label="${percent(share)} of the way to the next test">
    <i style=${{ width: `${100 * share}%` }}></i></span>`;
}

function GameCell({ game, ...scale }) {
  const { then, now, step_text: step } = game;
  const hasMoved = then && now && (then.games !== now.games || then.wins !== now.wins);
  const hasResult = now && game.is_tested !== false;
  const isWorking = step && !['waiting', 'paused'].includes(step);
  return html`<a class="panel game-cell ${game.change} ${isWorking ? 'working' : ''}" href="#overview/${game.game}">
    <h3>${game.game}</h3>
    ${game.trend === 'unclear' ? html`<span class="t trend step">${capital(step ?? '')}</span>` : html`<${Trend} game=${game} />`}
    ${hasResult ? html`<p class="win-rate">
          ${hasMoved && html`<span class="s" title=${interval(then)}>${percent(then.share)} → </span>`}<strong>${percent(now.share)}</strong>
          <span class="t f">${interval(now)}</span>
        </p>
        <${WinRateCurve} game=${game} ...${scale} />`
      : html`<p class="t s game-activity">${isKnown(game.test_share) && `${percent(game.test_share)} of the way to its ${game.is_tested ? 'next ' : ''}test`}</p>`}
    <${Outcome} game=${game} />
    <${Progress} game=${game} />
  </a>`;
}

export function GameGrid({ summary }) {
  const { games } = summary;
  const boards = BOARDS.filter((board) => games.some(({ game }) => game.startsWith(`${board}_`)));
  const players = PLAYERS.filter((count) => games.some(({ game }) => game.endsWith(`_${count}p`)));
  const firstChampionAt = Math.min(...games.map(({ curve }) => curve[0]?.at ?? summary.at));
  const scale = { range: findRange(games), start: Math.max(summary.since, firstChampionAt), end: summary.at };
  const cell = (name) => {
    const game = games.find((row) => row.game === name);
    if (!game) return html`<p key=${name} class="t f untrained">${name} is not trained</p>`;
    return html`<${GameCell} key=${name} game=${game} ...${scale} />`;
  };
  const hasResults = games.some((game) => game.now && game.is_tested !== false);
  return html`<div class="head grid-head"><h2>${hasResults ? 'Wins against the bundled net' : 'Games'}</h2>
      ${hasResults && html`<span class="t f">Then → now, with the 95% interval. An equal net (dashed) wins 50%, 33% or 25% with 2, 3 or 4 players.</span>`}</div>
    <div class="game-grid" style=${{ '--players': String(players.length) }}>
      ${boards.flatMap((board) => players.map((count) => cell(`${board}_${count}p`)))}
    </div>
    <div class="t grid-note"><p class="s"><${Command} statement=${summary.strength} /></p>
      ${games.some((game) => isKnown(game.dollars)) && html`<p class="f">The cost is split by each game's time on rented machines.</p>`}</div>`;
}
