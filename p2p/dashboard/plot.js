// The frame of a chart: axes, the value under the pointer, and zoom. Drag across it to zoom; with the keyboard the arrows
// go from point to point, + zooms in and - zooms out.
import { useState } from './vendor/hooks.mjs';
import { html, useWidth } from './parts.js';
import { clock, isKnown } from './words.js';

const LEFT = 40;
const RIGHT = 12;
const TOP = 10;
const BOTTOM = 20;
const DRAG_PX = 12; // a shorter drag is a click
const LABEL_PX = 64; // between two labels of the horizontal axis
const LABELS_MAX = 8;
const ZOOM_MAX = 1000;
const MINUTES = [1, 2, 3, 5, 10, 15, 30, 60, 120, 180, 360, 720, 1440, 2880, 5760, 10080, 20160, 43200];

function multiples(low, high, step, offset = 0) {
  const first = Math.ceil((low - offset) / step);
  return Array.from({ length: Math.floor((high - offset) / step) - first + 1 }, (_, it) => (first + it) * step + offset);
}

/** Round values, about `most` between two others. */
export function ticks(low, high, most) {
  const rough = (high - low) / most;
  const power = 10 ** Math.floor(Math.log10(rough));
  return multiples(low, high, [1, 2, 5, 10, 20].map((factor) => factor * power).find((it) => it >= rough));
}

/** An axis of unix seconds, with labels at round local times. */
export const TIME = {
  ticks(from, until, most) {
    const rough = (until - from) / 60 / most;
    const minutes = MINUTES.find((it) => it >= rough) ?? Math.ceil(rough / 1440) * 1440;
    return multiples(from, until, minutes * 60, new Date(until * 1000).getTimezoneOffset() * 60);
  },
  text: (at) => clock(at).replace(/, 00:00$/, '').replace(/.*, /, ''),
};

/** The values that the vertical axis covers: those of the points in sight and of their neighbours, and `also`. */
function rangeOf(points, [from, until], also, tall) {
  const isNear = (_, index) => (points[index + 1]?.x ?? Infinity) >= from && (points[index - 1]?.x ?? -Infinity) <= until;
  const values = [...points.filter(isNear).flatMap((it) => [it.y, it.low, it.high]), ...also].filter(isKnown);
  const [low, high] = [Math.min(...values), Math.max(...values)];
  if (low === 0 && high === 0) return [0, 1]; // nothing that is drawn can be negative
  const half = Math.max(tall, 1.08 * (high - low) || Math.abs(high) / 10) / 2;
  return [(low + high) / 2 - half, (low + high) / 2 + half];
}

/**
 * `points`: `{x, y, text}` in the order of x, at least one; `low` and `high` give one a margin. `whole`: the first and the
 * last x. `also`: values that stay in sight until one zooms; `tall`: the least range of values until then.
 * `draw({x, y, top, bottom, right})` returns the marks.
 */
export function Plot({ points, whole, label, draw, across = TIME, valueText = String, also = [], tall = 0, height = 176 }) {
  const [box, width] = useWidth();
  const [zoom, setZoom] = useState(null);
  const [pointed, point] = useState(null); // an x
  const [grabbed, grab] = useState(null); // the x at which a drag began
  const [from, until] = zoom ?? [whole[0], Math.max(whole[1], whole[0] + 1)];
  const [low, high] = rangeOf(points, [from, until], zoom ? [] : also, zoom ? 0 : tall);
  const [inner, bottom] = [Math.max(1, width - LEFT - RIGHT), height - BOTTOM];
  const x = (value) => +(LEFT + ((value - from) / (until - from)) * inner).toFixed(1);
  const y = (value) => +(TOP + ((high - value) / (high - low)) * (bottom - TOP)).toFixed(1);
  const shown = points.filter((it) => it.x >= from && it.x <= until);
  const distance = (it) => Math.abs(it.x - pointed);
  const near = pointed === null ? null : shown.reduce((a, b) => (distance(b) <= distance(a) ? b : a), shown[0]);
  const under = (event) => {
    const share = (event.clientX - event.currentTarget.getBoundingClientRect().left - LEFT) / inner;
    return from + Math.min(1, Math.max(0, share)) * (until - from);
  };
  const zoomTo = (first, last) => {
    if (last - first > (whole[1] - whole[0]) / ZOOM_MAX) setZoom([Math.max(first, whole[0]), Math.min(last, whole[1])]);
  };
  const release = (event) => {
    const at = under(event);
    if (grabbed !== null && Math.abs(x(at) - x(grabbed)) > DRAG_PX) zoomTo(Math.min(at, grabbed), Math.max(at, grabbed));
    grab(null);
  };
  const press = (event) => {
    const step = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
    const middle = near?.x ?? (from + until) / 2;
    if (event.ctrlKey || event.metaKey || event.altKey) return;
    if (step) point((near ? (shown[shown.indexOf(near) + step] ?? near) : shown.at(-1))?.x ?? null);
    else if (event.key === '+') zoomTo(middle - (until - from) / 4, middle + (until - from) / 4);
    else if (event.key === '-') setZoom(null);
    else return;
    event.preventDefault();
  };
  const hold = (event) => {
    event.currentTarget.setPointerCapture(event.pointerId);
    grab(under(event));
    point(under(event));
  };
  return html`<div ref=${box} class="chart plot">
    <p class="readout t"><span aria-live="polite">${near?.text}</span>${zoom && html`<button class="b q"
      onClick=${() => setZoom(null)}>Zoom out</button>`}</p>
    <svg width=${width} height=${height} role="img" aria-label=${label} tabindex="0" onKeyDown=${press}
      onPointerMove=${(event) => point(under(event))} onPointerDown=${hold} onPointerUp=${release}
      onPointerCancel=${() => grab(null)} onPointerLeave=${(event) => event.pointerType === 'mouse' && point(null)}
      onBlur=${() => point(null)}>
      ${ticks(low, high, 4).map((value) => html`<path d="M${LEFT} ${y(value)}H${width - RIGHT}" class="grid" /><text
        x=${LEFT - 6} y=${y(value) + 4} class="end">${valueText(+value.toPrecision(10))}</text>`)}
      ${across.ticks(from, until, Math.min(LABELS_MAX, Math.max(2, inner / LABEL_PX))).filter((it) => x(it) < width - 18).map((it) => html`<text
        x=${x(it)} y=${height - 3} class="mid">${across.text(it)}</text>`)}
      <svg x=${LEFT - 5} width=${inner + 10} height=${bottom + 4} viewBox="${LEFT - 5} 0 ${inner + 10} ${bottom + 4}">
        ${draw({ x, y, top: TOP, bottom, right: width - RIGHT })}
        ${grabbed !== null && pointed !== null && html`<rect x=${x(Math.min(grabbed, pointed))} y=${TOP}
          width=${Math.abs(x(pointed) - x(grabbed))} height=${bottom - TOP} class="doubt" />`}
        ${near && html`<path d="M${x(near.x)} ${TOP}V${bottom}" class="now" /><circle cx=${x(near.x)} cy=${y(near.y)}
          r="4.5" class="pointed" />`}
      </svg>
    </svg>
  </div>`;
}

/** The path through points; one that `begins` is not joined to the point before it. */
export const through = (points, { x, y }) =>
  points.map((it, index) => `${index && !it.begins ? 'L' : 'M'}${x(it.x)} ${y(it.y)}h0`).join('');

/** A value to compare with, as a dashed line with its name. */
export const Level = ({ value, name, y, right, isRight }) => html`<path d="M${LEFT} ${y(value)}H${right}" class="now" /><text
  x=${isRight ? right : LEFT + 4} class=${isRight ? 'end' : ''} y=${y(value) < 2 * TOP ? y(value) + 14 : y(value) - 4}>${name}</text>`;
