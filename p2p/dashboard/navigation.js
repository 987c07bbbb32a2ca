// The links to the views. A phone has room for five tabs, so the fifth opens a menu with the remaining views.
import { html } from './parts.js';

const PHONE_TABS = ['overview', 'machines', 'models', 'games'];
const MORE_ICON = 'M3 5.5h15M3 10.5h15M3 15.5h15';

const Icon = ({ path }) => html`<svg width="21" height="21" viewBox="0 0 21 21" aria-hidden="true"><path d=${path} /></svg>`;

export function Navigation({ views, current }) {
  const names = Object.keys(views);
  const menuNames = names.filter((name) => !PHONE_TABS.includes(name));
  const link = (name) => html`<a href="#${name}" aria-current=${name === current ? 'page' : undefined}>
    <${Icon} path=${views[name].sign} />${views[name].name}</a>`;
  return html`<nav aria-label="Views">
    <ul>
      ${names.map((name) => html`<li key=${name} class=${menuNames.includes(name) ? 'desktop-tab' : ''}>${link(name)}</li>`)}
      <li class="more-tab"><button popovertarget="more-views" aria-current=${menuNames.includes(current) || undefined}>
        <${Icon} path=${MORE_ICON} />More</button></li>
    </ul>
    <div id="more-views" popover="auto" onClick=${(event) => event.currentTarget.hidePopover()}>${menuNames.map(link)}</div>
  </nav>`;
}
