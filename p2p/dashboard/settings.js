// The cluster-wide settings, the games in training, and the history of changes. The node validates every value.
import { useState } from './vendor/hooks.mjs';
import { Act } from './dialog.js';
import { ask, useAnswer } from './node.js';
import { Ago, Head, Lead, Missing, html } from './parts.js';
import { SearchBox, matchesQuery } from './search.js';
import { capital, count, listed, plural } from './words.js';

const GAMES = ['square8', 'hex8', 'square19', 'hexagonal'].flatMap((board) => [2, 3, 4].map((n) => `${board}_${n}p`));
const GAME_ACTIONS = {
  pause: ['paused', 'Selfplay stops and no new jobs are queued. Other jobs finish. The champion and all data are kept.'],
  resume: ['resumed', 'Selfplay and training continue where they stopped.'],
  remove: ['removed', 'The game is no longer trained or listed. Its champion and data are kept, so you can add it again.'],
};
const PHONE_GAMES_MAX = 3; // a longer list of games starts folded on a phone
const AUTHORSHIP = { seed: 'Initial settings from', restart: 'Restart of', set: 'Changed by', undo: 'Changed by' };

/** A value as it is written in a settings file. */
const formatValue = (value) => (Array.isArray(value) ? `[${value.join(', ')}]` : String(value));

/** A phone shows only the titles of the sections, until one is opened or the list is filtered. */
const isPhone = () => matchMedia('(max-width: 760px)').matches;

const getSection = (key) => (key.includes('.') ? key.split('.')[0] : 'general');

/** All values of a setting if there are only a few; otherwise null. */
function listOptions({ types, choices }) {
  const fixed = { boolean: ['true', 'false'], null: ['null'] };
  return types.every((type) => type in fixed) ? [...choices, ...types.flatMap((type) => fixed[type])] : null;
}

function Select({ name, options, initial }) {
  const [value, setValue] = useState(initial ?? options[0]);
  return html`<select class="b" name=${name} value=${value} onChange=${(event) => setValue(event.target.value)}>
    ${options.map((option) => html`<option key=${option} value=${option}>${option}</option>`)}</select>`;
}

function buildEditRequest(setting) {
  const { key } = setting;
  const [options, value] = [listOptions(setting), formatValue(setting.value)];
  return {
    title: `Edit ${key}`, verb: 'Save setting', text: `${capital(setting.meaning)}.`, path: 'admin/config',
    after: `${key} was saved.`,
    fields: html`<label>Value${options ? html`<${Select} name="value" options=${options} initial=${value} />`
        : html`<input name="value" defaultValue=${value} required autocomplete="off" autocapitalize="off"
            spellcheck=${false} onFocus=${(event) => event.target.select()} />`}</label>
      <p class="t f">${!options && `Use ${setting.allowed}. `}The default is ${formatValue(setting.default)}.</p>
      <label>Reason (optional)<input name="reason" maxlength="200" autocomplete="off" /></label>`,
    readFields: (form) => ({ set: { [key]: form.get('value') }, reason: form.get('reason') }),
  };
}

function SettingRow({ setting, button }) {
  const { key, is_set: isSet } = setting;
  const reset = { title: `Reset ${key}`, verb: 'Reset setting', path: 'admin/config', body: { unset: [key] },
    text: `The cluster will use the default, ${formatValue(setting.default)}.`, after: `${key} was reset.` };
  return html`<tr>
    <td class="wy"><b>${key}</b><p class="s">${capital(setting.meaning)}</p></td>
    <td class="value"><span class=${isSet ? 'accent' : ''}>${formatValue(setting.value)}</span>
      <p class="t f">${isSet ? `Default: ${formatValue(setting.default)}` : 'Default'}</p>
      ${isSet && setting.source !== 'set' && html`<p class="t f">Source: ${setting.source}</p>`}</td>
    <td class="buttons">${isSet && button('Reset', reset, 'q')} ${button('Edit', buildEditRequest(setting))}</td>
  </tr>`;
}

/** A panel that can be folded. It stays as the user leaves it, until its key changes. */
function Section({ title, note, startsOpen, children }) {
  const [isOpen] = useState(startsOpen);
  return html`<details class="panel rows settings" open=${isOpen}>
    <summary><h3>${title}</h3><span class="t f">${note}</span></summary>${children}</details>`;
}

function SettingSection({ name, settings, startsOpen, button }) {
  const customized = settings.filter((setting) => setting.is_set).length;
  const note = customized ? `${customized} of ${settings.length} customized` : `${settings.length} ${plural(settings.length, 'setting')}`;
  return html`<${Section} title=${capital(name.replaceAll('_', ' '))} note=${note} startsOpen=${startsOpen}>
    <table><tbody>${settings.map((setting) =>
      html`<${SettingRow} key=${setting.key} setting=${setting} button=${button} />`)}</tbody></table><//>`;
}

function SettingList({ settings, button }) {
  const [query, setQuery] = useState('');
  const [hidesDefaults, setHidesDefaults] = useState(false);
  const isFiltered = hidesDefaults || query.trim() !== '';
  const matches = settings.filter((setting) => (setting.is_set || !hidesDefaults)
    && matchesQuery(query, setting.key, setting.meaning));
  const sections = [...Map.groupBy(matches, ({ key }) => getSection(key))];
  return html`
    <${Head} title="Cluster settings">
      <button class="b" aria-pressed=${hidesDefaults} onClick=${() => setHidesDefaults(!hidesDefaults)}>Hide defaults</button>
      <${SearchBox} label="Find a setting" placeholder="Name or description" query=${query} onChange=${setQuery} /><//>
    <div class="stack sections">${sections.map(([name, rows]) => html`<${SettingSection} key="${name} ${isFiltered}"
      name=${name} settings=${rows} startsOpen=${isFiltered || !isPhone()} button=${button} />`)}</div>
    <p class="wait f">${matches.length === 0 && 'No matching settings. '}Cores, folders, addresses and rented machines are
      ${' '}configured on each node, in its settings file or flags.</p>`;
}

function GameList({ games, paused, button }) {
  const path = 'admin/config/games';
  const gameButton = (action, game, kind) => {
    const [outcome, text] = GAME_ACTIONS[action];
    const verb = capital(action);
    return button(verb, { title: `${verb} ${game}`, text, path, body: { action, game }, after: `${game} was ${outcome}.` }, kind);
  };
  const available = GAMES.filter((game) => !games.includes(game));
  const add = { title: 'Add game', text: 'The new game shares the machines with the others.', path,
    fields: html`<label>Game<${Select} name="game" options=${available} /></label>`,
    readFields: (form) => ({ action: 'add', game: form.get('game') }), after: 'The game was added.' };
  const pausedCount = games.filter((game) => paused.includes(game)).length;
  return html`
    <${Head} title="Games">${available.length > 0 && button('Add game', add)}<//>
    <${Section} title=${capital(count(games.length, 'game'))} note=${pausedCount > 0 && `${pausedCount} paused`}
      startsOpen=${games.length <= PHONE_GAMES_MAX || !isPhone()}>
      <ul class="four trained">${games.map((game) => html`<li key=${game}>
        <div><b>${game}</b><p class="s">${paused.includes(game) ? 'Paused' : 'Active'}</p></div>
        ${games.length > 1 && gameButton('remove', game, 'q')}
        ${gameButton(paused.includes(game) ? 'resume' : 'pause', game)}
      </li>`)}</ul><//>`;
}

function RevisionRow({ entry, button }) {
  const { revision, changes } = entry;
  const undo = { title: `Undo revision ${revision}`, path: 'admin/config/undo', body: { undo: revision },
    text: `This restores ${listed(changes.map(({ key, before }) => `${key} to ${formatValue(before)}`))}.`,
    after: `Revision ${revision} was undone.` };
  return html`<tr>
    <td class="wy">${changes.length === 0 && 'All settings have their defaults.'}
      ${changes.map((change) => html`<p key=${change.key}><b>${change.key}</b> <span
        class="s">${formatValue(change.before)} →</span> ${formatValue(change.after)}${!change.is_set && ' (default)'}</p>`)}
      ${entry.reason && html`<p class="s">${entry.reason}</p>`}</td>
    <td class="value">Revision ${revision}, <${Ago} at=${entry.at} />
      <p class="t f">${AUTHORSHIP[entry.source]} ${entry.by}</p></td>
    <td class="buttons">${entry.source !== 'seed' && button('Undo', undo)}</td>
  </tr>`;
}

function History({ history, button }) {
  const [query, setQuery] = useState('');
  if (!history.data) return html`<${Missing} what="the history" answer=${history} />`;
  const { revisions } = history.data;
  if (revisions.length === 0) return html`<p class="wait f">No changes have been recorded yet.</p>`;
  const matches = revisions.filter(({ by, reason, changes }) =>
    matchesQuery(query, by, reason, ...changes.flatMap(({ key, before, after }) => [key, before, after])));
  return html`<${Head} title="History" note="Newest first">
      <${SearchBox} label="Find a change" placeholder="Setting, value, reason" query=${query} onChange=${setQuery} /><//>
    ${matches.length === 0 ? html`<p class="wait f">No matching changes.</p>`
      : html`<section class="panel rows settings"><table><tbody>${matches.map((entry) =>
        html`<${RevisionRow} key=${entry.revision} entry=${entry} button=${button} />`)}</tbody></table></section>`}`;
}

/**
 * With the revision, the node refuses a change that is based on values that someone else has since replaced.
 * The dialog then shows what has changed, and its next attempt is based on that.
 */
function basedOn(config, request) {
  let known = config;
  const refused = async (problem) => {
    const latest = problem.status === 409 && await ask('config/cluster').catch(() => null);
    if (!latest || latest.revision === known.revision) return null;
    const before = new Map(known.settings.map(({ key, value }) => [key, formatValue(value)]));
    const changes = latest.settings.filter(({ key, value }) => before.get(key) !== formatValue(value))
      .map(({ key, value }) => `${key} is now ${formatValue(value)}`);
    known = latest;
    return `The settings were changed in the meantime${changes.length ? `: ${listed(changes)}` : ''}. Confirm again to make your change as well.`;
  };
  return { ...request, refused, readFields: (form) => ({ ...request.readFields?.(form), revision: known.revision }) };
}

export function Settings({ place, session, status }) {
  const config = useAnswer('config/cluster');
  const history = useAnswer('config/history');
  if (!config.data) return html`<h1 class="vh">Settings</h1><${Missing} what="the settings" answer=${config} />`;
  const { settings, writable, reason } = config.data;
  const isAdmin = session?.may.includes('change');
  const done = () => [config, history].forEach((response) => response.again());
  const button = (text, request, kind) => writable && isAdmin && html`<${Act} kind=${kind} label=${request.title}
    request=${basedOn(config.data, { ...request, done })}>${text}<//>`;
  const values = Object.fromEntries(settings.map(({ key, value }) => [key, value]));
  const customized = settings.filter((setting) => setting.is_set).length;
  const showsHistory = place[1] === 'history';
  return html`
    <nav class="tabs" aria-label="Settings">
      <a href="#settings" aria-current=${showsHistory ? undefined : 'page'}>Current</a>
      <a href="#settings/history" aria-current=${showsHistory ? 'page' : undefined}>History</a></nav>
    <${Lead} text=${customized === 0 ? 'All settings have their defaults.'
        : `${capital(count(customized, 'setting is', 'settings are'))} customized.`}
      second=${!writable ? `These are the settings of ${status.data?.node_id ?? 'this node'}. The leader uses its own.`
        : isAdmin ? 'Changes apply to all nodes without a restart.' : 'Sign in with the admin token to make changes.'} />
    ${!writable && html`<section class="panel pad banner lower" role="status">
      <b>Settings cannot be changed here yet.</b> ${capital(reason)}</section>`}
    ${showsHistory ? html`<${History} history=${history} button=${button} />`
      : html`${writable && html`<${GameList} games=${values.games} paused=${values.paused_games} button=${button} />`}
          <${SettingList} settings=${settings} button=${button} />`}`;
}
