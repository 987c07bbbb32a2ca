// The search box of a long list.
import { html } from './parts.js';

export const SearchBox = ({ label, placeholder, query, onChange }) => html`<input type="search" aria-label=${label}
  placeholder=${placeholder} value=${query} onInput=${(event) => onChange(event.target.value)} />`;

/** Whether each word of the query occurs in one of the fields, in any case. */
export function matchesQuery(query, ...fields) {
  const text = fields.join(' ').toLowerCase();
  return query.toLowerCase().split(/\s+/).every((word) => text.includes(word));
}
