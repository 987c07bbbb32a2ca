// The frame: views, freshness, light or dark, signing in, keys. The address after # says what is shown.
import { render } from './vendor/preact.mjs';
import { useCallback, useEffect, useLayoutEffect, useRef, useState } from './vendor/hooks.mjs';
import { Seats } from './board.js';
import { Dialog, Resume, confirm, signIn, signOut } from './dialog.js';
import { Navigation } from './navigation.js';
import { freshness, listen, now, useAnswer, useEvents } from './node.js';
import { Overview } from './overview.js';
import { Sign, html, useKept, useSeconds } from './parts.js';
import { record } from './recorded.js';
import { clock, exact, setNetNames, span } from './words.js';

const VIEWS = {
  overview: { name: 'Overview', sign: 'M3 16V9M8 16V5M13 16v-5M18 16V3' },
  machines: { name: 'Machines', sign: 'M3 4h15v5H3zM3 12h15v5H3zM6 6.5h.1M6 14.5h.1' },
  jobs: { name: 'Jobs', sign: 'M3 5h15M3 10.5h10M3 16h6' },
  models: { name: 'Models', sign: 'M10.5 3 18 7l-7.5 4L3 7zM3 11l7.5 4L18 11M3 14.5l7.5 4 7.5-4' },
  games: { name: 'Games', sign: 'M10.5 2 18 6.3v8.4L10.5 19 3 14.7V6.3z' },
  events: { name: 'Events', sign: 'M10.5 3a7.5 7.5 0 1 0 .1 0zM10.5 6v5l3 2' },
  ...(!record && { settings: { name: 'Settings', sign: 'M3 6h15M3 15h15M8 3v6M13 12v6' } }),
  ...(!record && { experiments: { name: 'Experiments', sign: 'M7 3h7M8.5 3v6L4 18h13l-4.5-9V3M6 14h9' } }),
};
const NAMES = Object.keys(VIEWS);
const AGAIN_MS = 2500; // after scripts could not be loaded
const KEYS = [
  [`1 to ${NAMES.length}`, 'switch between views'],
  ['/', 'search'],
  ['?', 'show this list'],
  ['← →', 'previous or next move, while a game is shown'],
  ['↑ ↓', 'previous or next turn'],
  ['space', 'play or pause the replay'],
  ['← →, + -', 'on a chart: previous or next value, zoom in, zoom out'],
  ['h', 'show the moves that the search considered'],
  ['v', 'read out the chances of winning'],
  ['arrows, q e z c', 'on the board: move along rows and diagonals'],
  ['n, Enter', 'on the board: go to the next cell that you can choose, choose it'],
];
const STANDSTILL = /^(majority|failing|halted)/; // headlines that concern every view
const THEMES = { auto: 'light dark', light: 'light', dark: 'dark' };

function decodeWord(word) {
  try {
    return decodeURIComponent(word);
  } catch {
    return word; // someone has typed a % sign
  }
}

/** The words of the address after #; the first is a view. */
function usePlace() {
  const read = () => location.hash.slice(1).split('/').filter(Boolean).map(decodeWord);
  const [place, setPlace] = useState(read);
  useEffect(() => {
    const change = () => setPlace(read());
    addEventListener('hashchange', change);
    return () => removeEventListener('hashchange', change);
  }, []);
  return Object.hasOwn(VIEWS, place[0]) ? place : ['overview'];
}

const loadViews = () =>
  Promise.all([
    import('./machines.js'), import('./jobs.js'), import('./models.js'), import('./games.js'), import('./events.js'),
    import('./settings.js'), import('./experiments.js'),
  ]).then((modules) => Object.assign({ Overview }, ...modules));

/** The components of the views, by name. The overview waits for no script of the others. */
function useViews(areWanted) {
  const [views, setViews] = useState({ Overview });
  const [turn, setTurn] = useState(0);
  useEffect(() => {
    if (areWanted) loadViews().then(setViews, () => setTimeout(() => setTurn(turn + 1), AGAIN_MS));
  }, [areWanted, turn]);
  return views;
}

const showKeys = () =>
  confirm({
    title: 'Keyboard shortcuts',
    content: html`<table class="keys"><tbody>
      ${KEYS.map(([key, meaning]) => html`<tr><td><kbd>${key}</kbd></td><td>${meaning}</td></tr>`)}
    </tbody></table>`,
  });

function useKeys() {
  useEffect(() => {
    const press = (event) => {
      if (event.ctrlKey || event.metaKey || event.altKey) return;
      if (event.target.closest('input:not([type=range]), select, textarea, dialog')) return;
      if (NAMES[Number(event.key) - 1]) {
        location.hash = NAMES[Number(event.key) - 1];
      } else if (event.key === '?') {
        showKeys();
      } else if (event.key === '/') {
        document.querySelector('input[type=search]')?.focus();
      } else {
        return;
      }
      event.preventDefault();
    };
    addEventListener('keydown', press);
    return () => removeEventListener('keydown', press);
  }, []);
}

function Freshness({ node, isFailing }) {
  useSeconds();
  const { ageS, isOld } = freshness();
  if (record) return html`<span class="fresh">as of ${exact(record.at)}</span>`;
  return html`<span class="fresh ${isOld || isFailing ? 'old' : ''}">
    <i class="dot"></i>${isOld ? `${span(ageS)} old` : isFailing ? 'node is failing' : 'live'}
    <span class="wide"> · ${clock(now() - (isOld ? ageS : 0))}${node && ` · data from ${node}`}</span>
  </span>`;
}

/** Above all views: the node is silent, or the whole cluster is stalled. */
function Banner({ status, advice, isOverview }) {
  useSeconds();
  const { ageS, isSilent } = freshness();
  const headline = advice?.headline;
  if (isSilent) {
    const others = (status?.alive_hosts ?? []).slice(0, 3);
    return html`<section class="panel pad banner" role="status">
      <b>${status?.node_id ?? 'The node'} has not responded for ${span(ageS)}.</b> This page shows the state at
      ${' '}${clock(now() - ageS)}. The node may have stopped, or the connection is down.
      ${others.length === 0 ? ' If it has stopped, training resumes when you start it again.'
      : html` If other nodes are still running, you can open their dashboards: ${others.map((host) => html`<a
        href="${location.protocol}//${host}/dashboard">${host}</a> `)}`}
    </section>`;
  }
  if (isOverview || !STANDSTILL.test(headline?.id)) return null;
  return html`<section class="panel banner stop" role="status"><${Sign} level="bad" />
    <p><b class="bad">${headline.text}</b> ${headline.second}</p><${Resume} status=${status} /></section>`;
}

/** For visitors who may not look yet. */
function SignIn() {
  const [error, setError] = useState('');
  const send = async (event) => {
    event.preventDefault();
    try {
      await signIn(new FormData(event.target).get('token'));
    } catch (problem) {
      setError(problem.message);
    }
  };
  return html`<form class="panel signin" onSubmit=${send}>
    <h1>Sign in</h1>
    <p class="s">Sign in with the admin token or a view-only token.</p>
    <label>Token<input type="password" name="token" required autocomplete="off" autofocus /></label>
    <p class="error" role="alert">${error}</p>
    <button class="b p">Sign in</button>
    <p class="t f">The token is exchanged for a session cookie. This page does not store it.</p>
  </form>`;
}

/** Only the node knows whether the cookie is valid, and what it allows. A view-only session gets both buttons. */
function Session({ session, say }) {
  if (!session) return null;
  const end = () => signOut().then(() => say('Signed out.'), (problem) => say(problem.message));
  const request = { title: 'Sign in', text: 'Changes need the admin token.', signsIn: true,
    after: 'Signed in.' };
  return html`${!session.may.includes('change') && html`<button class="b wide" onClick=${() => confirm(request)}>Sign in</button>`}
    ${session.signed_in && html`<button class="b q wide" onClick=${end}>Sign out</button>`}`;
}

function Page() {
  const place = usePlace();
  const [theme, setTheme] = useKept('theme', 'auto');
  const [said, say] = useState('');
  const main = useRef(null);
  const session = useAnswer('session', 15);
  const mayLook = session.data ? session.data.may.includes('look') : session.error?.status !== 401;
  const status = useAnswer(mayLook ? 'status' : null);
  const advice = useAnswer(mayLook ? 'advice' : null);
  const isKnown = [session, status, advice].some((it) => it.data !== undefined) || session.error !== null;
  setNetNames(useAnswer(status.data ? 'models' : null, 20).data?.models ?? []);
  useKeys();
  useEvents(useCallback((event) => event.weight === 'outcome' && say(event.text), []));
  useEffect(() => {
    if (isKnown && mayLook) listen();
  }, [isKnown, mayLook]);
  useLayoutEffect(() => {
    document.documentElement.style.colorScheme = THEMES[theme] ?? THEMES.auto;
  }, [theme]);
  useEffect(() => {
    if (!said) return undefined;
    const timer = setTimeout(() => say(''), 8000);
    return () => clearTimeout(timer);
  }, [said]);
  const isFirst = useRef(true);
  useEffect(() => {
    document.title = `${VIEWS[place[0]].name} · RingRift`;
    if (!isFirst.current) {
      main.current.focus({ preventScroll: true });
      scrollTo(0, 0);
    }
    isFirst.current = false;
  }, [place[0]]);

  const View = useViews(isKnown || place[0] !== 'overview')[VIEWS[place[0]].name];
  const isDark = theme === 'dark' || (theme === 'auto' && matchMedia('(prefers-color-scheme: dark)').matches);
  return html`
    <${Seats} />
    <a class="skip" href="#${place.join('/')}" onClick=${() => main.current.focus()}>Skip to content</a>
    <header>
      <a class="logo" href="#overview">
        <svg width="22" height="22" viewBox="0 0 22 22" aria-hidden="true">
          <path d="M11 1.5 19.2 6.2v9.6L11 20.5l-8.2-4.7V6.2z" class="edge" /><ellipse cx="11" cy="11" rx="5" ry="3.4"
            class="ring" />
        </svg>RingRift</a>
      ${mayLook && html`<${Navigation} views=${VIEWS} current=${place[0]} />`}
      <div class="live">
        ${mayLook && html`<${Freshness} node=${status.data?.node_id} isFailing=${status.error?.status >= 500} />`}
        <button class="b q" aria-label=${isDark ? 'Light' : 'Dark'} title=${isDark ? 'Light' : 'Dark'}
          onClick=${() => setTheme(isDark ? 'light' : 'dark')}>◐</button>
        ${mayLook && !record && html`<${Session} session=${session.data} say=${say} />`}
      </div>
    </header>
    <main ref=${main} tabindex="-1">
      ${!isKnown ? null
      : !mayLook ? html`<${SignIn} />`
      : html`<${Banner} status=${status.data} advice=${advice.data} isOverview=${place[0] === 'overview'} />
          ${!View ? html`<p class="wait f" aria-busy="true">Loading this view…</p>` : html`<${View} key=${place[0]} place=${place} status=${status} advice=${advice}
            session=${session.data} say=${say} />`}`}
    </main>
    <p class="said ${said ? 'on' : ''}" role="status" aria-live="polite">${said}</p>
    <${Dialog} session=${session.data} say=${say} />`;
}

render(html`<${Page} />`, document.getElementById('page'));
