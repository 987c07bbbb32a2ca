// The one dialog: confirms what changes something, and asks for the admin token when it is needed.
import { useLayoutEffect, useRef, useState } from './vendor/hooks.mjs';
import { ask, changed, freshness, renewRoute } from './node.js';
import { html } from './parts.js';
import { record } from './recorded.js';

let show = () => {};

/**
 * Opens the dialog. `title`, `text` (what will happen, what is kept), `verb` (on the button), `method`, `path`, `body`;
 * `typed`: a name that must be typed first; `amount`: a number for the body (`name`, `label`, `value`); `done`: called
 * with the answer; `content`: something to show instead; `fields`: more inputs, which `readFields` turns from FormData
 * into a part of the body; `send`: gets the FormData and makes the requests itself, instead of `path`;
 * `spends`: needs the admin token on the node's own machine too; `isPlay`: needs no admin token;
 * `refused`: called with a refusal, and may return a better message.
 */
export const confirm = (request) => show(request);

const mayChange = (session) => session === undefined || session.may.includes('change');

/** Exchanges a token for a cookie of this node; throws Refused. */
export async function signIn(token) {
  await ask('session', { method: 'POST', body: { token: token.trim() } });
  renewRoute('session');
  changed();
}

export async function signOut() {
  await ask('session', { method: 'DELETE' });
  renewRoute('session');
  changed();
}

/** The fields of a request that changes something. */
function Request({ request, session, close }) {
  const [error, setError] = useState('');
  const [isBusy, setBusy] = useState(false);
  const [typed, setTyped] = useState('');
  const [lacksToken, setLacksToken] = useState(false); // the node wants a token for this change, as it can spend money
  const isAllowed = request.isPlay || (mayChange(session) && (!request.spends || session?.signed_in));
  const needsToken = request.signsIn || lacksToken || !isAllowed;
  const send = async (event) => {
    event.preventDefault();
    const given = new FormData(event.target);
    const token = given.get('token');
    const { amount } = request;
    const body = { ...request.body, ...request.readFields?.(given),
      ...(amount && { [amount.name]: Number(given.get(amount.name)) }) };
    setBusy(true);
    setError('');
    try {
      if (token) await signIn(token);
      const answer = request.path ? await ask(request.path, { method: request.method ?? 'POST',
        body }) : await request.send?.(given);
      changed();
      request.done?.(answer);
      close(answer?.text ?? request.after ?? '');
    } catch (problem) {
      setError(await request.refused?.(problem) ?? problem.message);
      if (problem.status === 401) setLacksToken(true);
    }
    setBusy(false);
  };
  const isReady = !isBusy && (!request.typed || typed === request.typed);
  return html`<form onSubmit=${send}>
    <h2>${request.title}</h2>
    ${request.text && html`<p class="s">${request.text}</p>`}
    ${request.typed &&
    html`<label>Type ${request.typed} to confirm
      <input value=${typed} onInput=${(event) => setTyped(event.target.value)} autocomplete="off" spellcheck=${false}
        /></label>`}
    ${request.amount &&
    html`<label>${request.amount.label}
      <input type="number" name=${request.amount.name} defaultValue=${request.amount.value} min="0" step="any" required
        /></label>`}
    ${request.fields}
    ${needsToken &&
    html`<label>${request.signsIn ? 'Token' : 'Admin token'}
        <input type="password" name="token" required autocomplete="off" /></label>
      <p class="t f">${request.spends && 'Unless you have set one, it is in identity/admin.token in the data folder. '
        }The token is exchanged for a session cookie and not stored.</p>`}
    <p class="error" role="alert">${error}</p>
    <div class="acts">
      <button class="b p" disabled=${!isReady}>${request.verb ?? request.title}</button>
      <button class="b q" type="button" onClick=${() => close()}>Cancel</button>
    </div>
  </form>`;
}

export function Dialog({ session, say }) {
  const [request, setRequest] = useState(null);
  const dialog = useRef(null);
  const hasBeenClicked = useRef(false);
  show = setRequest;
  useLayoutEffect(() => {
    if (request === null) return;
    hasBeenClicked.current = false;
    if (!dialog.current.open) dialog.current.showModal();
    dialog.current.querySelector('input, select, button')?.focus();
  }, [request]);
  const close = (text) => {
    dialog.current.close();
    if (text) say(text);
  };
  const closed = () => dialog.current.open || setRequest(null); // the event comes late: another request may be shown
  // The second click of a double click on the button that opened the dialog must not confirm it.
  const ignoreSecondClick = (event) => {
    if (event.detail > 1 && !hasBeenClicked.current) {
      event.preventDefault();
      event.stopPropagation();
    } else {
      hasBeenClicked.current = true;
    }
  };
  return html`<dialog ref=${dialog} onClose=${closed} onClickCapture=${ignoreSecondClick} aria-label=${request?.title}>
    ${request?.content
      ? html`<h2>${request.title}</h2>
          ${request.content}
          <div class="acts"><button class="b" onClick=${() => close()}>Close</button></div>`
      : request && html`<${Request} key=${request.title} request=${request} session=${session} close=${close} />`}
  </dialog>`;
}

/** A button that opens the dialog. It is off while the page does not know the present state; a report has none. */
export const Act = ({ request, label, kind = '', children }) => !record && html`
  <button class="b ${kind}" aria-label=${label} disabled=${freshness().isOld} onClick=${() => confirm(request)}>
    ${children ?? request.verb ?? request.title}
  </button>`;

/** Ends a halt. */
export const Resume = ({ status }) =>
  status?.halt &&
  html`<${Act} kind="p"
    request=${{ title: 'Resume all jobs', verb: 'Resume', text: `Halted by ${status.halt.by}: ${status.halt.reason}`,
    path: 'admin/resume', after: 'All jobs were resumed.' }} />`;

/** What an advice or a cause offers: a request, or a view that has more. */
export function Remedy({ remedy, about, kind = '' }) {
  if (!remedy) return null;
  if (remedy.view) return html`<a class="b ${kind}" href="#${remedy.view}">${remedy.label}</a>`;
  const { label, method, path, body } = remedy;
  return html`<${Act} kind=${kind} request=${{ title: label, text: about, method, path, body }} />`;
}
