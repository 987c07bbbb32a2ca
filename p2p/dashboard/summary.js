// The top of Overview: what got stronger, what it cost and what to do next. The node writes the sentences.
import { Act, Remedy } from './dialog.js';
import { END_ALL } from './money.js';
import { Lead, Sign, html } from './parts.js';
import { record } from './recorded.js';

const PERIODS = { '1h': 'Last hour', '12h': 'Last 12 hours', '24h': 'Last 24 hours', '7d': 'Last 7 days', '30d': 'Last 30 days' };

/** The request that does what `rent --budget` does. */
const addBudget = () => ({
  title: 'Add budget',
  text: 'Renting resumes, and may spend this much from now on. The amount replaces any budget that is left.',
  verb: 'Rent machines',
  path: 'admin/budget',
  body: { request_id: `dashboard-${Date.now()}` },
  amount: { name: 'allow_dollars', label: 'Dollars' },
  after: 'Renting has resumed.',
});

/** `defaultSummary` covers the latest budget, or all time if there was none. A report has only one period. */
export function PeriodChoice({ defaultSummary, period, onChange }) {
  if (record) return html`<p class="s">${defaultSummary.period_text}</p>`;
  const names = { budget: defaultSummary.period_text, ...PERIODS, ...(defaultSummary.period !== 'all' && { all: 'All time' }) };
  return html`<select class="b" aria-label="Period of the summary" value=${period} onChange=${(event) => onChange(event.target.value)}>
    ${Object.entries(names).map(([value, name]) => html`<option value=${value}>${name}</option>`)}
  </select>`;
}

/** The command that a statement suggests, if it has one. */
export const Command = ({ statement }) => statement.command && html`${statement.command_intro} <code class="mono">${statement.command}</code>`;

function Cost({ cost }) {
  return html`<section class="panel pad answer" aria-label="Cost">
    <p class="t f caption">Cost${cost.stage !== 'none' && html`<a href="#machines">Rental details</a>`}</p>
    <div class="cost-line"><h2>${cost.text}</h2>${cost.command && html`<${Act} request=${END_ALL}>Stop renting<//>`}</div>
    <p class="s">${cost.detail} ${record && html`<${Command} statement=${cost} />`}</p>
  </section>`;
}

function NextStep({ recommendation, note }) {
  const { action, text, detail, command, button } = recommendation;
  const isProblem = action === 'fix';
  const hasBudgetButton = action === 'add_budget';
  const showsCommand = command && (record || !(button || hasBudgetButton));
  return html`<section class="panel pad answer next-step ${isProblem ? 'fix' : ''}" aria-label="Next step">
    <p class="t f caption">Next step${note}</p>
    <div class="advised">
      <div>
        <h2>${isProblem && html`<${Sign} level="bad" label="Problem" />`}${text}</h2>
        <p class="s">${detail} ${showsCommand && html`<${Command} statement=${recommendation} />`}</p>
      </div>
      ${hasBudgetButton && html`<${Act} kind="p" request=${addBudget()}>Add budget<//>`}
      ${!record && html`<${Remedy} remedy=${button} about=${detail} kind=${isProblem ? 'p' : ''} />`}
    </div>
  </section>`;
}

const plain = (text) => text.replaceAll(' %', '%');

/** Until a net has been tested, the progress is the headline. `children` choose the period. */
export function Summary({ summary, note, children }) {
  const { strength, progress, compute, cost } = summary;
  const lead = progress && summary.games.every((game) => !game.is_tested) ? progress : strength;
  const hasCost = cost.stage !== 'none' || cost.dollars !== 0;
  return html`<div class="summary-lead">
      <${Lead} text=${lead.text} second=${plain(lead.detail)} />${children}
    </div>
    ${progress && (lead !== progress || progress.command) && html`<p class="s summary-progress">${lead !== progress
      && `${progress.text} ${progress.detail}`} <${Command} statement=${progress} /></p>`}
    ${compute && html`<p class="s summary-progress">Compute · ${plain(compute.text)}</p>`}
    <div class="answers ${hasCost ? 'with-cost' : ''}">${hasCost && html`<${Cost} cost=${cost} />`}<${NextStep}
      recommendation=${summary.recommendation} note=${note} /></div>`;
}
