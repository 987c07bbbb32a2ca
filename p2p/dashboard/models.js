// Why is this the champion? The match that decided, positions of it, the gate, where the net comes from.
import { useState } from './vendor/hooks.mjs';
import { Board, SeatSign } from './board.js';
import { GateBar } from './charts.js';
import { Act } from './dialog.js';
import { LearningCurves } from './run_curves.js';
import { GauntletGames, JobOf } from './links.js';
import { DownloadButton, LabelButton, UploadButton } from './net_actions.js';
import { now, useAnswer } from './node.js';
import { Ago, Head, Lead, Missing, html } from './parts.js';
import { stateAt, turnAt } from './record.js';
import { record } from './recorded.js';
import { SearchBox, matchesQuery } from './search.js';
import { againstBundled, capital, clock, digits, elo, isBundled, isKnown, modelName, netName, netRating, netVersion, num,
  percent, plural, span } from './words.js';

const SHOWN = 12;
const AWAITED_SHOWN = 3; // machines without the champion that are named
const PARENTS = 3;
const DIGEST = /^[0-9a-f]{8,64}$/;
const OPPONENTS = { heuristic: 'the heuristic', random: 'the random player', champion: 'the champion' };
const STANDINGS = { champion: 'champion', previous: 'previous champion', blocked: 'rolled back',
  current: 'used for selfplay', candidate: 'candidate' };

const quotedName = (net) => (net.name ? `“${net.name}”` : netName(net));

/** The request that makes a former champion champion again. */
function rollbackOf(net, champion) {
  const [, board, players] = net.game.match(/^(.+)_(\d)p$/);
  const name = `${net.game} ${quotedName(net)}`;
  return {
    title: `Roll back to ${name}`,
    verb: 'Roll back',
    typed: net.game,
    text: `${capital(netName(net))} (Elo ${netRating(net)}) becomes champion again on all machines. ${
      capital(netName(champion))} (Elo ${netRating(champion)}) will not be installed again. All games and nets are kept.`,
    path: 'admin/rollback',
    body: { board_type: board, num_players: Number(players), to_sha256: net.sha256,
      reason: 'rolled back on the dashboard' },
    after: `${name} is champion again.`,
  };
}

/** A position in which the new net chose well and the old one did not. */
function Decided({ position }) {
  const game = useAnswer(`games/${position.id}`, 3600);
  if (!game.data) return null;
  const { cells } = stateAt(game.data, position.ply);
  const arrows = [
    { text: position.old.text, kind: 'old' },
    { text: position.new.text, kind: 'new' },
  ];
  return html`<figure class="panel pad small">
    <${Board} board=${game.data.board} cells=${cells} arrows=${arrows} label="Turn ${turnAt(game.data, position.ply)}: ${position.says}" />
    <figcaption><${SeatSign} seat=${position.seat} /><span>${position.says} <a class="t f"
      href="#games/${position.id}/${position.ply}">watch</a></span></figcaption>
  </figure>`;
}

function Positions({ net, old }) {
  const answer = useAnswer(old ? `models/${net.sha256}/against/${old.sha256}` : null, 3600);
  const positions = answer.data?.positions ?? [];
  if (positions.length === 0) return null;
  return html`<${Head} title="Positions that decided the match"
    note="solid: ${netName(net)} · dotted: ${netName(old)}, which lost from the same seat and opening" />
    <div class="three">${positions.map((it) => html`<${Decided} key=${it.id + it.ply} position=${it} />`)}</div>`;
}

const allMatchups = (report) => [...(report?.rows ?? []), ...(report?.ablations ?? [])];

function Gate({ gate, nets }) {
  if (!gate.data) return html`<section class="panel pad"><h2>Gauntlet</h2><p
    class="s">${gate.error ? gate.error.message : 'Loading…'}</p></section>`;
  const nameOf = (row) => (row.sha256 && nets.has(row.sha256) ? `${row.opponent} ${netName(nets.get(row.sha256))}`
    : (row.label ?? row.opponent));
  return html`<section class="panel pad">
    <div class="head"><h2>Gauntlet</h2><span
      class="t f">win rate with 95% interval; the line is the minimum to pass</span></div>
    <table class="gate"><tbody>
      ${allMatchups(gate.data).map((row) => html`<tr key=${row.opponent + row.sha256}>
        <td class=${row.label ? '' : 'nw'}>${nameOf(row)}<br /><span class="t f">${num(row.games)} games</span></td>
        <td class="wide"><${GateBar} row=${row} /></td>
        <td class="r"><b>${percent(row.share)}</b></td></tr>`)}
    </tbody></table>
    ${gate.data.reason && html`<p class="s">${capital(gate.data.reason)}</p>`}
    <${GauntletGames} net=${gate.data.sha256} />
  </section>`;
}

function Lineage({ net }) {
  const answer = useAnswer(isBundled(net) ? null : `models/${net.sha256}/lineage`, 300);
  const [isWhole, showWhole] = useState(false);
  if (isBundled(net)) return null;
  if (!answer.data) return answer.error?.status === 404 ? null : html`<${Missing} what="the lineage of this net"
    answer=${answer} />`;
  const nets = isWhole ? answer.data.nets : answer.data.nets.slice(0, PARENTS);
  const older = answer.data.nets.length - nets.length;
  return html`<section class="panel pad">
    <h2>Lineage</h2>
    <ol class="lineage">
      ${nets.map((it) => html`<li key=${it.sha256}>
        <a href="#models/${it.sha256}"><b>${netName(it)}</b></a> <span class="mono f">${digits(it.sha256)}</span><br />
        <span class="s">${[
          isKnown(it.steps) && `${num(it.steps)} steps`,
          isKnown(it.games) && `${num(it.games)} games`,
          isKnown(it.rows) && `${num(it.rows)} positions`,
        ].filter(Boolean).join(', ') || 'not trained here'}</span><br />
        <span class="t f"><${Ago} at=${it.at}
          />${it.rules ? ` · rules ${digits(it.rules).slice(0, 9)}` : ''}</span></li>`)}
    </ol>
    ${older > 0 && html`<button class="b q" onClick=${() => showWhole(true)}>Show ${num(older)} earlier ${plural(older, 'net')}</button>`}
  </section>`;
}

const reignedS = (net) => (net.reigns ?? []).reduce((sum, it) => sum + (it.until ?? now()) - it.from, 0);

function standing(net) {
  if (net.role) return STANDINGS[net.role] ?? net.role;
  if (net.status === 'unjudged') return 'not tested';
  return net.reigns?.length ? 'was champion' : net.status === 'not passed' ? 'did not pass' : net.status;
}

const machines = (number) => (isKnown(number) ? `${num(number)} ${plural(number, 'machine')}` : '–');

/** Nets of the same parent have the same version. */
const distinctName = (net, nets) => (!net.name && isKnown(net.version) && nets.some((other) => other !== net
  && !other.name && other.version === net.version) ? `${netName(net)} (${net.sha256.slice(0, 6)})` : modelName(net));

function Versions({ nets, champion, shown, distribution, pace, plan, upload, isPartial }) {
  const [limit, setLimit] = useState(SHOWN);
  const [query, setQuery] = useState('');
  // The list of all games may lack this game's older nets. They are requested when someone looks for them.
  const needsOlder = isPartial && nets.length > 0 && (query !== '' || limit > SHOWN);
  const older = useAnswer(needsOlder ? `models?${new URLSearchParams({ game: nets[0].game, search: query })}` : null, 60);
  const listedMatches = nets.filter((net) =>
    matchesQuery(query, net.name, net.note, netVersion(net), standing(net), net.sha256));
  const byDigest = new Map([...(older.data?.models ?? []), ...listedMatches].map((net) => [net.sha256, net]));
  const matches = [...byDigest.values()].sort((a, b) => b.at - a.at);
  const rows = matches.filter((net, index) => index < limit || net.name || net.role === 'champion');
  const hasMore = rows.length < matches.length || (isPartial && !needsOlder);
  if (nets.length === 0) return html`<div class="acts lower">${upload}</div>`;
  return html`<${Head} title="Nets">${upload}
      <${SearchBox} label="Find a net" placeholder="Name, version, digest" query=${query} onChange=${setQuery} /><//>
    ${pace && html`<p class="s pace">${pace}</p>`}
    ${plan?.length > 0 && html`<details class="s plan"><summary>Plan</summary>
      <ul>${plan.map((line) => html`<li>${line}</li>`)}</ul></details>`}
    <section class="panel rows nets"><table>
      <thead><tr><th>Net</th><th class="hid">Digest</th><th class="r">Wins vs bundled net</th><th
        class="r">Elo</th><th class="r hid">Champion for</th><th
        class="r hid">Installed on</th><th><span class="vh">What to do</span></th></tr></thead>
      <tbody>
        ${rows.map((net) => html`<tr key=${net.sha256}
          class=${net.sha256 === shown.sha256 ? 'shown' : ''}>
          <td class="net-name"><a href="#models/${net.sha256}"><b>${distinctName(net, nets)}</b></a> <span class="s">${standing(net)}</span></td>
          <td class="mono s hid">${digits(net.sha256)}</td>
          <td class="r" data-label="Wins vs bundled net">${net.vs_bundled?.games ? percent(net.vs_bundled.share) : '–'}</td>
          <td class="r" data-label="Elo">${isKnown(net.elo) ? netRating(net) : html`<span
            class="f">not rated</span>`}</td>
          <td class="r s hid">${net.reigns?.length ? span(reignedS(net)) : '–'}</td>
          <td class="r hid">${machines(distribution[net.sha256]?.nodes.length)}</td>
          <td class="r act">${champion && net.reigns?.length > 0 && net.role !== 'champion' && net.role !== 'blocked'
            && html`<${Act} kind="q" label="Roll back to ${netName(net)}" request=${rollbackOf(net, champion)}
            />`}</td></tr>`)}
        ${rows.length === 0 && html`<tr><td colspan="7" class="f">No matching nets.</td></tr>`}
      </tbody>
    </table></section>
    ${hasMore && html`<button class="b q" onClick=${() => setLimit(limit * 4)}>Show older nets</button>`}`;
}

/** On which machines a champion is not installed yet, and why; empty if there are none. */
function awaited(installed) {
  const machines = Object.entries(installed?.awaited ?? {});
  const texts = machines.slice(0, AWAITED_SHOWN).map(([node, it]) =>
    `${node} (${it.problem || `${percent(it.share)} downloaded`})`);
  const more = machines.length - texts.length;
  return texts.length ? ` Not yet installed on ${texts.join(', ')}${more ? ` and ${num(more)} more` : ''}.` : '';
}

/** The match that decided: the one that a net did not pass, else the one against its strongest opponent. */
const decisiveOf = (rows) => rows.find((it) => it.outcome === 'failed')
  ?? ['champion', 'no_net', 'no_solver', 'heuristic'].map((who) => rows.find((it) => it.opponent === who)).find(Boolean) ?? rows.at(-1);

/** The sentence about a net: the match that decided, or why there is none. */
function sentence(net, gate, decisive, old) {
  const name = `${net.game} ${quotedName(net)}`;
  if (decisive) {
    const against = old ? quotedName(old) : (OPPONENTS[decisive.opponent] ?? decisive.label ?? decisive.opponent);
    const verb = decisive.outcome === 'passed' || decisive.share > decisive.threshold ? 'beat' : 'did not beat';
    return `${name} ${verb} ${against}: ${percent(decisive.share)} of ${num(decisive.games)} games.`;
  }
  if (net.role === 'champion') return `${name} is champion.`;
  return `${name}: ${standing(net)}.`;
}

/** What follows the headline: why the champion has no result yet, the net's ratings, and the match that decided. */
function Strength({ net, champion, verdict }) {
  const sentences = [];
  if (champion?.sha256 === net.sha256 && champion.unrated_text) sentences.push(`It ${champion.unrated_text}.`);
  if (isKnown(net.elo)) sentences.push(`Its Elo is ${netRating(net)}.`);
  if (isKnown(net.old_scale_elo)) sentences.push(`It had ${elo(net.old_scale_elo)} Elo on the old scale, which is not comparable.`);
  if (net.vs_bundled?.games) sentences.push(verdict);
  return sentences.length > 0 && html`<p>${sentences.join(' ')}</p>`;
}

export function Models({ place, status, session, say }) {
  const answer = useAnswer('models', 20);
  const [uploaded, setUploaded] = useState(null); // shown until the list has it
  const listed = answer.data?.models ?? [];
  const isPartial = !record && answer.data?.total > listed.length;
  const isUnlisted = answer.data && DIGEST.test(place[1]) && !listed.some((model) => model.sha256.startsWith(place[1]));
  const lookup = useAnswer(isUnlisted ? `models/${place[1]}` : null, 20);
  const extra = lookup.data ?? uploaded;
  const all = !extra || listed.some((model) => model.sha256 === extra.sha256) ? listed : [extra, ...listed];
  const games = status.data?.games ?? [];
  const asked = place[1] ?? games.find((it) => it.champion)?.game ?? games[0]?.game;
  const named = all.find((it) => it.sha256.startsWith(asked));
  const game = named?.game ?? asked;
  const nets = all.filter((it) => it.game === game);
  const { pace, plan } = games.find((it) => it.game === game) ?? {};
  const champion = nets.find((it) => it.role === 'champion');
  const net = named ?? champion;
  const gate = useAnswer(net && !isBundled(net) ? `models/${net.sha256}/gate` : null, 300);
  if (!answer.data) return html`<h1 class="vh">Models</h1><${Missing} what="the nets" answer=${answer} />`;
  if (isUnlisted && !named) return html`<h1 class="vh">Models</h1><${Missing} what="this net" answer=${lookup} />`;
  const gameKeys = [...new Set([...games, ...all].map((row) => row.game))];
  const showsCurves = place[2] === 'curves';
  const tab = (href, text, isCurrent) => html`<a key=${text} href="#models/${href}"
    aria-current=${isCurrent ? 'true' : undefined}>${text}</a>`;
  const tabs = html`${gameKeys.length > 1 && html`<nav class="tabs" aria-label="Boards">${gameKeys.map((key) =>
    tab(showsCurves ? `${key}/curves` : key, key, key === game))}</nav>`}
    <nav class="tabs" aria-label="Pages of Models">${tab(game, 'Nets', !showsCurves)}${tab(`${game}/curves`,
      'Learning curves', showsCurves)}</nav>`;
  if (showsCurves) return html`${tabs}<${LearningCurves} key=${game} game=${game} />`;
  const isViewer = session?.may.includes('play') === false;
  const upload = !isViewer && html`<${UploadButton} onUploaded=${(model) => {
    setUploaded(model);
    location.hash = `models/${model.sha256}`;
    setTimeout(() => scrollTo(0, 0)); // after the dialog has returned the focus to its button
  }} />`;
  if (!net) {
    const thresholds = Object.entries(status.data?.promotion_status.games[game]?.thresholds ?? {}).filter(([who]) =>
      who !== 'previous');
    return html`${tabs}<${Lead} text="No champion yet for ${game}."
      second="A net becomes champion when it passes the gauntlet. The first one must also beat the heuristic with the solver off, and the search without a net." />
      ${thresholds.length > 0 && html`<${Head} title="Gauntlet" /><section
        class="panel rows"><table><tbody>${thresholds.map(([who, share]) => html`<tr><td><b>${who}</b></td><td
        class="s">must win more than ${percent(share)} of its games</td></tr>`)}</tbody></table></section>`}
      <${Versions} nets=${nets} shown=${{}} distribution=${{}} pace=${pace} plan=${plan} upload=${upload}
        isPartial=${isPartial} />`;
  }
  const byDigest = new Map(nets.map((it) => [it.sha256, it]));
  const rows = allMatchups(gate.data);
  const decisive = decisiveOf(rows);
  const old = decisive?.sha256 ? byDigest.get(decisive.sha256) : null;
  const distribution = status.data?.model_distribution ?? {};
  const installed = distribution[net.sha256];
  const since = net.reigns?.at(-1)?.from;
  const second = [
    since && net.role === 'champion' && `It became champion ${now() - since < 86400 ? `at ${clock(since)}`
      : `on ${clock(since)}`}`,
    installed && `${since ? 'is'
      : 'It is'} installed on ${num(installed.nodes.length)} of ${num(installed.nodes.length + installed.missing.length)} machines`,
  ].filter(Boolean).join(' and ');
  const verdict = sentence(net, gate.data, decisive, old);
  const result = net.vs_bundled;
  const strength = result?.games ? `wins ${percent(result.share)} ${againstBundled(result)}` : 'is the bundled net';
  const headline = result ? `${game} ${quotedName(net)} ${strength}.` : verdict;
  return html`${tabs}
    <${Lead} text=${headline} second=${second && `${second}.${awaited(installed)}`} />
    <${Strength} net=${net} champion=${games.find((row) => row.game === game)?.champion} verdict=${verdict} />
    ${net.note && html`<p class="net-note">${net.note}</p>`}
    ${old && html`<${Positions} net=${net} old=${old} />`}
    <div class="two lower"><div class="stack">${!isBundled(net) && html`<${Gate} gate=${gate} nets=${byDigest} />`}
    <div class="acts">
      ${champion && old?.reigns?.length > 0 && net.role === 'champion' && old.role !== 'blocked' && html`<${Act}
        request=${rollbackOf(old, champion)}>Roll back to ${netName(old)}<//>`}
      ${net.role === 'champion' ? html`<a class="b" href="#games/new/against/${game}/champion">Play against ${netName(net)}</a>`
        : html`<a class="b" href="#games/new">Play a game</a>`}
      ${!isViewer && html`<${DownloadButton} key=${net.sha256} net=${net} say=${say} />`}
      ${!isViewer && net.status !== 'registered' && html`<${LabelButton} net=${net} />`}
      <${JobOf} net=${net.sha256} kind="training">Training job<//>
      <${JobOf} net=${net.sha256} kind="gauntlet">Gauntlet job<//>
      ${!record && html`<a class="b" href="#games/net/${net.sha256}">Games of this net</a>`}
    </div></div><${Lineage} key=${net.sha256} net=${net} /></div>
    <${Versions} nets=${nets} champion=${champion} shown=${net} distribution=${distribution} pace=${pace}
      plan=${plan} upload=${upload} isPartial=${isPartial} />`;
}
