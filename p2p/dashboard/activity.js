// The lower part of Overview: what has happened recently, and when each recurring duty last succeeded.
import { useAnswer } from './node.js';
import { Ago, html } from './parts.js';
import { capital, isKnown, num } from './words.js';

export const INCIDENT_TYPES = ['CONDITION_RAISED', 'CONDITION_CLEARED', 'LEADER_CHANGED', 'NODE_RESTARTED'];
const ROLLBACKS = ['champion_rolled_back', 'rollbacks_held'];
const CHAMPION_CHANGES = ['champion_promoted', 'champion_rolled_back'];
const EVENTS_MAX = 100;
const OUTCOMES_SHOWN = 6;
const INCIDENTS_SHOWN = 6; // counted separately, so that neither kind displaces the other
const GROUP_S = 60;

/** A node remembers few outcomes, and none from before its start, so the current champions are added. */
function listOutcomes(status) {
  const outcomes = status.recent.filter((line) => ROLLBACKS.includes(line.event)
    || (line.weight === 'outcome' && line.event !== 'recovered'));
  const isListed = (game) => outcomes.some((line) => line.game === game && CHAMPION_CHANGES.includes(line.event));
  const champions = status.games.filter(({ game, champion }) => champion && !isListed(game)).map(({ game, champion }) => ({
    at: champion.since,
    text: champion.kind === 'rollback' ? `${game}: rolled back to v${champion.version}`
      : `${game}: v${champion.version} became champion`,
  }));
  const rows = outcomes.map(({ at, text, job }) => ({ at, text: capital(text), view: job && `jobs/${job}` }));
  return [...champions, ...rows].sort((a, b) => a.at - b.at).slice(-OUTCOMES_SHOWN);
}

/** The same change on many machines within a minute is one row. */
function listIncidents(events) {
  const rows = [];
  for (const { type, payload, timestamp, text } of events) {
    const kind = `${type} ${text.replaceAll(payload.node_id ?? '', '')}`; // merged rows differ only in their machine
    const last = rows.at(-1);
    if (payload.condition && last?.kind === kind && timestamp - last.at < GROUP_S) last.similar += 1;
    else rows.push({ kind, at: timestamp, text, similar: 0, isPartial: false });
  }
  if (events.length === EVENTS_MAX) rows[0].isPartial = true;
  return rows.slice(-INCIDENTS_SHOWN);
}

export function RecentEvents({ status }) {
  const incidents = useAnswer(`events?types=${INCIDENT_TYPES}&weight=outcome,trouble&newest=1&limit=${EVENTS_MAX}`, 30);
  const rows = [...listOutcomes(status), ...listIncidents(incidents.data?.events ?? [])].sort((a, b) => a.at - b.at).reverse();
  if (rows.length === 0) return null;
  return html`<section class="panel pad">
    <div class="head"><h2>Recent events</h2><a class="t f" href="#events">all events</a></div>
    <ul class="lately">${rows.map((row) => html`<li key=${row.at + row.text}><span class="t f"><${Ago} at=${row.at} /></span>
      <span>${row.view ? html`<a href="#${row.view}">${row.text}</a>` : row.text}${row.similar > 0 && html` <span
        class="t f">(${row.isPartial && 'at least '}${num(row.similar)} more like this)</span>`}</span></li>`)}</ul>
  </section>`;
}

const isBroken = (duty) => duty.state === 'failing' || duty.state === 'overdue';

/** One entry for each duty. Of several games it shows one with a problem, or else the latest success. */
export function Duties({ status }) {
  const inUse = (status.duties ?? []).filter((duty) => duty.state !== 'idle' || isKnown(duty.last_success_at));
  const groups = [...Map.groupBy(inUse, (duty) => duty.name).values()];
  const duties = groups.map((group) => group.find(isBroken)
    ?? group.reduce((a, b) => ((b.last_success_at ?? 0) > (a.last_success_at ?? 0) ? b : a)));
  if (duties.length === 0) return null;
  return html`<section class="panel pad">
    <div class="head"><h2>Recurring duties</h2><span class="t f">last success, as known to ${status.node_id}</span></div>
    <dl class="duties">${duties.map((duty) => html`<div key=${duty.name}>
      <dt class="t f">${capital(duty.title || duty.name)}</dt>
      <dd>${isKnown(duty.last_success_at) ? html`<${Ago} at=${duty.last_success_at} />`
        : 'not yet'}${isBroken(duty) && html`<p class="t bad"
        title=${duty.last_error}>${duty.state}</p>`}</dd></div>`)}</dl>
  </section>`;
}
