// What several views draw: signs, times, errors, tables' helpers.
import { h } from './vendor/preact.mjs';
import { useEffect, useLayoutEffect, useReducer, useRef, useState } from './vendor/hooks.mjs';
import htm from './vendor/htm.mjs';
import { record } from './recorded.js';
import { ago, exact } from './words.js';

const CODE_SPAN = /`([^`\n]+)`/;
const VERBATIM_TAGS = new Set(['pre', 'code', 'textarea', 'option', 'text', 'title']);

/** Nodes put commands and settings in backticks. Every view shows those parts as code. */
function renderCodeSpans(child) {
  if (Array.isArray(child)) return child.map(renderCodeSpans);
  if (typeof child !== 'string' || !CODE_SPAN.test(child)) return child;
  return h('span', null, child.split(CODE_SPAN).map((part, index) => (index % 2 ? h('code', { class: 'mono' }, part) : part)));
}

/** @type {(strings: TemplateStringsArray, ...values: any[]) => any} */
export const html = htm.bind((tag, props, ...children) => {
  const isProse = typeof tag === 'string' && !VERBATIM_TAGS.has(tag);
  return h(tag, props, ...(isProse ? renderCodeSpans(children) : children));
});

const SIGNS = {
  bad: ['Stalled', 'M5 1h6l4 4v6l-4 4H5l-4-4V5z', 'M8 4.2v4.6M8 11v1'],
  warn: ['Slower than expected', 'M8 1.2 15.4 14.5H.6z', 'M8 5.6v4.2M8 11.6v1'],
  outcome: ['Outcome', 'M8 1.5 14.5 8 8 14.5 1.5 8z', ''],
  step: ['Step', 'M8 5.5a2.5 2.5 0 1 0 .01 0z', ''],
};

/** Sign of a level: always with a name, never colour alone. */
export function Sign({ level, label = null }) {
  const [name, shape, mark] = SIGNS[level] ?? SIGNS.step;
  return html`<svg class="sign ${level}" width="16" height="16" viewBox="0 0 16 16" role="img" aria-label=${label ?? name}>
    <path d=${shape} class="shape" />${mark && html`<path d=${mark} class="mark" />`}
  </svg>`;
}

export const Ago = ({ at }) =>
  at ? html`<time datetime=${new Date(at * 1000).toISOString()} title=${exact(at)}>${ago(at)}</time>` : 'unknown';

export const Lead = ({ text, second }) => html`
  <div class="lead">
    <h1>${text.replace(/Elo \d+ ± /g, (it) => it.replaceAll(' ', '\u00a0'))}</h1>
    ${second && html`<p>${second}</p>`}
  </div>`;

export const Head = ({ title, note, children }) => html`
  <div class="head">
    <h2>${title}</h2>
    ${note && html`<span class="t f">${note}</span>`}${children}
  </div>`;

/** Where an answer is missing: what was asked for, the node's own sentence, and a button. Nothing while it is awaited. */
export function Missing({ what, answer }) {
  if (answer.error === null) return html`<p class="wait f" aria-busy="true">Loading ${what}…</p>`;
  if (record) return html`<p class="wait f">Not in this report: ${what}. ${answer.error.message}</p>`;
  if (answer.error.status === 404) return html`<p class="wait f">Could not find ${what}. ${answer.error.message}</p>`;
  return html`<section class="panel pad wait" role="alert">
    <h3>Could not load ${what}</h3>
    <p class="s">${answer.error.message}</p>
    <button class="b" onClick=${answer.again}>Retry</button>
  </section>`;
}

/** A bar that is filled to a share. */
export const Bar = ({ share, mark, seat }) => html`
  <span class="bar ${seat ? `seat-${seat}` : ''}" aria-hidden="true">
    <i style=${{ width: `${Math.min(100, Math.max(0, (share ?? 0) * 100))}%` }}></i>
    ${mark && html`<u style=${{ left: `${mark * 100}%` }}></u>`}
  </span>`;

/** Draws a component anew each second, because what it says gets older. */
export function useSeconds() {
  const [, redraw] = useReducer((turn) => turn + 1, 0);
  useEffect(() => {
    const timer = setInterval(redraw, 1000);
    return () => clearInterval(timer);
  }, []);
}

/** The width of an element in px, so that charts are drawn in the size in which they are shown. */
export function useWidth(first = 340) {
  const element = useRef(null);
  const [width, setWidth] = useState(first);
  useLayoutEffect(() => {
    const observer = new ResizeObserver(([entry]) => setWidth(Math.round(entry.contentRect.width)));
    observer.observe(element.current);
    return () => observer.disconnect();
  }, []);
  return [element, width];
}

/** Keeps the order of rows while the pointer or the focus is among them: nothing jumps away under a finger. */
export function useCalm(rows, idOf) {
  const order = useRef([]);
  const isInside = useRef(false);
  if (isInside.current) {
    const place = new Map(order.current.map((id, index) => [id, index]));
    const at = (row) => place.get(idOf(row)) ?? Infinity;
    rows = [...rows].sort((a, b) => (at(a) === at(b) ? 0 : at(a) - at(b)));
  }
  order.current = rows.map(idOf);
  const set = (value) => () => {
    isInside.current = value;
  };
  return [rows, { onPointerEnter: set(true), onPointerLeave: set(false), onFocusIn: set(true),
    onFocusOut: set(false) }];
}

/** A value that the browser keeps for this page. */
export function useKept(name, first) {
  const key = `ringrift.${name}`;
  const [value, setValue] = useState(() => {
    try {
      return JSON.parse(localStorage.getItem(key)) ?? first;
    } catch {
      return first; // storage is off, or holds something else
    }
  });
  const keep = (next) => {
    setValue(next);
    try {
      localStorage.setItem(key, JSON.stringify(next));
    } catch {
      // the value lasts as long as the page
    }
  };
  return [value, keep];
}
