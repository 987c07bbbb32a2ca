// Which recorded games are listed: by board, net, result, length and surprise.
import { useState } from './vendor/hooks.mjs';
import { useAnswer } from './node.js';
import { html } from './parts.js';
import { record } from './recorded.js';
import { modelName, netName } from './words.js';

const OF_NET = [['won', 'won by this net'], ['lost', 'lost by this net']];
const REASONS = [['ring', 'won by eliminating rings'], ['territory', 'won by territory'], ['other', 'ended another way']];
const LENGTHS = [ // with their part of the query
  ['plies_max=99', 'under 100 steps'],
  ['plies_min=100&plies_max=199', '100 to 199 steps'],
  ['plies_min=200&plies_max=499', '200 to 499 steps'],
  ['plies_min=500', '500 steps or more'],
];
const SURPRISES = [75, 90, 98].map((it) => [`surprise_min=${it}`, `winner fell to ${100 - it}% or less`]);

/** A filter as the end of a query; '' if it lets all games pass. */
export const queryOf = ({ length, surprise, ...named }) =>
  [...Object.entries(named).map(([name, value]) => value && `${name}=${encodeURIComponent(value)}`), length, surprise]
    .filter(Boolean).map((it) => `&${it}`).join('');

export function Filter({ filter, onChange }) {
  const [isOpen, setOpen] = useState(Boolean(filter.model));
  const models = useAnswer(isOpen && !record ? `models?game=${filter.game ?? ''}` : null, 60).data?.models ?? [];
  const games = useAnswer(isOpen ? 'games?limit=1' : null, 60).data?.configs ?? [];
  const nets = models.filter((it) => !filter.game || it.game === filter.game)
    .map((it) => [it.sha256, `${it.game} ${modelName(it)}`]);
  if (filter.model && !nets.some(([digest]) => digest === filter.model)) nets.push([filter.model, netName({ sha256: filter.model })]);
  const change = (name, value) => {
    const next = { ...filter, [name]: value };
    onChange(!next.model && OF_NET.some(([it]) => it === next.result) ? { ...next, result: '' } : next);
  };
  const field = (label, name, options) => html`<label>${label}
    <select class="b" name=${name} value=${filter[name]} onChange=${(event) => change(name, event.target.value)}>
      <option value="">any</option>${options.map(([value, text]) => html`<option value=${value}>${text}</option>`)}
    </select></label>`;
  return html`<details class="filter" open=${isOpen} onToggle=${(event) => setOpen(event.target.open)}>
    <summary>Filter games${queryOf(filter) && ' (on)'}</summary>
    ${field('Board', 'game', games.map((it) => [it, it]))}
    ${!record && html`${field('Net', 'model', nets)}${field('Result', 'result', [...(filter.model ? OF_NET : []), ...REASONS])}
      ${field('Length', 'length', LENGTHS)}${field('Surprise', 'surprise', SURPRISES)}`}
  </details>`;
}
