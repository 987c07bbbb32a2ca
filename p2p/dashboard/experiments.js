// Experiments: start one, read its verdict, and adopt the winner. The node words all results and validates all input.
import { useState } from './vendor/hooks.mjs';
import { Act } from './dialog.js';
import { EloAxis, EloInterval, TrialCurves, chooseAxisLimit, signed } from './experiment_charts.js';
import { UploadButton } from './net_actions.js';
import { ask, useAnswer } from './node.js';
import { Ago, Bar, Head, Lead, Missing, html } from './parts.js';
import { SearchBox, matchesQuery } from './search.js';
import { capital, count, isKnown, num, span } from './words.js';

const START_PATH = 'admin/experiments';
const SHOWN = 20;
const NUMBER_FIELDS = { steps: 1, seeds: 1, games: 1, sims: 1, seconds: 1, share: 0.01, budget_s: 3600 }; // with factors

const splitLines = (text) => text.split('\n').map((line) => line.trim()).filter(Boolean);

/** The settings in a line such as "learning_rate=0.003, size=micro". */
function parseVariant(line) {
  const assignments = line.split(/[,;\s]+(?=[a-z][\w.]*\s*=)/i);
  return Object.fromEntries(assignments.map((assignment) => {
    const [key, ...value] = assignment.split('=');
    return [key.trim(), value.join('=').trim()];
  }));
}

function readRequest(form) {
  const text = (name) => (form.get(name) ?? '').trim();
  return {
    ...Object.fromEntries(['name', 'game', 'parent'].filter(text).map((name) => [name, text(name)])),
    ...Object.fromEntries(Object.entries(NUMBER_FIELDS).filter(([name]) => text(name))
      .map(([name, factor]) => [name, Number(text(name)) * factor])),
    variants: splitLines(text('variants')).map(parseVariant),
    players: [text('player'), text('base')].filter(Boolean),
  };
}

const Field = ({ label, ...input }) =>
  html`<label>${label}<input autocomplete="off" autocapitalize="off" spellcheck=${false} ...${input} /></label>`;

function RequestFields({ isTraining, testable }) {
  const [preview, setPreview] = useState([]);
  const models = useAnswer('models?limit=100').data?.models ?? [];
  const trained = useAnswer('config/cluster').data?.settings.find(({ key }) => key === 'games').value ?? [];
  const games = [...new Set([...trained, ...models.map((net) => net.game)])];
  const nets = ['champion', 'current', ...(isTraining ? ['none'] : ['expert', 'heuristic']),
    ...models.map((net) => net.name).filter(Boolean)];
  const showPlan = ({ target: { form } }) => {
    if (!form.reportValidity()) return;
    const options = { method: 'POST', body: { ...readRequest(new FormData(form)), dry_run: true } };
    ask(START_PATH, options).then((report) => setPreview(report.plan), (error) => setPreview([capital(error.message)]));
  };
  return html`<div class="experiment-fields" onInput=${() => setPreview([])}>
    <datalist id="nets">${nets.map((name) => html`<option key=${name} value=${name} />`)}</datalist>
    <${Field} label="Name (optional)" name="name" maxlength="200" />
    <label>Game<select class="b" name="game">${games.map((game) => html`<option key=${game}>${game}</option>`)}</select></label>
    ${isTraining ? html`
      <label class="wide">Variants, one per line
        <textarea name="variants" rows="2" required spellcheck=${false} placeholder="learning_rate=0.003"></textarea></label>
      <p class="t f wide">You can test ${testable.map((key) => key.replace('training.', '')).join(', ')}.</p>
      <${Field} label="Parent net" name="parent" list="nets" placeholder="current" />
      <${Field} label="Steps" name="steps" type="number" min="1" placeholder="as in the loop" />
      <${Field} label="Seeds" name="seeds" type="number" min="3" max="64" placeholder="automatic" />`
    : html`
      <${Field} label="Player" name="player" list="nets" required placeholder="v12 or champion:256" />
      <${Field} label="Base" name="base" list="nets" required defaultValue="champion" />`}
    <${Field} label=${isTraining ? 'Games per seed' : 'Games'} name="games" type="number" min="2" placeholder="automatic" />
    <${Field} label="Simulations per decision" name="sims" type="number" min="0" placeholder="64" />
    <${Field} label="Or seconds per decision" name="seconds" type="number" min="0.001" step="any" />
    <${Field} label="Share of the cluster (%)" name="share" type="number" min="1" max="100" placeholder="25" />
    <${Field} label="Budget (GPU or core hours)" name="budget_s" type="number" min="0.01" step="any" placeholder="automatic" />
    <div class="wide"><button class="b" type="button" onClick=${showPlan}>Estimate cost and precision</button>
      <p class="s" role="status">${preview.join(' ')}</p></div>
  </div>`;
}

function buildAdoptAction(report, variant) {
  const path = `${START_PATH}/${report.id}`;
  if (report.adopted === variant.number) {
    return ['Undo', { title: 'Undo adoption', path: `${path}/undo`, after: 'The previous settings were restored.',
      text: 'This restores the previous settings. Nets that were trained in the meantime are kept.' }];
  }
  const force = variant.verdict !== 'better' || Boolean(variant.outdated);
  const warnings = [force && 'This variant was not shown to be better than the current settings.', variant.base_warning,
    'training.size' in variant.settings && 'A net that has grown does not shrink again.'].filter(Boolean);
  return ['Adopt', { title: `Adopt variant ${variant.number}${force ? ' anyway' : ''}`, path: `${path}/adopt`,
    text: [`Training runs of all games will use ${variant.label}.`, ...warnings].join(' '),
    body: { variant: variant.number, force }, after: 'The settings were adopted.' }, force ? 'q' : 'p'];
}

/** What a variant changes: each setting from the base's value to its own, or the two players of a match. */
function Comparison({ report, variant }) {
  if (report.kind === 'match') return html`<b>${variant.label}</b> <span class="s">against ${report.base}</span>`;
  return Object.entries(variant.settings).map(([key, value]) => html`<p key=${key}>${key.replace('training.', '')}
    ${' '}<span class="s">${String(variant.base_settings[key] ?? 'unset')} →</span> <b>${String(value)}</b></p>`);
}

function EloText({ variant: { elo, low, high } }) {
  if (isKnown(low) && isKnown(high)) return html`<b>${signed(elo)}</b><p class="t f">${signed(low)} to ${signed(high)}</p>`;
  if (isKnown(low)) return html`at least <b>${signed(low)}</b>`;
  if (isKnown(high)) return html`at most <b>${signed(high)}</b>`;
  return isKnown(elo) ? signed(elo) : '–';
}

function Verdict({ report, variant }) {
  if (report.status === 'running') return html`Running<${Bar} share=${report.trials.length / report.trials_planned} />`;
  if (report.status === 'cancelled') return 'Cancelled';
  const notes = [report.adopted === variant.number && 'adopted', report.status === 'failed' && 'a trial failed',
    variant.outdated && report.adopted === null && 'base has changed'].filter(Boolean);
  const style = { better: 'accent', worse: 'bad' }[variant.verdict];
  return html`<span class=${style}>${variant.games ? capital(variant.verdict) : 'No verdict'}</span>
    <p class="t f">${notes.join(', ')}</p>`;
}

function ExperimentDetails({ report }) {
  const { variants, trials } = report;
  // The summary of a verdict already quotes the winner, or the only variant.
  const hasVerdict = ['finished', 'failed'].includes(report.status) && trials.length > 0;
  const isQuoted = (variant) => hasVerdict && (variants.length === 1 || variant.number === report.winner);
  const variantsWithWarning = variants.filter((variant) => (variant.diverged || variant.base_warning) && !isQuoted(variant));
  return html`<div class="experiment">
    <div><p>${report.summary}</p>
      ${variantsWithWarning.map((variant) => html`<p key=${variant.number} class="s">${variant.text}</p>`)}</div>
    ${report.kind === 'training' && html`<${TrialCurves} report=${report} />`}
    <details><summary>Cost, plan and trials</summary>
      <p class="s">${report.cost}</p>
      <p class="s">${report.plan.join(' ')}</p>
      ${trials.map((trial) => html`<p key=${trial.job} class="s"><a href="#jobs/${trial.job}">Trial ${trial.number}</a>
        ${` on ${trial.node}, ${span(trial.took_s)}: won ${trial.wins.join(' / ')} of ${num(trial.games)} games`}</p>`)}
      ${report.jobs.map((job) => html`<p key=${job} class="s"><a href="#jobs/${job}">${job}</a> is in progress</p>`)}
    </details>
  </div>`;
}

/** One row for each variant, followed by the details if the experiment is open. */
function ExperimentRows({ report, isOpen, limit, button }) {
  const { id, variants } = report;
  const hasOwnName = !report.name.startsWith(variants[0].label);
  const cancel = { title: `Cancel experiment ${id}`, path: `${START_PATH}/${id}/cancel`,
    text: 'Its jobs stop, and it gets no verdict. The results so far are kept.', after: 'The experiment was cancelled.' };
  const action = (variant) => {
    if (report.adopted === variant.number) return button(...buildAdoptAction(report, variant));
    if (report.status === 'running') return variant.number === 1 && button('Cancel', cancel, 'q');
    const isRecommended = report.winner === variant.number && !variant.outdated;
    const canAdopt = report.kind === 'training' && !report.adopted;
    return canAdopt && (isRecommended || isOpen) && button(...buildAdoptAction(report, variant));
  };
  return html`<tbody>
    ${variants.map((variant) => html`<tr key=${variant.number}>
      <td class="title">${variant.number === 1 && html`
        <a href=${isOpen ? '#experiments' : `#experiments/${id}`} aria-expanded=${isOpen}>
          <b>${id}. ${hasOwnName ? report.name : capital(report.kind)}</b></a>
        <p class="t f">${report.game}, <${Ago} at=${report.ended_at ?? report.created_at} /></p>`}</td>
      <td><${Comparison} report=${report} variant=${variant} /></td>
      <td class="verdict"><${Verdict} report=${report} variant=${variant} /></td>
      <td><${EloInterval} variant=${variant} limit=${limit} /></td>
      <td class="r nw"><${EloText} variant=${variant} /></td>
      <td class="r act">${action(variant)}</td>
    </tr>`)}
    ${isOpen && html`<tr><td colspan="6" class="wy"><${ExperimentDetails} report=${report} /></td></tr>`}
  </tbody>`;
}

function ExperimentTable({ reports, openId, button }) {
  const [shownCount, setShownCount] = useState(SHOWN);
  const shown = reports.filter(({ id, status }, index) => index < shownCount || id === openId || status === 'running');
  const limit = chooseAxisLimit(shown.flatMap((report) => report.variants));
  return html`<section class="panel rows experiments"><table>
      <thead><tr><th class="hid">Experiment</th><th class="hid">Comparison</th><th class="hid verdict">Verdict</th>
        <th class="axis">Elo against the base, 95% interval<${EloAxis} limit=${limit} /></th>
        <th class="r elo">Elo</th><th class="hid act"><span class="vh">Action</span></th></tr></thead>
      ${shown.map((report) => html`<${ExperimentRows} key=${report.id} report=${report} isOpen=${report.id === openId}
        limit=${limit} button=${button} />`)}
    </table></section>
    ${shown.length < reports.length
      && html`<button class="b q" onClick=${() => setShownCount(shownCount + SHOWN)}>Show older experiments</button>`}`;
}

/** The headline and its second line: how many experiments are running, and the latest verdict. */
function describeExperiments(experiments) {
  const runningCount = experiments.filter(({ status }) => status === 'running').length;
  const running = runningCount > 0 && `${capital(count(runningCount, 'experiment is', 'experiments are'))} running.`;
  const ended = experiments.filter(({ status }) => status === 'finished' || status === 'failed');
  const [latest] = ended.sort((a, b) => b.ended_at - a.ended_at);
  if (!latest) {
    return { text: running || 'No experiment is running.',
      second: 'Test an idea on a share of the cluster. The champion, its ratings and the training games are not affected.' };
  }
  const result = latest.winner ? 'found an improvement' : 'found no improvement';
  const verdict = `Experiment ${latest.id} ${latest.status === 'failed' ? 'has failed' : result}.`;
  return { text: verdict, second: running ? `${latest.summary} ${running}` : latest.summary };
}

export function Experiments({ place, session }) {
  const [query, setQuery] = useState('');
  const response = useAnswer('experiments');
  if (!response.data) return html`<h1 class="vh">Experiments</h1><${Missing} what="the experiments" answer=${response} />`;
  const { experiments, testable } = response.data;
  const isAdmin = session?.may.includes('change');
  const button = (text, request, kind) => isAdmin
    && html`<${Act} kind=${kind} label=${request.title} request=${{ ...request, done: response.again }}>${text}<//>`;
  const startButton = (title, isTraining) => button(title, { title, verb: 'Start experiment', path: START_PATH,
    fields: html`<${RequestFields} isTraining=${isTraining} testable=${testable} />`, readFields: readRequest,
    after: 'The experiment was started.' });
  const matches = experiments.filter((report) => matchesQuery(query, report.id, report.name, report.game, report.kind,
    report.status, report.adopted && 'adopted', ...report.variants.flatMap(({ label, verdict }) => [label, verdict])));
  return html`
    <${Lead} ...${describeExperiments(experiments)} />
    <${Head} title="Experiments" note=${!isAdmin && 'Sign in with the admin token to start one.'}>
      <div class="acts">
        ${isAdmin && html`<${UploadButton} />`}${startButton('Compare players', false)}${startButton('Test training settings', true)}
      </div>
      ${experiments.length > 0
        && html`<${SearchBox} label="Find an experiment" placeholder="Setting, game, verdict" query=${query} onChange=${setQuery} />`}
    <//>
    ${matches.length > 0 ? html`<${ExperimentTable} reports=${matches} openId=${Number(place[1])} button=${button} />`
      : query && html`<p class="wait f">No matching experiments.</p>`}`;
}
