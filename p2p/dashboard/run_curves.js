// Elo, losses and learning rate over all training runs of a game, with the hyperparameters of those runs.
import { useState } from './vendor/hooks.mjs';
import { useAnswer } from './node.js';
import { Head, Lead, Missing, html } from './parts.js';
import { Plot, TIME, through, ticks } from './plot.js';
import { record } from './recorded.js';
import { clock, isKnown, netName, netRating, num, plural, rating } from './words.js';

const COMPACT = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 });
const CHANGES_SHOWN = 20;
const DENSE_MARKS = 60; // with more, smaller dots keep the line visible

// Plot spans at least one unit, so costs are in cents.
const AXES = {
  samples: { label: 'By samples', position: (point) => point.samples, scale: { ticks, text: COMPACT.format },
    describe: (point) => `${COMPACT.format(point.samples)} samples` },
  cost: { label: 'By cost', position: (point) => (isKnown(point.dollars) ? 100 * point.dollars : null),
    scale: { ticks, text: (cents) => `$${COMPACT.format(cents / 100)}` },
    describe: (point) => `$${point.dollars.toFixed(2)}` },
  time: { label: 'By time', position: (point) => point.at, scale: TIME, describe: (point) => clock(point.at) },
};

const formatLoss = (loss) => loss.toFixed(3);
const formatRate = (rate) => (rate ? Number(rate.toPrecision(2)).toExponential() : '0');

/** The rows that have both a position and a value, as points for Plot. */
function buildSeries(rows, axis, getValue, describe) {
  return rows.filter((row) => isKnown(axis.position(row)) && isKnown(getValue(row))).map((row) => ({
    row, x: axis.position(row), y: getValue(row),
    text: `${netName(row)} · ${axis.describe(row)} · ${describe(getValue(row), row)}`,
  }));
}

/** Plot steps from x to x, so the last point at each x stands for all of them, and its range includes theirs. */
function mergePoints(points) {
  const merged = new Map();
  for (const point of points) {
    const earlier = merged.get(point.x);
    const values = [point.y, point.low, point.high, earlier?.low, earlier?.high].filter(isKnown);
    merged.set(point.x, { ...point, low: Math.min(...values), high: Math.max(...values) });
  }
  return [...merged.values()].sort((a, b) => a.x - b.x);
}

function Chart({ title, empty, line, marks, format, tickText, axis, range }) {
  const points = mergePoints([...line, ...marks]);
  const latest = points.length > 0 ? format(points.at(-1).y) : '';
  const draw = (scale) => html`<path d=${through(line, scale)} class="line" />
    ${marks.map((mark) => html`${isKnown(mark.low) && html`<path class="whisker"
      d="M${scale.x(mark.x)} ${scale.y(mark.low)}V${scale.y(mark.high)}" />`}<circle class="run-mark"
      cx=${scale.x(mark.x)} cy=${scale.y(mark.y)} r=${marks.length > DENSE_MARKS ? 1.5 : 2.5} />`)}`;
  return html`<section class="panel pad curve">
    <div class="head"><h3>${title}</h3><b>${latest}</b></div>
    ${points.length === 0 ? html`<p class="chart none f">${empty}</p>`
      : html`<${Plot} points=${points} whole=${range} across=${axis.scale} draw=${draw} valueText=${tickText}
        label="${title}: from ${format(points[0].y)} to ${latest}" />`}
  </section>`;
}

function Charts({ runs, axis }) {
  const ends = runs.map((run) => ({ ...run, at: run.ended_at }));
  const steps = runs.flatMap((run) => run.curve.map((point) => ({ ...point, version: run.version })));
  const positions = [...steps, ...ends].map(axis.position).filter(isKnown);
  const shared = { axis, range: [axis === AXES.time ? runs[0].started_at : 0, Math.max(...positions)],
    empty: 'Not recorded for these runs' };
  const elo = buildSeries(ends, axis, (run) => run.elo, (value, run) => `${netRating(run)} Elo`)
    .map((point) => ({ ...point, low: point.y - point.row.elo_margin, high: point.y + point.row.elo_margin }));
  const lossChart = (title, name) => html`<${Chart} ...${shared} title=${title} format=${formatLoss}
    line=${buildSeries(steps, axis, (point) => point[name], (loss) => `training ${formatLoss(loss)}`)}
    marks=${buildSeries(ends, axis, (run) => run.validation[name], (loss) => `validation ${formatLoss(loss)}`)} />`;
  return html`<div class="learning-curves">
    <${Chart} ...${shared} title=${runs[0].elo_scale === 'old' ? 'Elo (old scale)' : 'Elo'}
      empty="Appears when a champion is rated" line=${elo} marks=${elo} format=${rating} />
    ${lossChart('Policy loss', 'policy')}${lossChart('Value loss', 'value')}${lossChart('Total loss', 'total')}
    <${Chart} ...${shared} title="Learning rate" format=${formatRate} tickText=${formatRate} marks=${[]}
      line=${buildSeries(steps, axis, (point) => point.learning_rate, formatRate)} />
  </div>`;
}

const getSettings = (run) => ({ size: run.arch, batch: run.batch, ...run.hyperparameters });

function describeChanges(previousRun, run) {
  const [before, after] = [previousRun, run].map(getSettings);
  return Object.keys({ ...before, ...after }).filter((name) => before[name] !== after[name])
    .map((name) => `${name} ${before[name] ?? 'default'} → ${after[name] ?? 'default'}`).join(', ');
}

function Hyperparameters({ runs }) {
  const changes = runs.slice(1).map((run, index) => ({ run, text: describeChanges(runs[index], run) }))
    .filter((change) => change.text).reverse();
  return html`<div class="two lower">
    <section class="panel pad"><h3>Hyperparameters of the latest run</h3>
      <dl class="facts">${Object.entries(getSettings(runs.at(-1))).map(([name, value]) => html`<dt>${name}</dt>
        <dd>${value}</dd>`)}</dl></section>
    <section class="panel pad"><h3>Changes</h3>
      ${changes.length === 0 ? html`<p class="s">No hyperparameter has changed.</p>`
        : html`<dl class="facts">${changes.slice(0, CHANGES_SHOWN).map(({ run, text }) => html`
          <dt>v${run.version} · ${AXES.samples.describe(run)}</dt><dd>${text}</dd>`)}</dl>`}
      ${changes.length > CHANGES_SHOWN && html`<p class="t f">The CSV export has the earlier changes.</p>`}
    </section></div>`;
}

export function LearningCurves({ game }) {
  const [axisName, setAxisName] = useState('samples');
  const response = useAnswer(`curves/${game}`, 60);
  const runs = response.data?.runs ?? [];
  const title = `Learning curves of ${game}`;
  if (!response.data) return html`<${Lead} text=${title} /><${Missing} what="the curves" answer=${response} />`;
  if (runs.length === 0) return html`<${Lead} text=${title} second="They appear after the first training run." />`;
  const total = runs.at(-1).number;
  const shown = `${runs.length < total ? `${num(runs.length)} of ` : ''}${num(total)} training ${plural(total, 'run')}`;
  const axes = Object.entries(AXES).filter(([, axis]) => axis !== AXES.cost || runs.some((run) => run.dollars));
  return html`<${Lead} text=${title} second="Lines show training losses, and dots validation losses. Drag to zoom." />
    <${Head} title=${shown}>
      <div class="acts">
        <select class="b" aria-label="Horizontal axis" value=${axisName}
          onChange=${(event) => setAxisName(event.target.value)}>
          ${axes.map(([name, axis]) => html`<option value=${name}>${axis.label}</option>`)}</select>
        ${!record && html`<a class="b" href="curves/${game}/csv" download="">Export CSV</a>
          <a class="b" href="curves/${game}/tensorboard" download="">Export for TensorBoard</a>`}
      </div>
    <//>
    <${Charts} key=${axisName} runs=${runs} axis=${AXES[axisName]} />
    <${Hyperparameters} runs=${runs} />`;
}
