// Recent incidents for Overview, and for Machines when each recurring duty last succeeded.
import { now, useAnswer } from './node.js';
import { Ago, Sign, html } from './parts.js';
import { capital, isKnown, listed, num } from './words.js';

export const INCIDENT_TYPES = ['CONDITION_RAISED', 'CONDITION_CLEARED', 'LEADER_CHANGED', 'NODE_RESTARTED'];
const ROLLBACKS = ['champion_rolled_back', 'rollbacks_held'];
const EVENTS_MAX = 100;
const ROLLBACKS_SHOWN = 6;
const INCIDENTS_SHOWN = 6; // counted separately, so that neither kind displaces the other
const GROUP_S = 60;
const CRASH_NOTICE_S = 3600;
const CRASHED_SHOWN = 3;

const useIncidents = () => useAnswer(`events?types=${INCIDENT_TYPES}&weight=outcome,trouble&newest=1&limit=${EVENTS_MAX}`, 30);

/** A node that is back within seconds is never reported as down, so recent crashes get a notice of their own. */
export function RecentCrashes() {
  const events = useIncidents().data?.events ?? [];
  const crashes = events.filter(({ type, timestamp, source, payload }) => type === 'NODE_RESTARTED' && source === payload.node_id
    && now() - timestamp < CRASH_NOTICE_S);
  if (crashes.length === 0) return null;
  const names = [...Map.groupBy(crashes, ({ payload }) => payload.node_id)]
    .map(([node, own]) => (own.length > 1 ? `${node} (${own.length} times)` : node));
  const shown = names.length > CRASHED_SHOWN ? [...names.slice(0, CRASHED_SHOWN - 1), `${names.length - CRASHED_SHOWN + 1} others`] : names;
  return html`<section class="panel pad crashes" role="status"><${Sign} level="warn" label="Problem" />
    <p><b>Crashed and restarted in the last hour: ${listed(shown)}.</b> <span class="s">The latest restart was${' '}
      <${Ago} at=${crashes.at(-1).timestamp} />. The node's log may show why.</span></p></section>`;
}

function listRollbacks(status) {
  const lines = status.recent.filter((line) => ROLLBACKS.includes(line.event)).slice(-ROLLBACKS_SHOWN);
  return lines.map(({ at, game, text }) => ({ at, text: game ? `${game}: ${text}` : capital(text) }));
}

/** The same change on many machines within a minute is one row. */
function listIncidents(events) {
  const rows = [];
  for (const { type, payload, timestamp, text } of events) {
    const kind = [type, payload.condition, payload.reason, payload.config_key, payload.subject].join(' ');
    const last = rows.at(-1);
    if (payload.condition && last?.kind === kind && timestamp - last.at < GROUP_S) last.similar += 1;
    else rows.push({ kind, at: timestamp, text, similar: 0, isPartial: false });
  }
  if (events.length === EVENTS_MAX) rows[0].isPartial = true;
  return rows.slice(-INCIDENTS_SHOWN);
}

/** The list is folded, because the incidents that are still open are already shown as problems. */
export function RecentIncidents({ status }) {
  const incidents = useIncidents();
  const rows = [...listRollbacks(status), ...listIncidents(incidents.data?.events.filter(({ type }) => INCIDENT_TYPES.includes(type)) ?? [])].sort((a, b) => a.at - b.at).reverse();
  if (rows.length === 0) return null;
  return html`<details class="panel pad incidents">
    <summary>Recent incidents (${rows.length})</summary>
    <ul class="lately">${rows.map((row) => html`<li key=${row.at + row.text}><span class="t f"><${Ago} at=${row.at} /></span>
      <span>${row.text}${row.similar > 0 && html` <span
        class="t f">(${row.isPartial && 'at least '}${num(row.similar)} more like this)</span>`}</span></li>`)}</ul>
  </details>`;
}

const isBroken = (duty) => duty.state === 'failing' || duty.state === 'overdue';

/** One entry for each duty. Of several games it shows one with a problem, or else the latest success. */
export function Duties({ status }) {
  const inUse = (status.duties ?? []).filter((duty) => duty.state !== 'idle' || isKnown(duty.last_success_at));
  const groups = [...Map.groupBy(inUse, (duty) => duty.name).values()];
  const duties = groups.map((group) => group.find(isBroken)
    ?? group.reduce((a, b) => ((b.last_success_at ?? 0) > (a.last_success_at ?? 0) ? b : a)));
  if (duties.length === 0) return null;
  return html`<section class="panel pad lower">
    <div class="head"><h2>Recurring duties</h2><span class="t f">last success, as known to ${status.node_id}</span></div>
    <dl class="duties">${duties.map((duty) => html`<div key=${duty.name}>
      <dt class="t f">${capital(duty.title || duty.name)}</dt>
      <dd>${isKnown(duty.last_success_at) ? html`<${Ago} at=${duty.last_success_at} />`
        : 'not yet'}${isBroken(duty) && html`<p class="t bad"
        title=${duty.last_error}>${duty.state}</p>`}</dd></div>`)}</dl>
  </section>`;
}
