// How a board develops, from its first second: games, their speed, the loss, and wins against the heuristic.
import { useState } from './vendor/hooks.mjs';
import { Diamond } from './charts.js';
import { now, useAnswer } from './node.js';
import { Head, Missing, html } from './parts.js';
import { Level, Plot, through } from './plot.js';
import { clock, isKnown, netName, num, percent } from './words.js';

const SHORT = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 });
const LEAST_S = 120; // that a chart covers
const HEIGHT = 120;

/** The samples that have a value; the line is broken where it was not measured. */
const sampled = (samples, name, text) => samples
  .map((it, index) => ({ x: it.at, y: it[name], begins: !isKnown(samples[index - 1]?.[name]) }))
  .filter((it) => isKnown(it.y))
  .map((it) => ({ ...it, text: `${clock(it.x)} · ${text(it.y)}` }));

/** One chart: a `line` of samples, and `marks` for finished jobs. */
function Curve({ title, empty, line, marks = [], whole, level, valueText, latestText = valueText, also = [], showsLineEnd = false }) {
  const points = [...line, ...marks].sort((a, b) => a.x - b.x);
  const shown = showsLineEnd && line.length > 0 ? line : points;
  const latest = points.length > 0 ? latestText(shown.at(-1).y) : '';
  const draw = (scale) => html`
    ${level && html`<${Level} ...${level} ...${scale} />`}
    <path d=${through(line, scale)} class="line" />
    ${marks.map((it) => html`${isKnown(it.low) && html`<path d="M${scale.x(it.x)} ${scale.y(it.low)}V${scale.y(it.high)}"
      class="whisker" />`}<${Diamond} x=${scale.x(it.x)} y=${scale.y(it.y)} />`)}`;
  return html`<section class="panel pad curve">
    <div class="head"><h3>${title}</h3><b>${latest}</b></div>
    ${points.length === 0
      ? html`<p class="chart none f">${empty}</p>`
      : html`<${Plot} points=${points} whole=${whole} draw=${draw} valueText=${valueText} height=${HEIGHT}
          also=${level ? [level.value] : also} label="${title}: from ${valueText(points[0].y)} to ${latest}" />`}
  </section>`;
}

/** The games so far, up to the count in the status. Games that a killed job has lost are removed from earlier samples too. */
function countGames(samples, status, game) {
  const current = status.games.find((row) => row.game === game);
  const counts = current ? [...samples.filter(({ at }) => at < status.at),
    { at: status.at, games: current.games + (current.unsaved_games ?? 0) }] : samples;
  return counts.map(({ at }, index) => ({ at, games: Math.min(...counts.slice(index).map(({ games }) => games)) }));
}

function Charts({ games, curves: { samples, trainings, gauntlets, heuristic_needed: needed } }) {
  const first = Math.min(games[0]?.at ?? Infinity, trainings[0]?.queued_at ?? Infinity, gauntlets[0]?.at ?? now());
  const last = Math.max(first + LEAST_S, ...[games, samples, trainings, gauntlets].map((rows) => rows.at(-1)?.at ?? 0));
  // Not joined by a line, because the cluster may have been off in between.
  const earlier = trainings.filter((it) => it.queued_at < (samples[0]?.at ?? Infinity))
    .map((run) => ({ x: run.queued_at, y: run.games, text: `${netName(run)} · ${num(run.games)} games` }));
  const losses = trainings.filter((it) => isKnown(it.loss)).map((it) => ({ x: it.at, y: it.loss,
    text: `${netName(it)} · ${it.loss.toFixed(3)} on unseen games` }));
  const results = gauntlets.map((it) => ({ x: it.at, y: it.share, low: it.low, high: it.high,
    text: `${netName(it)} won ${percent(it.share)} (${percent(it.low)} to ${percent(it.high)})` }));
  const whole = [first, last];
  return html`<div class="curves">
    <${Curve} title="Games played" empty="No games yet" whole=${whole} valueText=${SHORT.format} also=${[0]}
      marks=${earlier} latestText=${num} line=${games.at(-1)?.games ? sampled(games, 'games', (it) => `${num(it)} games`) : []} />
    <${Curve} title="Games per hour" empty="Not measured yet" whole=${whole} valueText=${SHORT.format} also=${[0]}
      line=${sampled(samples, 'games_per_h', (it) => `${num(it)} games per hour`)} />
    <${Curve} title="Training loss" empty="Appears when training starts" whole=${whole} marks=${losses} showsLineEnd
      valueText=${(it) => it.toFixed(2)} line=${sampled(samples, 'loss', (it) => `loss ${it.toFixed(3)}`)} />
    <${Curve} title="Wins vs heuristic" empty="Appears when a net is tested" whole=${whole} marks=${results}
      valueText=${percent} level=${isKnown(needed) && { value: needed, name: 'needed' }}
      line=${sampled(samples, 'heuristic_share', (it) => `${percent(it)} won so far`)} />
  </div>`;
}

export function Curves({ games, status }) {
  const [chosen, choose] = useState('');
  const game = chosen || games[0];
  const curves = useAnswer(`curves?game=${game}`, 10);
  return html`<${Head} title="Progress" note="◆ finished training or gauntlet · drag to zoom">
      ${games.length > 1 && html`<select class="b" aria-label="Board of the curves" value=${game}
        onChange=${(event) => choose(event.target.value)}>${games.map((it) => html`<option>${it}</option>`)}</select>`}
    <//>
    ${curves.data ? html`<${Charts} key=${game} curves=${curves.data}
      games=${countGames(curves.data.samples, status, game)} />` : html`<${Missing} what="the curves"
      answer=${curves} />`}`;
}
