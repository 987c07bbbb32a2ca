// Use of CPU, memory, disk and GPUs: sparklines for a row of Machines, and charts for one machine or for all.
import { useState } from './vendor/hooks.mjs';
import { now, useAnswer } from './node.js';
import { Head, Missing, html } from './parts.js';
import { Plot, through } from './plot.js';
import { clock, isKnown } from './words.js';

const RESOURCES = [['cpu', 'CPU'], ['memory', 'Memory'], ['disk', 'Disk'], ['gpu', 'GPU']];
const RANGES = [[1, 'Last hour'], [6, 'Last 6 hours'], [24, 'Last 24 hours'], [48, 'Last 48 hours']];
const GAP_STEPS = 2; // samples that are further apart are not joined
const SPAN_MIN_S = 300;
const CHART_HEIGHT = 110;

const formatPercent = (value) => (isKnown(value) ? `${value}%` : '–');

function Sparkline({ values, minutes }) {
  const points = values.map((y, index) => ({ x: minutes - values.length + index, y, begins: !isKnown(values[index - 1]) }))
    .filter((point) => isKnown(point.y));
  const scale = { x: (minute) => Math.round((100 * minute) / (minutes - 1)), y: (value) => 100 - value };
  return html`<svg viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true"><path
    d=${through(points, scale)} /></svg>`;
}

/** The current use of a machine, and that of its last `minutes`. */
export const UsageCell = ({ usage, minutes }) => html`<td class="usage">${usage && html`<div>
  ${RESOURCES.filter(([key]) => key !== 'gpu' || isKnown(usage.now.gpu) || usage.recent.gpu).map(([key, title]) => html`<span
    key=${key} class="t"><span class="f">${title}</span> <b>${formatPercent(usage.now[key])}</b><${Sparkline}
    values=${usage.recent[key] ?? []} minutes=${minutes} /></span>`)}</div>`}</td>`;

function UsageChart({ title, resource, series }) {
  const samples = series.samples.filter((sample) => isKnown(sample[resource]));
  if (samples.length === 0) return null;
  const gapS = GAP_STEPS * series.step_s;
  const points = samples.map((sample, index) => ({ x: sample.at, y: sample[resource],
    begins: sample.at - samples[index - 1]?.at > gapS, text: `${clock(sample.at)} · ${formatPercent(sample[resource])}` }));
  const last = points.at(-1);
  const end = Math.max(last.x, now());
  return html`<section class="panel pad curve">
    <div class="head"><h3>${title}</h3><b>${formatPercent(last.y)}${end - last.x > 2 * gapS && ` at ${clock(last.x)}`}</b></div>
    <${Plot} points=${points} whole=${[Math.min(series.samples[0].at, end - SPAN_MIN_S), end]} also=${[0, 100]}
      valueText=${formatPercent} height=${CHART_HEIGHT} draw=${(scale) => html`<path d=${through(points, scale)} class="line" />`}
      label="${title} use: from ${formatPercent(points[0].y)} to ${formatPercent(last.y)}" />
  </section>`;
}

const UsageCharts = ({ series }) => html`<div class="curves">${RESOURCES.map(([key, title]) => html`<${UsageChart}
  key=${key} title=${title} resource=${key} series=${series} />`)}</div>`;

/** The mean of all machines. */
export const ClusterUsage = ({ series }) => series?.samples.length > 0 && html`<${Head} title="Average use"
  note="of all machines, as recorded by the current leader" /><${UsageCharts} series=${series} />`;

export function MachineUsage({ name }) {
  const [hours, setHours] = useState(24);
  const response = useAnswer(`nodes/${name}/usage?hours=${hours}`, 30);
  const series = response.data;
  return html`<div class="history"><${Head} title="Use over time"><select class="b" aria-label="Time shown" value=${hours}
      onChange=${(event) => setHours(Number(event.target.value))}>
      ${RANGES.map(([value, title]) => html`<option value=${value}>${title}</option>`)}</select><//>
    ${!series ? html`<${Missing} what="the history" answer=${response} />`
      : series.samples.length > 0 ? html`<${UsageCharts} key=${hours} series=${series} />`
      : html`<p class="f">Nothing was recorded in this period.</p>`}
    ${series?.note && html`<p class="t f">${series.note}</p>`}</div>`;
}
