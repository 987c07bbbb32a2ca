// Asks the node that served this page.
//
// A view names the route it needs with useAnswer. The route is asked again every EVERY_S, or earlier after an outcome or a
// trouble, and never in a hidden tab. A failed request leaves the old answer, and is repeated after EVERY_S at the latest.
import { useEffect, useReducer } from './vendor/hooks.mjs';
import { parsed, record, recorded } from './recorded.js';

const ROOT = new URL('.', document.baseURI);
const TICK_MS = 250;
const TIMEOUT_MS = 15_000;
const PAUSE_MS = 2500; // between two requests of one route because of events; longer for slow ones
const EVERY_S = 5;
const KEPT_MAX = 60; // answers, for the way back to a view
const STREAM_PAUSE_MS = 30_000; // after a node refused a stream of events
const OLD_S = 10;
const SILENT_S = 30;

/** The node refused a request, or did not answer (status 0). The message is the node's own sentence. */
export class Refused extends Error {
  constructor(message, status) {
    super(message);
    this.status = status;
  }
}

let aheadMs = 0; // the node's clock against this browser's
let heardAt = performance.now();
let shownAt = performance.now(); // since when the tab is visible
let changedAt = 0;

/** The node's time in unix seconds. */
export const now = () => record?.at ?? (Date.now() + aheadMs) / 1000;

const urlOf = (path) => new URL(path.replace(/^\//, ''), ROOT);

/**
 * Sends a request and returns the JSON of its answer; throws Refused.
 * @param {string} path
 * @param {{ method?: string, body?: any }} [options]
 */
export async function ask(path, { method = 'GET', body } = {}) {
  if (record) return contentOf(...recorded(path));
  const isRaw = body === undefined || body instanceof ArrayBuffer;
  let answer;
  try {
    answer = await fetch(urlOf(path), {
      method,
      headers: isRaw ? {} : { 'Content-Type': 'application/json' },
      body: isRaw ? body : JSON.stringify(body),
      cache: 'no-store',
      signal: AbortSignal.timeout(TIMEOUT_MS),
    });
  } catch {
    throw new Refused('The node is not responding.', 0);
  }
  const content = await answer.text().then(parsed).catch(() => null);
  heardAt = performance.now();
  aheadMs = Date.parse(answer.headers.get('Date') ?? '') - Date.now() || 0;
  if (answer.status === 401) renew('session');
  return contentOf(answer.status, content);
}

function contentOf(status, content) {
  if (status < 300 && content !== null) return content;
  const said = content?.error?.message ?? `the node answered with status ${status}`;
  const initial = /^\w+[._]\w/.test(said) ? said.charAt(0) : said.charAt(0).toUpperCase(); // a key keeps its case
  throw new Refused(`${initial}${said.slice(1)}${/[.!?]$/.test(said) ? '' : '.'}`, status);
}

/** Has all views ask again, after this page has changed something. */
export function changed() {
  changedAt = performance.now();
}

/** How old the latest answer is, and whether the node has been silent although it was asked. */
export function freshness() {
  const at = performance.now();
  const waitedS = record ? 0 : (at - Math.max(heardAt, shownAt)) / 1000;
  return { ageS: (at - heardAt) / 1000, isOld: waitedS > OLD_S, isSilent: waitedS > SILENT_S };
}

const answers = new Map(); // by path

function answerOf(path) {
  let found = answers.get(path);
  if (found === undefined) {
    found = { path, data: undefined, error: null, askedAt: -Infinity, tookMs: 0, isAsking: false, everyS: EVERY_S,
      users: new Set() };
    answers.set(path, found);
    if (answers.size > KEPT_MAX) {
      const unused = [...answers.values()].find((it) => it.users.size === 0 && it !== found);
      if (unused) answers.delete(unused.path);
    }
  }
  return found;
}

const renew = (path) => {
  const found = answers.get(path);
  if (found) found.askedAt = -Infinity;
};

/** Asks again at once for a route, whatever its query. */
export function renewRoute(route) {
  for (const path of answers.keys()) if (path.split('?')[0] === route) renew(path);
}

async function fetchAnswer(found) {
  found.isAsking = true;
  found.askedAt = performance.now();
  try {
    found.data = await ask(found.path);
    found.error = null;
  } catch (error) {
    if (!(error instanceof Refused)) throw error;
    found.error = error;
  } finally {
    found.isAsking = false;
    found.tookMs = performance.now() - found.askedAt;
    for (const redraw of found.users) redraw();
  }
}

function isDue(found) {
  if (found.isAsking || found.users.size === 0 || found.error?.status === 404) return false;
  const sinceMs = performance.now() - found.askedAt;
  const pauseMs = Math.max(PAUSE_MS, 10 * found.tookMs);
  const everyS = found.error ? Math.min(found.everyS, EVERY_S) : found.everyS;
  return sinceMs >= everyS * 1000 || (changedAt > found.askedAt && sinceMs >= pauseMs);
}

setInterval(() => {
  if (document.hidden || record) return;
  for (const found of answers.values()) if (isDue(found)) fetchAnswer(found);
}, TICK_MS);

const NOTHING = { data: undefined, error: null, again: () => {} };

/** The latest answer of a route: `data` (undefined before the first), `error`, and `again` to ask now. null: no route. */
export function useAnswer(path, everyS = EVERY_S) {
  const [, redraw] = useReducer((turn) => turn + 1, 0);
  useEffect(() => {
    if (path === null) return undefined;
    const found = answerOf(path);
    found.everyS = everyS;
    found.users.add(redraw);
    if (isDue(found)) fetchAnswer(found);
    return () => found.users.delete(redraw);
  }, [path, everyS]);
  if (path === null) return NOTHING;
  const found = answerOf(path);
  return { data: found.data, error: found.error, again: () => fetchAnswer(found) };
}

const listeners = new Set();

/** Calls `listener` with each event of the node. */
export function useEvents(listener) {
  useEffect(() => {
    listeners.add(listener);
    return () => listeners.delete(listener);
  }, [listener]);
}

let stream = null;

/** Opens the stream of events. Browsers allow few connections to one node, so a hidden tab has none. */
export function listen() {
  if (document.hidden || record || stream !== null) return;
  stream = new EventSource(urlOf('events'));
  stream.onmessage = (message) => {
    const event = JSON.parse(message.data);
    if (event.weight !== 'step') changed();
    for (const listener of listeners) listener(event);
  };
  stream.onerror = () => {
    if (stream?.readyState !== EventSource.CLOSED) return; // the browser tries again itself
    stream = null;
    setTimeout(listen, STREAM_PAUSE_MS);
  };
}

document.addEventListener('visibilitychange', () => {
  if (document.hidden) {
    stream?.close();
    stream = null;
  } else {
    shownAt = performance.now();
    changed();
    listen();
  }
});
