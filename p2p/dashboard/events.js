// What happened while I slept? Outcomes and troubles; steps on request. Identical events in a row are one line.
import { useEffect, useMemo, useRef, useState } from './vendor/hooks.mjs';
import { Refused, ask, now, useAnswer, useEvents } from './node.js';
import { Ago, Lead, Missing, Sign, html, useKept } from './parts.js';
import { record } from './recorded.js';
import { SearchBox, matchesQuery } from './search.js';
import { capital, clock, count, listed, modelName, num } from './words.js';

const PAGE = 1000;
const PAGES_MAX = 12; // nodes keep some thousand events
const SHOWN = 200;
const COUNTED = [
  ['MODEL_PROMOTED', 'new champion'],
  ['EXPERIMENT_ENDED', 'experiment that ended', 'experiments that ended'],
  ['MODEL_ROLLED_BACK', 'rollback'],
  ['MODEL_PROMOTION_FAILED', 'candidate that did not pass', 'candidates that did not pass'],
];

/** All events of these weights that the node keeps, and each new one. */
function useHistory(weights) {
  const [rows, setRows] = useState(null);
  const [error, setError] = useState(null);
  const [turn, again] = useState(0);
  const wake = useRef(() => {});
  useEvents(useMemo(() => () => wake.current(), []));
  useEffect(() => {
    let isOver = false;
    let next = null;
    let isAsking = false;
    const read = async () => {
      if (isAsking) return;
      isAsking = true;
      try {
        for (let page = 0; page < PAGES_MAX && !isOver; page++) {
          const answer = await ask(`events?limit=${PAGE}&weight=${weights}${next === null ? '' : `&since=${next}`}`);
          if (isOver) return;
          const isFirst = next === null;
          const gap = answer.gap && !isFirst ? [{ event_id: `gap-${answer.next}`, gap: true,
            timestamp: answer.events[0]?.timestamp ?? now() }] : [];
          next = answer.next;
          setRows((known) => (isFirst ? answer.events : [...known, ...gap, ...answer.events].slice(-PAGE * PAGES_MAX)));
          setError(null);
          if (answer.events.length < PAGE) break;
        }
      } catch (problem) {
        if (!(problem instanceof Refused)) throw problem;
        setError(problem);
      }
      isAsking = false;
    };
    wake.current = read;
    read();
    return () => {
      isOver = true;
    };
  }, [weights, turn]);
  return { rows, error, again: () => again(turn + 1) };
}

/** Consecutive events with the same text become one line, which has the time of the latest. */
function mergeRepeats(rows) {
  const lines = [];
  for (const row of rows) {
    const previous = lines.at(-1)?.row;
    const isRepeat = row.text && previous?.text === row.text && previous.type === row.type;
    const earlierTimes = isRepeat ? lines.pop().times : 0;
    lines.push({ row, times: earlierTimes + 1 });
  }
  return lines;
}

/** The view that has more about an event. */
function placeOf({ type, payload }) {
  if (type === 'SETTINGS_CHANGED') return record ? null : 'settings/history';
  if (type === 'EXPERIMENT_ENDED') return record ? null : `experiments/${payload.experiment_id}`;
  if (payload.work_id ?? payload.job_id) return `jobs/${payload.work_id ?? payload.job_id}`;
  if (payload.model_sha256 ?? payload.to_sha256) return `models/${payload.model_sha256 ?? payload.to_sha256}`;
  if (payload.node_id) return `machines/${payload.node_id}`;
  return payload.config_key ? `models/${payload.config_key}` : null;
}

/** The name of the net that an event is about, as in the other views. A promotion's own text has it. */
const netNameOf = ({ type, payload }, names) =>
  type !== 'MODEL_PROMOTED' && names.get(payload.to_sha256 ?? payload.model_sha256 ?? payload.model_id);

function Row({ row, times, names }) {
  if (row.gap) return html`<tr class="group"><td colspan="3">Some events before <${Ago} at=${row.timestamp}
    /> are missing.</td></tr>`;
  const text = row.text || capital(row.type.toLowerCase().replaceAll('_', ' '));
  const place = placeOf(row);
  const notes = [netNameOf(row, names), times > 1 && `${num(times)} times`].filter(Boolean);
  return html`<tr>
    <td class="s nw time"><time
      datetime=${new Date(row.timestamp * 1000).toISOString()}>${clock(row.timestamp)}</time></td>
    <td class="level"><${Sign} level=${{ trouble: 'warn', outcome: 'outcome' }[row.weight] ?? 'step'}
      label=${row.weight === 'trouble' ? 'Problem' : null} /></td>
    <td class="wy">${place ? html`<a href="#${place}">${text}</a>` : text}${notes.length > 0 && html` <span
      class="t f">${notes.join(' · ')}</span>`}</td>
  </tr>`;
}

export function Events() {
  const [seen, keepSeen] = useKept('events.seen', 0);
  const since = useRef(record ? 0 : seen).current || now() - 8 * 3600;
  const [withSteps, setWithSteps] = useState(false);
  const [text, setText] = useState('');
  const [limit, setLimit] = useState(SHOWN);
  const history = useHistory(withSteps ? 'outcome,trouble,step' : 'outcome,trouble');
  const models = useAnswer('models', 20).data?.models;
  const netNames = useMemo(() => new Map((models ?? []).filter((it) => it.name || it.version)
    .map((it) => [it.sha256, modelName(it)])), [models]);
  const isLoaded = history.rows !== null;
  useEffect(() => {
    if (isLoaded) keepSeen(now());
  }, [isLoaded]);
  if (!history.rows) return html`<h1 class="vh">Events</h1><${Missing} what="the events" answer=${history} />`;
  const fresh = history.rows.filter((it) => !it.gap && it.timestamp > since);
  const counted = COUNTED.map(([type, ...names]) => [fresh.filter((it) => it.type === type).length,
    names]).filter(([times]) => times > 0);
  const troubles = fresh.filter((it) => it.weight === 'trouble').length;
  const parts = [...counted.map(([times, names]) => count(times, ...names)), ...(troubles ? [count(troubles,
    'problem')] : [])];
  const start = Math.max(since, history.rows.find((row) => !row.gap)?.timestamp ?? 0);
  const wanted = text.trim().toLowerCase();
  const isWanted = ({ row }) => row.gap || matchesQuery(wanted, row.text, row.type, ...Object.values(row.payload));
  const lines = mergeRepeats(history.rows).filter(isWanted).reverse();
  if (parts.length === 0 && fresh.length > 0) parts.push(count(fresh.length, 'event'));
  return html`
    <${Lead} text=${history.rows.length === 0 ? 'No results yet.'
      : parts.length > 0 ? `Since ${clock(start)}: ${listed(parts)}.` : `Nothing new since ${clock(start)}.`}
      second=${history.rows.length === 0 ? 'New champions and gauntlet results appear here.' : ''} />
    <div class="head"><div class="acts">
      <button class="b" aria-pressed=${withSteps}
        onClick=${() => setWithSteps(!withSteps)}>Show all steps</button></div>
      <${SearchBox} label="Find an event" placeholder="Board, machine, word" query=${text} onChange=${setText} /></div>
    ${lines.length > 0
      ? html`<section
      class="panel rows events"><table><tbody>${lines.slice(0, limit).map(({ row, times }) => html`<${Row}
      key=${row.event_id} row=${row} times=${times} names=${netNames} />`)}</tbody></table></section>`
      : html`<p class="wait f">${wanted ? 'No matching events.' : 'Nothing to show yet.'}</p>`}
    ${lines.length > limit && html`<button class="b q" onClick=${() => setLimit(limit + SHOWN)}>Show older events</button>`}`;
}
