// What rented machines cost, and what came of it. Nothing is shown where none were ever wanted.
import { Act } from './dialog.js';
import { Bar, html } from './parts.js';
import { capital, count, isKnown, num, percent, span } from './words.js';

const DOLLARS = new Intl.NumberFormat('en', { style: 'currency', currency: 'USD' });

export const dollars = (amount) => DOLLARS.format(amount);

/** The request that changes the budget. */
const budget = (plan) => ({
  title: 'Change the budget',
  text: 'The budget covers everything this cluster has ever rented. When it is used up, all machines are released.',
  verb: 'Change budget',
  path: 'admin/budget',
  spends: true,
  amount: { name: 'budget_dollars', label: 'Total budget in dollars', value: plan.budget_dollars },
  after: 'The budget was changed.',
});

export const END_ALL = {
  title: 'Shut down all rented machines',
  text: 'All rented machines are destroyed at once. Games that were not copied to another machine are lost.',
  verb: 'Shut down all machines',
  path: 'admin/budget',
  spends: true,
  body: { end_all: true },
  typed: 'end all',
  after: 'All rented machines are being destroyed.',
};

function Spending({ costs }) {
  const { plan, machines } = costs;
  const rate = machines.length ? `, ${dollars(costs.dollars_per_hour)} per hour now` : '';
  return html`<section class="panel pad">
    <h3>${dollars(costs.dollars)} of ${dollars(plan.budget_dollars)} spent in total${rate}</h3>
    <div class="spent"><${Bar} share=${costs.dollars / plan.budget_dollars} /></div>
    <p class="s">${isKnown(costs.lasts_h) ? `At this rate the budget lasts another ${span(costs.lasts_h * 3600)}.` : 'No machines are rented.'}
    </p>
    ${costs.waits && html`<p class="s">${capital(costs.waits).replace(/\.?$/, '.')}</p>`}
    ${costs.troubles.map((text) => html`<p class="bad">${text}</p>`)}
    <div class="acts">
      <${Act} request=${budget(plan)}>Change the budget</${Act}>
      ${machines.length > 0 && html`<${Act} kind="q" request=${END_ALL}>Shut down all machines</${Act}>`}
    </div>
  </section>`;
}

function Bought({ kinds }) {
  return html`<section class="panel pad">
    <h3>Results per dollar</h3>
    <table>
      <thead>
        <tr><th>Machine</th><th class="r">Spent</th><th class="r">Games per $1</th><th class="r">Elo per $1</th></tr>
      </thead>
      <tbody>
        ${kinds.map((it) => html`<tr key=${it.kind}><td>${it.kind}</td><td class="r">${dollars(it.dollars)}</td>
          <td class="r">${num(it.games_per_dollar)}</td>
          <td class="r">${isKnown(it.elo_per_dollar) ? it.elo_per_dollar.toFixed(1) : 'unknown'}</td></tr>`)}
      </tbody>
    </table>
  </section>`;
}

/** Machines of a kind in the same state share a row. */
function Rented({ machines }) {
  const groups = new Map();
  for (const it of machines) {
    const state = `${it.phase}${it.why && `: ${it.why}`}`;
    const group = groups.get(`${it.kind} ${state}`) ?? { kind: it.kind, state, number: 0, rate: 0 };
    groups.set(`${it.kind} ${state}`, { ...group, number: group.number + 1, rate: group.rate + it.dollars_per_hour });
  }
  return html`<section class="panel pad">
    <h3>${capital(count(machines.length, 'rented machine'))}</h3>
    <table>
      <thead><tr><th class="r">Number</th><th>Machine</th><th>State</th><th class="r">Per hour</th></tr></thead>
      <tbody>
        ${[...groups.values()].map((it) => html`<tr key=${it.kind + it.state}><td class="r">${it.number}</td>
          <td>${it.kind}</td><td>${it.state}</td><td class="r">${dollars(it.rate)}</td></tr>`)}
      </tbody>
    </table>
  </section>`;
}

const STARTING_STATES = { planned: 'Being ordered', requested: 'Waiting for the provider', starting: 'Starting' };
const STARTING_ROWS_MAX = 20;

/** The rented machines that are not members of the cluster yet. */
export const listStartingMachines = (costs) => (costs?.machines ?? []).filter(({ phase }) => phase in STARTING_STATES);

export function StartingMachines({ machines }) {
  if (machines.length === 0) return null;
  return html`<div class="head"><h2>Starting</h2>${machines.length > STARTING_ROWS_MAX
      && html`<span class="t f">the first ${STARTING_ROWS_MAX} of ${num(machines.length)}</span>`}</div>
    <section class="panel pad starting-machines"><table>
      <thead><tr><th>Machine</th><th>Hardware</th><th>State</th><th class="r">Per hour</th></tr></thead>
      <tbody>
        ${machines.slice(0, STARTING_ROWS_MAX).map((machine) => html`<tr key=${machine.name}><td>${machine.node}</td>
          <td>${machine.kind} at ${machine.provider}</td><td>${STARTING_STATES[machine.phase]}</td>
          <td class="r nw">${dollars(machine.dollars_per_hour)}</td></tr>`)}
      </tbody>
    </table></section>`;
}

const WASTE = {
  starting: 'Machines starting',
  silent: 'Machines not responding',
  draining: 'Machines draining',
  idle: 'Machines without jobs',
  downloading: 'Waiting for downloads',
  gpu_unused: 'GPUs unused by their jobs',
  uncounted: 'Games not counted',
  retracted: 'Games retracted',
  training_behind: 'Training not keeping up',
  training_stalled: 'Training stalled',
};
const TARGET_SHARE = 0.8;

/** Where the paid GPU time went; only the leader measures it. The remedy is among the advice. */
function Efficiency({ efficiency }) {
  const wasted = Object.entries(efficiency.wasted).filter(([, share]) => share >= 0.005);
  return html`<section class="panel pad efficiency">
    <h3>${percent(efficiency.share)} of the paid GPU time reached training</h3>
    <div class="spent"><${Bar} share=${efficiency.share} mark=${TARGET_SHARE} /></div>
    <p class="s">Measured over the last ${span(efficiency.period_s)}.</p>
    ${wasted.length > 0 && html`<table>
      <thead><tr><th>Lost to</th><th class="r">Share</th></tr></thead>
      <tbody>
        ${wasted.map(([cause, share]) => html`<tr key=${cause}><td>${WASTE[cause] ?? cause}${cause
          === efficiency.bottleneck && html` <b>(bottleneck)</b>`}</td>
          <td class="r">${percent(share)}</td></tr>`)}
      </tbody>
    </table>`}
  </section>`;
}

export function Money({ costs, efficiency }) {
  if (!costs || (costs.plan.budget_dollars === 0 && costs.dollars === 0)) return null;
  return html`<div class="head"><h2>Rental</h2></div>
    <div class="${efficiency ? 'two' : 'three'} money">
      <${Spending} costs=${costs} />
      ${efficiency && html`<${Efficiency} efficiency=${efficiency} />`}
      ${costs.kinds.length > 0 && html`<${Bought} kinds=${costs.kinds} />`}
      ${costs.machines.length > listStartingMachines(costs).length && html`<${Rented} machines=${costs.machines} />`}
    </div>`;
}
