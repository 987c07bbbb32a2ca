// Experiments: start one, read its verdict, and adopt the winner. The node words all results and validates all input.
import { useState } from './vendor/hooks.mjs';
import { Act } from './dialog.js';
import { UploadButton } from './net_actions.js';
import { ask, useAnswer } from './node.js';
import { Ago, Bar, Head, Lead, Missing, html } from './parts.js';
import { capital, count, num, span } from './words.js';

const START_PATH = 'admin/experiments';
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
  const models = useAnswer('models').data?.models ?? [];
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

/** A variant's Elo interval on an axis from -limit to +limit; the mark in the middle is the base. */
function Interval({ variant: { elo, low, high, verdict }, limit }) {
  const toPercent = (value) => `${50 + 50 * value / limit}%`;
  return html`<svg class="interval ${verdict}" width="100%" height="20" aria-hidden="true">
    <line class="axis" x1="0" x2="100%" y1="10" y2="10" /><line class="axis" x1="50%" x2="50%" y1="0" y2="20" />
    <line class="range" x1=${toPercent(low ?? -limit)} x2=${toPercent(high ?? limit)} y1="10" y2="10" />
    ${elo !== null && html`<circle cx=${toPercent(elo)} cy="10" r="5" />`}
  </svg>`;
}

function buildAdoptAction(report, variant) {
  const path = `${START_PATH}/${report.id}`;
  if (report.adopted === variant.number) {
    return ['Undo', { title: 'Undo adoption', path: `${path}/undo`, after: 'The previous settings were restored.',
      text: 'This restores the previous settings. Nets that were trained in the meantime are kept.' }];
  }
  const force = variant.verdict !== 'better' || Boolean(variant.outdated);
  const warnings = [force && 'This variant was not shown to be better than the current settings.',
    'training.size' in variant.settings && 'A net that has grown does not shrink again.'].filter(Boolean);
  return [force ? 'Adopt anyway' : 'Adopt', { title: `Adopt variant ${variant.number}`, path: `${path}/adopt`,
    text: [`Training runs of all games will use ${variant.label}.`, ...warnings].join(' '),
    body: { variant: variant.number, force }, after: 'The settings were adopted.' }, force ? 'q' : 'p'];
}

function ExperimentPanel({ report, button }) {
  const { id, variants, trials } = report;
  const isRunning = report.status === 'running';
  const limit = 1.1 * Math.max(10, ...variants.flatMap(({ elo, low, high }) => [elo, low, high].map(Math.abs)));
  const canAdopt = ({ number }) => report.kind === 'training' && (report.adopted ? report.adopted === number : !isRunning);
  const cancel = { title: `Cancel experiment ${id}`, path: `${START_PATH}/${id}/cancel`,
    text: 'Its jobs stop, and it gets no verdict. The results so far are kept.', after: 'The experiment was cancelled.' };
  return html`<section class="panel pad experiment">
    <div class="head"><div><h3>${id}. ${report.name}</h3>
      <p class="t f">${capital(report.kind)}, ${report.game}, started <${Ago} at=${report.created_at} /></p></div>
      ${isRunning && button('Cancel experiment', cancel, 'q')}</div>
    <p class="summary">${report.summary}</p>
    ${isRunning && html`<${Bar} share=${trials.length / report.trials_planned} />`}
    ${trials.length > 0 && variants.map((variant) => html`<div key=${variant.number} class="variant">
      <p class="s">${variants.length === 1 && report.summary.includes(variant.text)
        ? `Won ${num(variant.wins)} of ${num(variant.games)} games.` : variant.text}
        ${report.adopted === variant.number && html` <b class="accent">Adopted</b>`}</p>
      <${Interval} variant=${variant} limit=${limit} />
      <div>${canAdopt(variant) && button(...buildAdoptAction(report, variant))}</div>
    </div>`)}
    <p class="t f">${report.cost}</p>
    <details><summary>Plan and trials</summary>
      <p class="s">${report.plan.join(' ')}</p>
      ${trials.map((trial) => html`<p key=${trial.job} class="s"><a href="#jobs/${trial.job}">Trial ${trial.number}</a>
        ${` on ${trial.node}, ${span(trial.took_s)}: won ${trial.wins.join(' / ')} of ${num(trial.games)} games`}</p>`)}
      ${report.jobs.map((job) => html`<p key=${job} class="s"><a href="#jobs/${job}">${job}</a> is in progress</p>`)}
    </details>
  </section>`;
}

export function Experiments({ session }) {
  const response = useAnswer('experiments');
  if (!response.data) return html`<h1 class="vh">Experiments</h1><${Missing} what="the experiments" answer=${response} />`;
  const { experiments, testable } = response.data;
  const isAdmin = session?.may.includes('change');
  const button = (text, request, kind) => isAdmin
    && html`<${Act} kind=${kind} label=${request.title} request=${{ ...request, done: response.again }}>${text}<//>`;
  const startButton = (title, isTraining) => button(title, { title, verb: 'Start experiment', path: START_PATH,
    fields: html`<${RequestFields} isTraining=${isTraining} testable=${testable} />`, readFields: readRequest,
    after: 'The experiment was started.' });
  const running = experiments.filter(({ status }) => status === 'running').length;
  return html`
    <${Lead} text=${running ? `${capital(count(running, 'experiment is', 'experiments are'))} running.` : 'No experiment is running.'}
      second=${isAdmin ? 'Test an idea on a share of the cluster. The champion, its ratings and the training games are not affected.'
        : 'Sign in with the admin token to start one.'} />
    <${Head} title="Experiments"><div class="acts">
      ${isAdmin && html`<${UploadButton} />`}${startButton('Compare players', false)}${startButton('Test training settings', true)}
    </div><//>
    <div class="stack">${experiments.map((report) =>
      html`<${ExperimentPanel} key=${report.id} report=${report} button=${button} />`)}</div>`;
}
