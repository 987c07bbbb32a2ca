// Charts as SVG, drawn in the width in which they are shown. What is drawn is also in the label.
import { now } from './node.js';
import { html, useWidth } from './parts.js';
import { Level, Plot, through, ticks } from './plot.js';
import { clock, isKnown, modelName, netName, netRating, num, percent, span } from './words.js';

const HEURISTIC_ELO = 1200; // on the old scale
const LEAST_S = 600; // that the Elo chart covers
const STEPS = { ticks, text: num };

export const Diamond = ({ x, y }) => html`<path d="M${x} ${y - 4.5}l4.5 4.5-4.5 4.5-4.5-4.5z" class="champion" />`;

/** The player whose Elo is a horizontal line in the chart of a game of /status. */
export const referencePlayer = (game) => (isKnown(game.bundled_elo) ? { name: 'bundled net', elo: game.bundled_elo }
  : { name: 'heuristic', elo: HEURISTIC_ELO });

/** The built-in players that a net from scratch passes on its way to the bundled net. */
export function knownOpponents({ champion, opponent_elos: elos = {} }) {
  const isBehind = champion?.vs_bundled?.games && champion.vs_bundled.high < champion.vs_bundled.even_share;
  return isBehind ? Object.entries(elos).map(([name, elo]) => ({ name: name.replace('level:', ''), elo })) : [];
}

const ratedPoint = (net, x, what) => ({ x, y: net.elo, low: net.elo - (net.elo_margin ?? 0),
  high: net.elo + (net.elo_margin ?? 0), text: `${modelName(net)} · ${netRating(net)} Elo · ${what}` });

/**
 * Champions as steps with their 95 %, candidates that did not pass as hollow rings, the next verdict as a band.
 * All boards get the same `heightElo`, so that 20 Elo look like 20 Elo. With an infinite `sinceS` it fits all nets.
 */
export function EloChart({ game, reference, opponents = [], reigns, failed, next, sinceS, heightElo, empty, height = 176 }) {
  const end = now();
  const shown = reigns.filter((it) => (it.until ?? end) > end - sinceS);
  const rejected = failed.filter((it) => it.at > end - sinceS && isKnown(it.elo));
  if (shown.length + rejected.length === 0) return html`<div class="chart none f">${empty}</div>`;
  const isAll = sinceS === Infinity;
  const oldest = Math.min(...shown.map((it) => it.from), ...rejected.map((it) => it.at));
  const lengthS = isAll ? Math.max(LEAST_S, 1.05 * (end - oldest)) : sinceS;
  const from = isAll ? oldest - lengthS / 21 : end - sinceS;
  const points = [
    ...shown.map((it) => ratedPoint(it, Math.max(it.from, from), `champion from ${clock(it.from)}`)),
    ...rejected.map((it) => ratedPoint(it, it.at, 'did not pass')),
  ].sort((a, b) => a.x - b.x);
  const label = `Elo of ${game} in the last ${span(end - from)}: ${shown
    .map((it) => `${netName(it)} ${netRating(it)} from ${clock(it.from)}`)
    .join('; ')}. ${num(failed.filter((net) => net.at > end - sinceS).length)} candidates did not pass.`;
  const draw = ({ x, y, top, bottom, right }) => html`
    <${Level} value=${reference.elo} name=${reference.name} y=${y} right=${right}
      isRight=${points[0].y > reference.elo} />
    ${isAll && opponents.map(({ name, elo }) => html`<${Level} value=${elo} name=${name} y=${y} right=${right} isRight />`)}
    <path d="M${x(end)} ${top}V${bottom}" class="now" />
    ${next && html`<rect x=${x(end + next.from)} y=${top} height=${bottom - top} rx="2" class="ahead"
      width=${Math.max(5, x(end + next.until) - x(end + next.from))} />`}
    ${shown.filter((it) => isKnown(it.elo_margin)).map((it) => html`<rect x=${x(it.from)} y=${y(it.elo + it.elo_margin)}
      class="doubt" width=${Math.max(3, x(it.until ?? end) - x(it.from))}
      height=${y(it.elo - it.elo_margin) - y(it.elo + it.elo_margin)} />`)}
    ${rejected.map((it) => html`<path class="whisker"
      d="M${x(it.at)} ${y(it.elo + (it.elo_margin ?? 0))}V${y(it.elo - (it.elo_margin ?? 0))}" />
      <circle cx=${x(it.at)} cy=${y(it.elo)} r="3" class="failed" />`)}
    <path class="line"
      d=${shown.map((it, index) => `${index ? 'V' : `M${x(it.from)} `}${y(it.elo)}H${x(it.until ?? end)}`).join('')} />
    ${shown.map((it) => html`<${Diamond} x=${x(it.from)} y=${y(it.elo)} />`)}`;
  return html`<${Plot} points=${points} whole=${[from, from + 1.125 * lengthS]} label=${label} draw=${draw}
    also=${isAll ? [reference, ...opponents].map(({ elo }) => elo) : []} tall=${heightElo} height=${height} />`;
}

/** The Elo between the lowest and the highest value of a board, with their margins. */
export function eloNeeded(rows) {
  const known = rows.filter((it) => isKnown(it.elo));
  if (known.length === 0) return 0;
  const margin = (it) => it.elo_margin ?? 0;
  return Math.max(...known.map((it) => it.elo + margin(it))) - Math.min(...known.map((it) => it.elo - margin(it)));
}

/** A share with its 95 % against the line that must be exceeded. */
export function GateBar({ row }) {
  const [box, width] = useWidth(260);
  const x = (value) => 4 + value * (width - 8);
  const { share, low, high, threshold } = row;
  const needed = isKnown(threshold) ? `; more than ${percent(threshold)} is needed` : '';
  const label = `${percent(share)}, between ${percent(low)} and ${percent(high)}${needed}`;
  return html`<div ref=${box} class="chart">
    <svg width=${width} height="28" role="img" aria-label=${label}>
      <path d="M${x(0)} 14H${x(1)}" class="grid" />
      ${isKnown(threshold) && html`<path d="M${x(threshold)} 3V25" class="limit" />`}
      <path d="M${x(low)} 14H${x(high)}" class="interval" />
      <${Diamond} x=${x(share)} y=${14} />
    </svg>
  </div>`;
}

/** Losses over steps. `runs`: at most two, the second dotted; each `{name, points: [[step, loss]]}`. */
export function LossChart({ runs, steps }) {
  const lines = runs.map((run, index) => run.points.map(([step, loss]) => ({ x: step, y: loss,
    text: `${index ? `${run.name} · ` : ''}step ${num(step)} · loss ${loss.toFixed(3)}` })));
  const label = runs.map((run) =>
    `${run.name} from ${run.points[0][1].toFixed(3)} to ${run.points.at(-1)[1].toFixed(3)}`).join('; ');
  const draw = (scale) => lines.map((line, index) => html`<path d=${through(line, scale)}
    class="line ${index ? 'other' : ''}" />`);
  return html`<${Plot} points=${lines.flat().sort((a, b) => a.x - b.x)} whole=${[0, steps]} across=${STEPS} draw=${draw}
    label="Loss over ${num(steps)} steps: ${label}" />`;
}
