// The charts of experiments: Elo intervals on a shared axis, and the loss curves of the trials.
import { useState } from './vendor/hooks.mjs';
import { useAnswer } from './node.js';
import { Missing, html } from './parts.js';
import { Plot, through, ticks } from './plot.js';
import { isKnown } from './words.js';

const AXIS_LIMITS = [20, 50, 100, 200, 400];
const TICK_SHARES = [-1, -0.5, 0, 0.5, 1];
const HALF_AXIS_PERCENT = 44; // this leaves room for the outer labels
const COMPACT = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 });
const SIGNED = new Intl.NumberFormat('en', { maximumFractionDigits: 0, signDisplay: 'exceptZero' });

export const signed = (value) => SIGNED.format(value).replace('-', '−');

const toPosition = (share) => `${50 + HALF_AXIS_PERCENT * Math.max(-1, Math.min(1, share))}%`;

/** The Elo at both ends of the axis. Very large differences are cut off, so that small ones stay visible. */
export function chooseAxisLimit(variants) {
  const bounds = variants.flatMap(({ low, high }) => [low, high]).filter(isKnown).map(Math.abs);
  return AXIS_LIMITS.find((limit) => bounds.every((bound) => bound <= limit)) ?? AXIS_LIMITS.at(-1);
}

export const EloAxis = ({ limit }) => html`<svg class="elo-range" width="100%" height="18" aria-hidden="true">
  ${TICK_SHARES.map((share) => html`<text x=${toPosition(share)} y="15">${signed(share * limit)}</text>`)}</svg>`;

/** A variant's Elo and its interval. An arrow marks an end that lies beyond the axis. */
export function EloInterval({ variant: { elo, low, high, verdict }, limit }) {
  const lowShare = (low ?? -Infinity) / limit;
  const highShare = (high ?? Infinity) / limit;
  const arrow = (side) => html`<svg x=${toPosition(side)} y="18"><path d="M0 -6L${9 * side} 0L0 6z" /></svg>`;
  return html`<svg class="elo-range ${verdict}" width="100%" height="36" aria-hidden="true">
    ${TICK_SHARES.map((share) => html`<line class=${share ? 'grid' : 'zero'} x1=${toPosition(share)}
      x2=${toPosition(share)} y1="0" y2="36" />`)}
    ${(isKnown(low) || isKnown(high)) && html`
      <line class="range" x1=${toPosition(lowShare)} x2=${toPosition(highShare)} y1="18" y2="18" />
      ${lowShare < -1 && arrow(-1)}${highShare > 1 && arrow(1)}`}
    ${isKnown(elo) && Math.abs(elo) <= limit && html`<circle cx=${toPosition(elo / limit)} cy="18" r="5" />`}
  </svg>`;
}

function LossChart({ title, loss, curves }) {
  // Arms may differ in their batch size, so they are compared by samples instead of steps.
  const lines = curves.map(({ arm, batch, points }) =>
    points.map((point) => ({ x: point.step * batch, y: point[loss], name: arm ? 'variant' : 'base' })));
  const mean = (group) => group.reduce((sum, point) => sum + point.y, 0) / group.length;

  // Plot takes one point for each x. Its text has the mean of each arm over the seeds.
  const readouts = [...Map.groupBy(lines.flat(), (point) => point.x)].map(([x, group]) => {
    const values = group.map((point) => point.y);
    const means = [...Map.groupBy(group, (point) => point.name)].map(([name, own]) => `${name} ${mean(own).toFixed(3)}`);
    const text = [`${COMPACT.format(x)} samples`, ...means].join(' · ');
    return { x, y: mean(group), low: Math.min(...values), high: Math.max(...values), text };
  }).sort((a, b) => a.x - b.x);
  const last = readouts[readouts.length - 1];

  const draw = (scale) => lines.map((line, index) =>
    html`<path d=${through(line, scale)} class="line ${curves[index].arm ? '' : 'other'}" />`);
  return html`<div><h3>${title}</h3>
    <${Plot} points=${readouts} whole=${[0, last.x]} across=${{ ticks, text: COMPACT.format }} draw=${draw}
      label="${title}, ending at ${last.text}" /></div>`;
}

export function TrialCurves({ report }) {
  const [shownArm, setShownArm] = useState(report.winner ?? 1);
  const response = useAnswer(`experiments/${report.id}/curves`, 30);
  if (!response.data) return html`<${Missing} what="the loss curves" answer=${response} />`;
  const curves = response.data.curves.filter(({ arm }) => arm === 0 || arm === shownArm);
  if (curves.length === 0) return html`<p class="f">No trial has reported its loss curves.</p>`;
  return html`
    ${report.variants.length > 1 && html`<div><select class="b" aria-label="Variant in the charts" value=${shownArm}
      onChange=${(event) => setShownArm(Number(event.target.value))}>
      ${report.variants.map(({ number, label }) => html`<option value=${number}>${label}</option>`)}</select></div>`}
    <div class="two">
      <${LossChart} title="Policy loss by samples" loss="policy" curves=${curves} />
      <${LossChart} title="Value loss by samples" loss="value" curves=${curves} />
    </div>
    <p class="t f">Solid lines show the variant and dotted lines the base, one for each of the first seeds.</p>`;
}
