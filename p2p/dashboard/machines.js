// Who plays less than it should, and why? Machines that are running as expected are one line.
import { useEffect, useMemo, useRef, useState } from './vendor/hooks.mjs';
import { Duties, RecentCrashes } from './activity.js';
import { Act, Remedy, confirm } from './dialog.js';
import { Money, StartingMachines, listStartingMachines } from './money.js';
import { freshness, useAnswer } from './node.js';
import { Ago, Bar, Head, Lead, Missing, Sign, html, useCalm } from './parts.js';
import { record } from './recorded.js';
import { ClusterUsage, MachineUsage, UsageCell } from './usage.js';
import { capital, count, isKnown, num, percent, plural, span } from './words.js';

const MOST = 1000;
const FIELDS = [
  'node_id', 'self', 'hardware', 'cores', 'alive', 'draining', 'voter', 'unfit', 'health', 'heard_ago_s', 'games_per_h',
  'expected_per_h', 'speed', 'causes', 'addresses', 'versions', 'joined_at', 'clock_ahead_s', 'memory_bytes',
];
const ROWS = 60;
const UNFOLDED_MAX = 12; // machines; of more, those without a problem are folded
const MANY = 20; // reasons, from which on there is a row for each cause
const ADD = '+'; // in the address, in place of a name: how to add a machine
const LOW = 0.9; // share of the expected speed that needs no explanation
const CAUSES = {
  silent: 'Down',
  heat: 'Heat',
  quota: 'Quota',
  disk: 'Disk',
  clock: 'Clock',
  twin: 'Two nodes on one machine',
  network: 'Network',
  memory: 'Memory',
  version: 'Old version',
  work: 'No work',
};

const causesOf = (node) => node.causes ?? (node.unfit ? [{ kind: node.alive ? 'work' : 'silent',
  text: capital(node.unfit), remedy: null }] : []);
const isPause = (cause) => /^\/admin\/nodes\/.+\/resume$/.test(cause.remedy?.path);
const isPaused = (node) => causesOf(node).some(isPause);
const causeName = (cause) => (isPause(cause) ? 'Paused' : CAUSES[cause.kind] ?? cause.kind);
/** Whether anything but its owner's wish holds it back. */
const hasReason = (node) => causesOf(node).length > 0 && !isPaused(node);
const isMeasured = (node) => node.alive === false || isKnown(node.games_per_h);
/** Its speed against the same hardware: measured games, else the speed at its jobs. */
const shareOf = (node) => (node.alive === false ? 0 : !node.expected_per_h ? (node.speed ?? null)
  : isMeasured(node) ? node.games_per_h / node.expected_per_h : null);
const lostOf = (node) => (isMeasured(node) ? Math.max(0, (node.expected_per_h ?? 0) - (node.games_per_h ?? 0)) : 0);
const roleName = (node) => node.usage?.role ?? (node.voter ? 'voter' : '');
const roleRank = (node) => (roleName(node) === 'leader' ? 0 : node.voter ? 1 : 2);
const describeJobs = (node) => Object.entries(node.usage?.jobs ?? {}).map(([kind, jobs]) => `${jobs} ${kind}`).join(', ');
const sum = (rows, value) => rows.reduce((total, row) => total + value(row), 0);

/** Games per hour that are lost, by the first cause of each machine. */
function lossesOf(nodes) {
  const found = new Map();
  for (const node of nodes) {
    const [cause] = causesOf(node);
    if (cause) found.set(cause.kind, (found.get(cause.kind) ?? 0) + lostOf(node));
  }
  return [...found].sort(([, a], [, b]) => b - a);
}

function Losses({ losses, expected }) {
  const most = sum(losses, ([, lost]) => lost);
  if (most === 0) return null;
  const shade = (index) => ({ opacity: Math.max(0.25, 1 - index * 0.13) });
  const name = (kind) => CAUSES[kind] ?? kind;
  const label = losses.map(([kind, lost]) => `${name(kind)} ${num(lost)} per hour`).join(', ');
  const width = (lost) => `${Math.max(lost, expected * 0.001)}`;
  return html`
    <div class="loss" role="img" aria-label="Missing games per hour by cause: ${label}">
      ${losses.map(([kind, lost], index) => html`<i key=${kind} style=${{ flex: width(lost), ...shade(index) }}></i>`)}
    </div>
    <p class="causes">
      ${losses.map(
        ([kind, lost], index) => html`<span key=${kind}>
          <i style=${shade(index)}></i><b>${name(kind)}</b> ${num(lost)} games/h</span>`,
      )}
    </p>`;
}

/** One bar for each machine, by kind of hardware, the slowest first. */
function Fleet({ nodes, isOld }) {
  const many = Map.groupBy(nodes, (node) => node.hardware || 'Hardware unknown');
  const groups = Map.groupBy(nodes, (node) => {
    const name = node.hardware || 'Hardware unknown';
    return many.get(name).length > 2 || many.size < 5 ? name : 'Others';
  });
  const size = nodes.length > 100 ? 'small' : nodes.length > 9 ? '' : 'large';
  const press = (event) => {
    const name = event.target.closest('[data-node]')?.dataset.node;
    if (name) show(nodes.find((it) => it.node_id === name));
  };
  return html`<section class="panel pad fleet ${size} ${isOld ? 'old-data' : ''}" onClick=${press}>
    ${[...groups].sort(([, a], [, b]) => b.length - a.length).map(
      ([name, group]) => html`<div key=${name}>
        <span class="t s"><b>${name}</b> × ${num(group.length)}</span>
        <div class="cells" role="img"
          aria-label="${num(group.length)} times ${name}, ${num(group.filter(hasReason).length)} with a reason">
          ${[...group].sort((a, b) => (shareOf(a) ?? 1) - (shareOf(b) ?? 1)).map((node) => {
            const share = shareOf(node);
            const kind = `${hasReason(node) ? 'x' : ''} ${node.alive ? '' : 'gone'} ${share === null
              ? 'unknown' : ''}`;
            return html`<span key=${node.node_id} class="m ${kind}" data-node=${node.node_id}
              title="${node.node_id}: ${percent(share)}"><i
              style=${{ height: `${Math.min(100, (share ?? 0) * 96)}%` }}></i></span>`;
          })}
        </div>
      </div>`,
    )}
  </section>`;
}

const ORDERS = [
  ['drain', 'Drain',
    'The node will get no new jobs. Its running jobs will finish, and its files will be copied to other nodes. After that you can switch it off.'],
  ['pause', 'Pause',
    'Frees the GPUs and cores of this machine until you resume it. Its running jobs restart on other machines.'],
  ['resume', 'Resume', 'The node will get jobs again.'],
  ['remove', 'Remove',
    'Removes the node and its key from the cluster. Its running jobs restart on other machines. Games that were copied to other nodes are kept.'],
];

/** Whether an order would change anything. */
const isOffered = (order, node) => ({ drain: !node.draining, pause: node.alive && !isPaused(node),
  resume: node.draining || isPaused(node), remove: true })[order];

/** All about one machine, and what can be done with it. */
function show(node) {
  const facts = [
    ['Role', roleName(node)],
    ['Jobs', node.usage && (describeJobs(node) || 'none')],
    ['Hardware', node.hardware],
    ['Memory', node.memory_bytes && `${num(node.memory_bytes / 2 ** 30)} GiB`],
    ['Games per hour', isKnown(node.games_per_h)
      && `${num(node.games_per_h)}${node.expected_per_h ? ` of ${num(node.expected_per_h)} expected` : ''}`],
    ['Last contact', node.self ? 'this node' : isKnown(node.heard_ago_s) ? `${span(node.heard_ago_s)} ago`
      : 'unknown'],
    ['Health', node.health],
    ['Version', node.versions?.ringrift],
    ['Addresses', node.addresses?.join(', ')],
    ['Clock', isKnown(node.clock_ahead_s) && Math.abs(node.clock_ahead_s) >= 1
      ? `${span(Math.abs(node.clock_ahead_s))} ${node.clock_ahead_s > 0 ? 'ahead' : 'behind'}` : null],
    ['Joined', node.joined_at ? html`<${Ago} at=${node.joined_at} />` : null],
  ].filter(([, value]) => value);
  const name = node.node_id;
  confirm({
    title: name,
    content: html`<dl class="facts">${facts.map(([key, value]) => html`<dt>${key}</dt><dd>${value}</dd>`)}</dl>
      ${causesOf(node).map((cause) => html`<p class="s">${capital(cause.text)}</p>`)}
      <div class="acts">${ORDERS.filter(([order]) => isOffered(order, node)).map(
        ([order, verb, text]) => html`<${Act}
          request=${{ title: `${verb} ${name}`, verb, text, path: `admin/nodes/${name}/${order}`,
          after: `${name}: done.` }} />`,
      )}<a class="b q" href="#jobs/on/${name}"
        onClick=${(event) => event.target.closest('dialog').close()}>Show its jobs</a></div>
      ${!record && html`<${MachineUsage} key=${name} name=${name} />`}`,
  });
}

function Speed({ actual, expected, share }) {
  return html`<td class="speed r ${share !== null && share < LOW ? 'low' : ''}">
    ${share === null
      ? isKnown(actual) ? html`<b>${num(actual)}</b> <span class="t f">games/h</span>` : html`<span class="f">not measured yet</span>`
      : html`<span class="nw"><b>${percent(share)}</b> <span
          class="t f">${expected ? `${num(actual)} of ${num(expected)} games/h` : 'of the fastest machine'}</span></span>
          <${Bar} share=${share * LOW} mark=${LOW} />`}
  </td>`;
}

const Cause = ({ cause, isCostly }) => html`<p class="cause">
  <span class="tag"><${Sign} level=${isCostly ? 'warn' : 'step'} />${causeName(cause)}</span>
  <span class="s">${capital(cause.text)}</span>
</p>`;

/** What to say about a machine without a problem. */
function remarkOn(node, share) {
  if (node.cores === 0) return node.voter ? 'only votes, and runs no jobs' : 'runs no jobs';
  if (node.expected_per_h === 0 && !node.draining) return 'busy with jobs other than selfplay';
  if (share === null) return 'no comparison yet';
  return share < LOW ? 'slower than comparable machines; no cause was found' : 'as expected';
}

function Row({ node, minutes }) {
  const causes = causesOf(node);
  const [first] = causes;
  const share = shareOf(node);
  return html`<tr>
    <td><button class="name" onClick=${() => show(node)}
      aria-haspopup="dialog">${node.node_id}</button> <span class="t s">${[roleName(node),
        node.alive === false && 'down', node.draining && 'draining', isPaused(node) && 'paused'].filter(Boolean).join(', ')}</span>
      <p class="t f">${[node.versions?.ringrift, node.addresses?.[0]].filter(Boolean).join(' · ')}</p>
      <p class="t f">${node.hardware || `${num(node.cores)} cores`}</p></td>
    ${node.cores === 0 ? html`<td class="speed r f">–</td>`
      : html`<${Speed} actual=${node.games_per_h} expected=${node.expected_per_h} share=${share} />`}
    <${UsageCell} usage=${node.usage} minutes=${minutes} />
    <td class="wy">${causes.length
      ? causes.map((cause) => html`<${Cause} cause=${cause} isCostly=${share === null || share < LOW} />`)
      : html`<span class="s">${remarkOn(node, share)}</span>`}</td>
    <td class="r act"><${Remedy} remedy=${first?.remedy} about=${first && capital(first.text)} /></td>
  </tr>`;
}

/** All machines with one cause. */
function CauseRow({ kind, nodes, onPick }) {
  const actual = sum(nodes, (it) => it.games_per_h ?? 0);
  const expected = sum(nodes, (it) => it.expected_per_h ?? 0);
  const names = nodes.slice(0, 2).map((it) => it.node_id).join(', ');
  return html`<tr>
    <td><b>${count(nodes.length, 'machine')}</b><br /><span
      class="t f">${names}${nodes.length > 2 ? ' …' : ''}</span></td>
    <${Speed} actual=${actual} expected=${expected} share=${expected ? actual / expected : null} />
    <td class="wy" colspan="2"><${Cause} cause=${causesOf(nodes[0])[0]} isCostly /></td>
    <td class="r act"><button class="b" onClick=${() => onPick(CAUSES[kind] ?? kind)}>Show machines</button></td>
  </tr>`;
}

/** How to add a machine; `isAsked`: a link has led here. */
function AddOne({ status, isAsked }) {
  const section = useRef(null);
  useEffect(() => {
    if (isAsked) requestAnimationFrame(() => section.current?.scrollIntoView());
  }, [isAsked]);
  const [host, port] = (status?.self.addresses[0] ?? ':8770').split(/:(?=\d+$)/);
  const isReached = host && !/^(127\.|localhost|\[::1\])/.test(host);
  const address = `${isReached && host !== '0.0.0.0' ? host : 'THIS-MACHINE'}:${port}`;
  const command = `ringrift-p2p --host 0.0.0.0 --peers ${address} --data-dir data`;
  return html`<section ref=${section} class="panel pad stack lower"><h2>Add another machine</h2>
    ${!isReached
      && html`<p>This node accepts local connections only. Restart it with <code>--host 0.0.0.0</code>, an admin token and a cluster token.</p>`}
    <p class="s">Run this command on the other machine, with the same two tokens set. The nodes then share the work automatically.</p>
    <pre class="mono command">${command}</pre>
    <div><button class="b" onClick=${(event) => copy(event.target.closest('section').querySelector('pre'))}>Copy</button></div></section>`;
}

/** Selects the text of an element and copies it; pages over plain http have no navigator.clipboard. */
function copy(element) {
  getSelection().selectAllChildren(element);
  if (navigator.clipboard) navigator.clipboard.writeText(element.textContent);
  else document.execCommand('copy');
}

function sentence(nodes, expected, actual) {
  const downCount = nodes.filter((node) => !node.alive).length;
  if (downCount > 0 && !expected) return `${num(downCount)} of ${num(nodes.length)} machines ${plural(downCount, 'is', 'are')} down.`;
  const who = `${capital(count(nodes.length, 'machine'))} ${nodes.length === 1 ? 'is' : 'are'}`;
  if (expected) return `${who} running at ${percent(actual / expected)} of ${nodes.length === 1 ? 'its' : 'their'} expected speed.`;
  const played = sum(nodes, (it) => it.games_per_h ?? 0);
  return played ? `${who} playing ${num(played)} games per hour.` : `${who} in the cluster.`;
}

/** Who accounts for the games that are `missing`, or what the first sentence leaves out. */
function secondSentence(nodes, slow, missing) {
  const who = (rows, one, many) => `${capital(count(rows.length, 'machine'))} ${rows.length === 1 ? one : many}`;
  if (slow.length > 0 && missing > 0) return `${who(slow, 'accounts', 'account')} for the missing ${num(missing)} games per hour.`;
  const unmeasured = nodes.filter((it) => it.cores > 0 && !isMeasured(it));
  if (unmeasured.length > 0) return `${who(unmeasured, 'has', 'have')} not been measured yet.`;
  if (nodes.every((it) => !it.games_per_h)) return 'No selfplay games are being played right now.';
  return nodes.length > 1 && !nodes.some(hasReason) ? 'No machine reports a problem.' : '';
}

export function Machines({ place, status }) {
  const answer = useAnswer(`nodes?limit=${MOST}&fields=${FIELDS}`, 10);
  const [text, setText] = useState(place[1] === ADD ? '' : (place[1] ?? ''));
  const [isOpen, open] = useState(false);
  const usage = useAnswer('usage', 10);
  const costs = useAnswer('costs', 15).data;
  const starting = listStartingMachines(costs);
  const nodes = useMemo(() => {
    const rows = new Map(Object.entries(usage.data?.nodes ?? {}));
    return (answer.data?.nodes ?? []).map((node) => ({ ...node, usage: rows.get(node.node_id) }));
  }, [answer.data, usage.data]);
  const minutes = usage.data?.recent_minutes;
  const usageNote = usage.error && !record ? `Could not load the use of the machines. ${usage.error.message}` : usage.data?.note;
  const leader = nodes.find((node) => roleName(node) === 'leader');
  const { isOld } = freshness();
  const fleet = useMemo(() => html`<${Fleet} nodes=${nodes} isOld=${isOld} />`, [nodes, isOld]); // up to 1,000 bars
  const wanted = text.trim().toLowerCase();
  const isFound = (it) => !wanted || [it.node_id, it.hardware, roleName(it), it.versions?.ringrift, it.addresses,
    ...causesOf(it).flatMap((cause) => [causeName(cause),
    cause.text])].join(' ').toLowerCase().includes(wanted);
  const withReason = nodes.filter(hasReason).sort((a, b) => lostOf(b) - lostOf(a));
  const [reasons, calm] = useCalm(withReason.filter(isFound), (it) => it.node_id);
  if (!answer.data) return html`<h1 class="vh">Machines</h1><${Missing} what="the machines" answer=${answer} />`;
  const compared = nodes.filter((it) => it.expected_per_h && isMeasured(it));
  const expected = sum(compared, (it) => it.expected_per_h);
  const actual = sum(compared, (it) => it.games_per_h ?? 0);
  const slow = withReason.filter((it) => (shareOf(it) ?? 1) < LOW);
  const fine = nodes.filter((it) => !hasReason(it) && isFound(it)).sort((a, b) => roleRank(a) - roleRank(b));
  const groups = Map.groupBy(reasons, (it) => causesOf(it)[0].kind);
  const isGrouped = reasons.length > MANY && !wanted;
  const total = answer.data.total ?? nodes.length;
  const sentences = [sentence(nodes, expected, actual), secondSentence(nodes, slow, expected - actual)];
  if (starting.length > 0) sentences.unshift(`${capital(count(starting.length, 'rented machine is', 'rented machines are'))} starting.`);
  return html`
    <${Lead} text=${sentences[0]} second=${sentences.slice(1).join(' ')} />
    <${RecentCrashes} />
    <${StartingMachines} machines=${starting} />
    <${Losses} losses=${lossesOf(slow)} expected=${expected} />
    ${nodes.length > 1 && html`<${Head} title=${`All ${num(total)}`}
      note="height: speed compared with the same hardware · outlined: explained below" />
      ${fleet}`}
    ${total > nodes.length && html`<p class="t f">Showing the first ${num(nodes.length)}.</p>`}
    <div class="head"><h2>Machines</h2>${leader && nodes.length > UNFOLDED_MAX && html`<span
      class="t s">leader: ${leader.node_id}</span>`}${reasons.length > 0 && html`<span class="t f">those with a problem first</span>`}
      <input type="search" aria-label="Find a machine" placeholder="Find a machine" value=${text}
        onInput=${(event) => setText(event.target.value)} /></div>
    <section class="panel rows machines" ...${calm}><table>
      <thead><tr><th>Machine</th><th class="r">Speed</th><th>Use${minutes && `, last ${minutes} minutes`}</th><th>Why</th><th><span
        class="vh">What to do</span></th></tr></thead>
      <tbody>
        ${isGrouped
          ? [...groups].map(([kind, group]) => html`<${CauseRow} key=${kind} kind=${kind} nodes=${group}
          onPick=${setText} />`)
          : reasons.slice(0, ROWS).map((node) => html`<${Row} key=${node.node_id} node=${node} minutes=${minutes} />`)}
        ${(isOpen || wanted || nodes.length <= UNFOLDED_MAX) && fine.slice(0, ROWS).map((node) => html`<${Row} key=${node.node_id}
          node=${node} minutes=${minutes} />`)}
        ${nodes.length > UNFOLDED_MAX && html`<tr class="group"><td colspan="5"><button class="b q" aria-expanded=${isOpen}
          onClick=${() => open(!isOpen)}>${isOpen ? '▾' : '▸'} ${num(fine.length)} without a problem</button></td></tr>`}
      </tbody>
    </table></section>
    ${(isOpen || wanted) && fine.length > ROWS && html`<p class="t f">Showing ${ROWS} of ${num(fine.length)}. Search to find the others.</p>`}
    ${usageNote && html`<p class="t f">${usageNote}</p>`}
    <${Money} costs=${costs} efficiency=${status.data?.gpu_efficiency} />
    <${ClusterUsage} series=${usage.data?.mean} />
    ${status.data && html`<${Duties} status=${status.data} />`}
    ${!record && html`<${AddOne} status=${status.data} isAsked=${place[1] === ADD} />`}`;
}
