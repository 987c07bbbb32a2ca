// What runs, and what waits for what? A job opens beside the list, with its history and its log.
import { useEffect, useRef, useState } from './vendor/hooks.mjs';
import { LossChart } from './charts.js';
import { Act } from './dialog.js';
import { GauntletGames } from './links.js';
import { Refused, ask, useAnswer } from './node.js';
import { Ago, Bar, Head, Lead, Missing, html, useCalm } from './parts.js';
import { SearchBox, matchesQuery } from './search.js';
import { capital, clock, count, isKnown, listed, netName, num, percent, span } from './words.js';

const LOG_MS = 2000;
const LINES_MAX = 2000; // of a log that are kept
const ENDED = 10;
const SEARCHED = 1000; // a search covers this many of the latest finished jobs
const KINDS = ['selfplay', 'training', 'gauntlet', 'part', 'canary', 'rating', 'helper', 'rival', 'trial'];

const HALT = {
  title: 'Halt all jobs',
  text:
    'Stops all jobs on every machine. No new jobs start until someone resumes them. ' +
    'Finished games are kept, and training resumes from its last checkpoint.',
  path: 'admin/halt',
  body: { reason: 'halted on the dashboard' },
  after: 'All jobs are halted.',
};

/** Waits for no machine: the job is there, but something else must come first. */
const isWaiting = (job) => job.status === 'queued';

const TITLES = { part: 'gauntlet part', helper: 'training helper', rival: 'larger net training', trial: 'experiment trial' };
const titleOf = (job) => `${TITLES[job.kind] ?? job.kind} ${job.game}`;

const Machine = ({ name }) => html`<a href="#machines/${name}">${name}</a>`;

/** When a job has ended or will end; else when it began to run or to wait. */
function When({ job }) {
  if (job.ended_at) return html`ended <${Ago} at=${job.ended_at} />${job.started_at && html`<br /><span
    class="t f">ran for ${span(job.ended_at - job.started_at)}</span>`}`;
  if (!isKnown(job.left_s)) return html`${job.started_at ? 'started' : 'queued'} <${Ago}
    at=${job.started_at ?? job.queued_at} />`;
  const [low, high] = [job.left_s_low, job.left_s_high].map((it) => span(it ?? job.left_s));
  const least = job.left_s_low < 1 ? 'up' : low.replace(high.replace(/^\d+/, ''), ''); // one unit for both
  return html`${job.left_s < 1 ? 'almost done' : `about ${span(job.left_s)} left`}${low !== high && html`<br /><span
    class="t f">${least} to ${high}</span>`}`;
}

const Done = ({ share }) => isKnown(share) && html`<span class="done"><${Bar} share=${share} /><span
  class="t">${percent(share)}</span></span>`;

function Job({ job, isShown, note }) {
  return html`<tr class=${isShown ? 'shown' : ''}>
    <td><a href="#jobs/${job.id}" aria-current=${isShown ? 'true' : undefined}><b>${titleOf(job)}</b></a><br
      /><span class="t f">${job.node ? html`<${Machine} name=${job.node} />` : isWaiting(job) ? 'not assigned yet'
        : job.id}</span></td>
    <td class="wy s">${note}<${Done} share=${job.share} /></td>
    <td class="r s"><${When} job=${job} /></td>
  </tr>`;
}

/** Selfplay is one line for each board: all its jobs do the same. It has no end, so its bar is that of the next training. */
function Selfplay({ game, jobs, board }) {
  const nodes = new Set(jobs.map((it) => it.node));
  const step = board?.step?.number === 0 ? board.step : null;
  return html`<tr>
    <td><a href="#jobs/${jobs[0].id}"><b>selfplay ${game}</b></a><br /><span
      class="t f">${count(jobs.length, 'job')} on ${count(nodes.size, 'machine')}</span></td>
    <td class="wy s">${step?.text ?? (jobs.length === 1 ? jobs[0].progress : 'playing games for the next training')}<${Done}
      share=${step?.share} /></td>
    <td class="r s">${isKnown(board?.games_per_h) ? `${num(board.games_per_h)} games/h` : ''}</td>
  </tr>`;
}

function Log({ id }) {
  const [lines, setLines] = useState([]);
  const [note, setNote] = useState('');
  const box = useRef(null);
  const isFollowing = useRef(true);
  useEffect(() => {
    let timer = 0;
    let next = null;
    let node = null;
    let isOver = false;
    const step = async () => {
      let hasMore = false; // a long log comes in parts
      try {
        const answer = await ask(`jobs/${id}/log${next === null ? '' : `?from=${next}`}`);
        if (isOver) return;
        const hasMoved = node !== null && node !== answer.node; // its log there begins at byte 0
        node = answer.node;
        next = hasMoved ? 0 : answer.next;
        if (hasMoved) setLines([]);
        else if (answer.lines.length) setLines((known) => [...known, ...answer.lines].slice(-LINES_MAX));
        hasMore = answer.lines.length > 0;
        setNote(answer.note ?? (answer.ended ? 'ended' : `live from ${answer.node}`));
        if (answer.ended && answer.lines.length === 0) return;
      } catch (error) {
        if (!(error instanceof Refused)) throw error;
        setNote(error.message);
        if (error.status === 404) return;
      }
      timer = setTimeout(step, hasMore ? 0 : LOG_MS);
    };
    step();
    return () => {
      isOver = true;
      clearTimeout(timer);
    };
  }, [id]);
  useEffect(() => {
    if (isFollowing.current) box.current.scrollTop = box.current.scrollHeight;
  }, [lines]);
  const scroll = (event) => {
    const { scrollTop, scrollHeight, clientHeight } = event.currentTarget; // the view may be gone: no `box` then
    isFollowing.current = scrollHeight - scrollTop - clientHeight < 8;
  };
  return html`<${Head} title="Log" note=${note} />
    <pre class="mono log" ref=${box} tabindex="0" aria-label="Log"
      onScroll=${scroll}>${lines.join('\n') || 'No log output yet.'}</pre>`;
}

/** The saved last lines of failed, lost and earlier attempts. */
function PreviousAttempts({ id }) {
  const tails = useAnswer(`jobs/${id}/log-tails?previous=1`, 30).data?.tails ?? [];
  return tails.length > 0 && html`<${Head} title="Previous attempts" note="last lines" />
    ${tails.map((tail) => html`<details key=${tail.fence} class="attempt">
      <summary>${isKnown(tail.failure) ? `Failed on ${tail.node}: ${tail.failure}` : `Interrupted on ${tail.node}`} <span
        class="t f">saved at ${clock(tail.saved_at)}</span></summary>
      <pre class="mono log" tabindex="0">${tail.lines.join('\n') || 'No output.'}</pre>
    </details>`)}`;
}

/** The losses of a training that its answer has. */
const curveOf = (name, answer) => ({
  name,
  points: (answer.data?.points ?? []).filter((it) => isKnown(it.loss.total)).map((it) => [it.step, it.loss.total]),
});

/** The loss of a training, and of another one to compare. */
function Curve({ job }) {
  const [other, setOther] = useState('');
  const curve = useAnswer(`jobs/${job.id}/curve`, 10);
  const compared = useAnswer(other ? `jobs/${other}/curve` : null, 60);
  const trainings = useAnswer(`jobs?kind=training&game=${job.game}&limit=20`, 60);
  const runs = [curveOf(job.id, curve), curveOf(other, compared)].filter((it) => it.points.length > 1);
  if (runs.length === 0) return null;
  const { loss, rows_per_s: speed } = curve.data.points.findLast((it) => isKnown(it.loss.total));
  const parts = Object.entries(loss).map(([name, value]) => `${name} ${value.toFixed(3)}`);
  const others = (trainings.data?.jobs ?? []).filter((it) => it.id !== job.id && it.status !== 'queued');
  return html`
    <${Head} title="Loss" note=${`${listed(parts)}${speed ? `, ${num(speed)} rows/s` : ''}`} />
    <${LossChart} runs=${runs} steps=${Math.max(curve.data.steps, compared.data?.steps ?? 0)} />
    ${others.length > 0 &&
    html`<label class="t s">Compare with
      <select class="b" value=${other} onChange=${(event) => setOther(event.target.value)}>
        <option value="">no other training</option>${others.map((it) => html`<option value=${it.id}>${it.id}</option>`)}
      </select></label>`}`;
}

const speedOf = ({ kind, per_s: perS }) =>
  (kind === 'training' ? `${perS.toPrecision(perS < 100 ? 2 : 3)} steps per second` : `${num(3600 * perS)} games per hour`);

function NetLink({ sha256 }) {
  const net = useAnswer(`models/${sha256}`, 300).data;
  return html`<a href="#models/${sha256}">${netName(net ?? { sha256 })}</a>`;
}

function Detail({ id }) {
  const answer = useAnswer(`jobs/${id}`);
  const job = answer.data;
  if (!job) return html`<${Missing} what="this job" answer=${answer} />`;
  const facts = [
    ['Machine', job.node ? html`<${Machine} name=${job.node} />` : 'not assigned yet'],
    ['Net', job.net && html`<${NetLink} sha256=${job.net} />`],
    ['Continues from', job.spec.parent && html`<${NetLink} sha256=${job.spec.parent} />`],
    ['Part of', job.spec.gauntlet && html`<a href="#jobs/${job.spec.gauntlet}">${job.spec.gauntlet}</a>`],
    [job.ended_at ? 'Status' : 'Progress', html`${job.progress || capital(job.status)}<${Done} share=${job.share} />`],
    ['Speed', isKnown(job.per_s) && speedOf(job)],
    [job.started_at ? 'Started' : 'Queued', html`<${Ago} at=${job.started_at ?? job.queued_at} />`],
    ['Ended', job.ended_at && html`<${Ago} at=${job.ended_at} />`],
    ['Ran for', job.ended_at && job.started_at && span(job.ended_at - job.started_at)],
    ['End', isKnown(job.left_s) && html`<${When} job=${job} />`],
    ['Failed attempts', job.attempts ? `${num(job.attempts)} of ${num(job.attempts_max)}` : null],
    ['Last activity', isKnown(job.silent_s) ? `${span(job.silent_s)} ago` : null],
    ['Device', job.device],
  ].filter(([, value]) => value);
  const mayEnd = !job.ended_at && !['succeeded', 'failed', 'cancelled'].includes(job.status);
  return html`<section class="panel pad job" aria-label=${job.id}>
    <div class="head"><h2>${titleOf(job)}</h2><a class="b q" href="#jobs" aria-label="Close">✕</a></div>
    <p class="mono f">${job.id}</p>
    <p>${capital(job.why || job.reason)}</p>
    <dl class="facts">${facts.map(([key, value]) => html`<dt>${key}</dt><dd>${value}</dd>`)}</dl>
    ${mayEnd &&
    html`<${Act}
      request=${{ title: `Cancel ${job.id}`, verb: 'Cancel job',
      text: 'Stops the job. Finished games are kept, everything else is lost.',
        path: `admin/jobs/${job.id}/cancel`, body: { reason: 'cancelled on the dashboard' },
          after: `${job.id} was cancelled.` }}>Cancel job<//>`}
    ${job.kind === 'training' && html`<${Curve} job=${job} />`}
    ${job.kind === 'gauntlet' && job.net && html`<${GauntletGames} net=${job.net} />`}
    ${job.history.length > 0 &&
    html`<${Head} title="History" /><ul class="lately">${job.history.map((it) => html`<li key=${it.event_id}><span
      class="t f"><${Ago} at=${it.timestamp}
      /></span>${it.text || it.type.toLowerCase().replaceAll('_', ' ')}</li>`)}</ul>`}
    <${Log} key=${id} id=${id} />
    ${job.attempts + job.losses > 0 && html`<${PreviousAttempts} id=${id} />`}
  </section>`;
}

function sentence(running, waiting) {
  const are = (jobs) => (jobs.length === 1 ? 'is' : 'are');
  if (running.length + waiting.length === 0) return 'No jobs are running or waiting.';
  if (running.length === 0) return `${capital(count(waiting.length, 'job'))} ${are(waiting)} waiting.`;
  const first = `${capital(count(running.length, 'job'))} ${are(running)} running.`;
  return waiting.length ? `${first} ${capital(count(waiting.length, 'more', 'more'))} ${are(waiting)} waiting.` : first;
}

/** A list to choose one value of a filter from, or all. */
const Choice = ({ label, all, values, value, onChoose }) => html`<select class="b" aria-label=${label} value=${value}
  onChange=${(event) => onChoose(event.target.value)}>
  <option value="">${all}</option>${values.map((it) => html`<option>${it}</option>`)}</select>`;

const Rows = ({ children, ...more }) => html`<section class="panel rows jobs" ...${more}><table><tbody>
  ${children}</tbody></table></section>`;

/** The address is `jobs/ID` for one job, or `jobs/on/MACHINE`. */
export function Jobs({ place, status }) {
  const isOn = place[1] === 'on';
  const id = isOn ? undefined : place[1];
  const [asked, setAsked] = useState({ kind: '', game: '', node: (isOn && place[2]) || '' });
  const filters = Object.entries(asked).filter(([, value]) => value);
  const [query, setQuery] = useState('');
  const fits = (job) => filters.every(([name, value]) => job[name] === value)
    && matchesQuery(query, job.id, titleOf(job), job.node, job.status, job.reason);
  const endedLimit = query ? SEARCHED : ENDED;
  const active = useAnswer('jobs?status=active&limit=1000');
  const ended = useAnswer(`jobs?${new URLSearchParams([['status', 'ended'], ['limit', endedLimit], ...filters])}`, 15);
  const endedJobs = (ended.data?.jobs ?? []).filter(fits);
  const jobs = active.data?.jobs ?? [];
  const running = jobs.filter((it) => !isWaiting(it));
  const [waiting, calm] = useCalm(jobs.filter((it) => isWaiting(it) && fits(it)), (it) => it.id);
  if (!active.data) return html`<h1 class="vh">Jobs</h1><${Missing} what="the jobs" answer=${active} />`;
  const boards = status.data?.games ?? [];
  const shown = running.filter(fits);
  const isGrouped = (job) => job.kind === 'selfplay' && !asked.kind && !asked.node && !query;
  const waits = status.data?.waits ?? [];
  const isFor = (wait, job) => wait.game === job.game && wait.what.includes(job.kind);
  const reasons = waits.filter((it) => !jobs.some((job) => isFor(it, job) && job.kind !== 'selfplay')
    && fits({ game: it.game, kind: it.what }));
  const soon = boards.flatMap((game) => game.milestones.filter((it) =>
    isKnown(it.in_s)).map((it) => ({ ...it, game: game.game }))).sort((a, b) => a.in_s - b.in_s)[0];
  const nodes = [...new Set([asked.node, ...[...jobs, ...(ended.data?.jobs ?? [])].map((it) => it.node)])].filter(Boolean);
  const choice = (name, label, all, values) => html`<${Choice} label=${label} all=${all} values=${values}
    value=${asked[name]} onChoose=${(value) => setAsked({ ...asked, [name]: value })} />`;
  // A queued job's own `reason` is about its last attempt, which may have been long ago.
  const explainWait = (job) => (status.data?.halt ? 'all jobs are halted' : waits.find((it) => isFor(it, job))?.why
    ?? (job.attempts && job.reason ? `waiting for another attempt; the last one ended: ${job.reason}` : 'waiting for a free core'));
  const row = (job, note) => html`<${Job} key=${job.id} job=${job} isShown=${job.id === id} note=${note} />`;
  return html`
    <${Lead} text=${sentence(running, jobs.filter(isWaiting))}
      second=${soon ? `${soon.game}: ${soon.text}.` : waits[0] ? `${capital(waits[0].why)}.` : ''} />
    <div class=${id ? 'split' : ''}>
      <div>
        <div class="acts lower filters" role="group" aria-label="Filters">
          ${choice('kind', 'Kind of job', 'All kinds', KINDS)}
          ${boards.length > 1 && choice('game', 'Board', 'All boards', boards.map((it) => it.game))}
          ${choice('node', 'Machine', 'All machines', nodes.sort())}
          <${SearchBox} label="Find a job" placeholder="Job, status, reason" query=${query} onChange=${setQuery} />
        </div>
        <${Head} title="Running">${!status.data?.halt && html`<${Act} kind="q" request=${HALT} />`}<//>
        <${Rows}>
          ${shown.filter((it) => !isGrouped(it)).map((job) => row(job, job.progress || 'starting'))}
          ${[...Map.groupBy(shown.filter(isGrouped), (it) => it.game)].map(([game, them]) => html`<${Selfplay} key=${game}
            game=${game} jobs=${them} board=${boards.find((it) => it.game === game)} />`)}
          ${shown.length === 0 && html`<tr><td>${running.length ? 'No running job matches the filters.'
            : 'No jobs are running.'}</td></tr>`}
        <//>
        ${waiting.length > 0 && html`<${Head} title="Waiting" /><${Rows} ...${calm}>${waiting.map((job) =>
          row(job, capital(explainWait(job))))}<//>`}
        ${reasons.length > 0 && html`<${Head} title="Not queued, and why" /><${Rows}>${reasons.map((it) => html`<tr
          key=${it.game + it.what}><td><b>${it.what} ${it.game}</b></td><td class="wy s">${capital(it.why)}</td><td
          class="hid"></td></tr>`)}<//>`}
        ${endedJobs.length > 0 && html`<${Head} title="Recently finished" /><${Rows}>${endedJobs.map((job) =>
          row(job, capital(job.reason || job.status)))}<//>`}
      </div>
      ${id && html`<${Detail} key=${id} id=${id} />`}
    </div>`;
}
