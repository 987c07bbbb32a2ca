// What got stronger, what did it cost, and what comes next? `#overview/GAME` has the details of one game.
import { useEffect, useState } from './vendor/hooks.mjs';
import { RecentCrashes, RecentIncidents } from './activity.js';
import { Board } from './board.js';
import { EloChart, eloNeeded, knownOpponents, referencePlayer } from './charts.js';
import { Curves } from './curves.js';
import { Remedy } from './dialog.js';
import { GameGrid, Outcome, Trend } from './game_grid.js';
import { now, useAnswer } from './node.js';
import { Ago, Head, Lead, Missing, Sign, html } from './parts.js';
import { didSomething, playerOf, stateAt, turnAt, useGrowing } from './record.js';
import { record } from './recorded.js';
import { Command, PeriodChoice, Summary } from './summary.js';
import { againstBundled, isKnown, netName, netRating, num, percent, plural } from './words.js';

const STEPS = ['Games', 'Training', 'Gauntlet', 'Champion'];
const SHOWN = 3; // troubles; the others on request
const CARDS_MAX = 3; // more games than this are shown as a grid
const PLY_MS = 700; // of a game that is replayed
const LIVE_POLL_MS = 1500; // keeps the overview below two requests a second

/** The problems that the next step does not already state. A rollback is only in the headline of the advice. */
function listOtherProblems(advice, summary) {
  if (!advice) return [];
  const { id, text, second } = advice.headline;
  const rollback = { id, text, level: 'warn', why: second, remedy: { label: 'View models', view: 'models' } };
  const rows = id.startsWith('rollback') ? [rollback, ...advice.advice] : advice.advice;
  return rows.filter((row) => !summary?.recommendation.covered_advice.includes(row.id));
}

/** What is wrong, the worst first, each with its cost and one button. */
function Troubles({ problems, more = 0 }) {
  const [isOpen, open] = useState(false);
  const shown = isOpen ? problems : problems.slice(0, SHOWN);
  const hidden = problems.length - shown.length + more;
  if (problems.length === 0) return null;
  return html`<section class="panel todo" aria-label="Problems, and what to do">
    <ul>
      ${shown.map(
        (it) => html`<li key=${it.id}>
          <${Sign} level=${it.level} />
          <h2>${it.text}</h2>
          <p class="why">${it.why}</p>
          <span class="cost">${it.cost}</span>
          <span class="do"><${Remedy} remedy=${it.remedy} about=${it.why} /></span>
        </li>`,
      )}
    </ul>
    ${hidden > 0 && html`<button class="b q more" onClick=${() => open(true)}
      disabled=${isOpen}>Show ${num(hidden)} more</button>`}
  </section>`;
}

/** The champions of a board in order, each time it reigned; nets that did not pass. */
function historyOf(game, models) {
  const nets = models.filter((it) => it.game === game);
  const reigns = nets
    .flatMap((net) => (net.reigns ?? []).map((reign) => ({ ...net, ...reign })))
    .filter((it) => isKnown(it.elo))
    .sort((a, b) => a.from - b.from);
  const failed = nets.filter((it) => !it.reigns?.length && it.status === 'not passed');
  return { reigns, failed };
}

/** Which of the four steps to the next champion a board is in. */
function Steps({ step }) {
  const share = (index) => (index < step.number ? 1 : index === step.number ? (step.share ?? 0) : 0);
  return html`<ol class="pipe">
    ${STEPS.map(
      (name, index) => html`<li class=${index === step.number ? 'on' : ''}
        aria-current=${index === step.number ? 'step' : undefined}>
        <i><b style=${{ width: `${share(index) * 100}%` }}></b></i>${name}
      </li>`,
    )}
  </ol>`;
}

/** What a board is doing, as a link to the job that does it. */
const Doing = ({ game }) => (game.step?.job ? html`<a href="#jobs/${game.step.job}">${game.step.text}</a>`
  : (game.step?.text ?? game.training));

function strengthTitle(result) {
  if (!result) return 'No result yet';
  return result.games ? `Wins ${percent(result.share)}` : 'Bundled net';
}

function strengthDetails(champion) {
  const parts = [];
  if (champion.vs_bundled?.games) parts.push(againstBundled(champion.vs_bundled));
  if (champion.unrated_text) parts.push(`${netName(champion)} ${champion.unrated_text}`);
  if (isKnown(champion.elo)) parts.push(`Elo ${netRating(champion)}`);
  return parts.join(', ');
}

function GameCard({ game, result, history, sinceS, heightElo }) {
  const { champion } = game;
  const verdict = game.milestones.find((it) => it.what === 'verdict' && isKnown(it.in_s_low));
  const next = verdict && { from: verdict.in_s_low, until: verdict.in_s_high ?? verdict.in_s_low };
  return html`<article class="panel game">
    <div class="head"><h3><a href="#models/${game.game}">${game.game}</a></h3>${result && html`<${Trend} game=${result} />`}</div>
    ${champion
      ? html`<div class="big"><strong>${strengthTitle(champion.vs_bundled)}</strong>
            <a class="f" href="#models/${champion.sha256}">${netName(champion)}</a>
            <span class="t f"><${Ago} at=${champion.since} /></span>
            <a class="b" href="#games/new/against/${game.game}/champion"
              aria-label="Play against ${game.game} ${netName(champion)}">Play</a></div>
          <p class="s">${strengthDetails(champion)}</p>
          ${result && html`<${Outcome} game=${result} showsStart />`}
          <${EloChart} game=${game.game} reference=${referencePlayer(game)} opponents=${knownOpponents(game)}
            ...${history} next=${next} sinceS=${sinceS} heightElo=${heightElo}
            empty=${isKnown(champion.elo) ? 'No rating in this period'
              : 'Appears when a champion is rated'} />`
      : html`<div class="big"><strong class="f">No champion yet</strong></div>`}
    ${game.step && html`<${Steps} step=${game.step} />`}
    <p class="next">${game.paused && !record ? html`<a href="#settings">Resume it in Settings</a>` : html`<${Doing} game=${game} />`}</p>
  </article>`;
}

/** A game after so many plies, with a link to it. */
function SmallGame({ title, note, game, plies, place }) {
  const { cells } = stateAt(game, plies);
  const last = game.plies.slice(0, plies).findLast(didSomething);
  return html`<section class="panel pad small">
    <div class="head"><h2>${title}</h2><span class="t f">${note}</span></div>
    <${Board} board=${game.board} cells=${cells} last=${last?.text} label="${game.game}, turn ${turnAt(game, plies)}" />
    <div class="acts"><a class="b" href="#${place}">Watch this game</a><span
      class="t s">${last && `${playerOf(game, last)} ${last.says}`}</span></div>
  </section>`;
}

/** A game that is being played somewhere; `otherwise` while there is none. */
function LiveBoard({ otherwise = null }) {
  const row = useAnswer('games/live').data?.games[0];
  const game = useGrowing(row ? `games/live/${row.id}` : null, LIVE_POLL_MS);
  if (!game || !row) return otherwise; // the game of a row that is gone stays for a moment
  return html`<${SmallGame} title="Live game" note="${row.game} on ${row.node}" game=${game} plies=${game.plies.length}
    place="games/live/${row.id}" />`;
}

/** Replays the latest recorded game, and after it the one that is the latest then. */
function LatestGame() {
  const listed = useAnswer('games?limit=1', 10);
  const latest = listed.data?.games[0]?.id;
  const [{ id, plies }, setShown] = useState({ id: null, plies: 0 });
  const answer = useAnswer(id ? `games/${id}` : null, 3600);
  const game = answer.data;
  const isStill = matchMedia('(prefers-reduced-motion: reduce)').matches;
  useEffect(() => {
    const next = game ? game.plies.findIndex((it, index) => index >= plies && didSomething(it)) + 1 : 0;
    if (!latest || (id === latest && !game) || (isStill && game)) return undefined;
    const timer = setTimeout(() => setShown(next ? { id, plies: next } : { id: latest, plies: 0 }), id ? PLY_MS : 0);
    return () => clearTimeout(timer);
  }, [latest, id, game, plies]);
  if (game) return html`<${SmallGame} title="A recent game" note=${game.game} game=${game} place="games/${id}"
    plies=${isStill ? game.plies.length : plies} />`;
  return html`<section class="panel pad small"><h2>A recent game</h2>
    <p class="chart none f">${answer.error?.message ?? (latest || !(listed.data || listed.error) ? 'Loading a game…'
      : 'The first game appears here as soon as it has been played.')}</p>
  </section>`;
}

/** Whether the other nodes, if there are any, keep their quorum without this one. */
function isSafeToStop({ node_id: node, voters, missing_voters: missing = [], peers }) {
  const others = voters.filter((voter) => voter !== node && !missing.includes(voter));
  return !voters.includes(node) || (voters.length === 1 && peers.length === 0) || 2 * others.length > voters.length;
}

function findReasonToKeepRunning(status, summary) {
  if (!isSafeToStop(status)) return 'the cluster needs its vote';
  return ['starting', 'running', 'ending'].includes(summary?.cost.stage) ? 'machines are rented' : '';
}

/** What a newcomer sees while there is no champion. */
const FirstMinutes = ({ games, reasonToKeepRunning }) => html`<div class="two lower start">
  <section class="panel pad">
    <h2>What is happening now</h2>
    ${games.map((game) => html`<div class="first"><h3>${game.game}</h3>${game.step && html`<${Steps} step=${game.step}
      />`}<p class="next"><${Doing} game=${game} /></p></div>`)}
    <p>The machines play against themselves and learn from these games. Then a new net has to beat the heuristic, and the search without a net, in a gauntlet. The first net that wins becomes champion.</p>
    ${!record && html`<p class="s">${!reasonToKeepRunning ? 'You can close this page and stop the node at any time. It continues where it left off.'
      : `You can close this page, but keep this node running: ${reasonToKeepRunning}.`}</p>
      <div class="acts"><a class="b p" href="#games/learn">Learn the game while you wait</a><a class="b"
        href="#games/new">Play a game</a><a class="b"
        href="#machines/+">Add a machine</a></div>`}
  </section>
  <${LiveBoard} otherwise=${html`<${LatestGame} />`} />
</div>`;

/** A card with an Elo chart for each of a few games. The charts cover the period of the summary. */
function GameCards({ games, summary }) {
  const models = useAnswer(games.length === 1 ? `models?game=${games[0].game}` : 'models', 20);
  const results = summary?.games.length > 1 ? summary.games : []; // the top of the page has those of a single game
  const since = summary?.since ?? 0;
  const histories = games.map(({ game }) => historyOf(game, models.data?.models ?? []));
  const eloRanges = histories.map(({ reigns, failed }, index) => eloNeeded([
    ...reigns.filter((reign) => (reign.until ?? Infinity) > since),
    ...failed.filter((net) => net.at > since),
    ...(since ? [] : [referencePlayer(games[index]), ...knownOpponents(games[index])]),
  ]));
  const heightElo = Math.max(120, 1.08 * Math.max(...eloRanges));
  const hasRatedRejects = histories.some(({ failed }) => failed.some((net) => isKnown(net.elo)));
  return html`<${Head} title="Strength">
      <span class="t f legend"><span><b class="accent">◆</b> champion</span> ${hasRatedRejects
        && html`<span>○ did not pass</span>`} <span>▮ next result</span> <span>bands and bars: 95% interval</span></span>
    <//>
    ${models.error && !models.data && html`<${Missing} what="the nets" answer=${models} />`}
    <div class="three">
      ${games.map((game, index) => html`<${GameCard} key="${game.game} ${summary?.period}" game=${game} history=${histories[index]}
        result=${results.find((row) => row.game === game.game)} sinceS=${since ? now() - since : Infinity}
        heightElo=${heightElo} />`)}
    </div>`;
}

/** What a cell of the grid leads to. */
function GameDetails({ game, summary, status, children }) {
  useEffect(() => {
    scrollTo(0, 0);
    document.querySelector('main').focus({ preventScroll: true });
  }, []);
  return html`<p><a class="s" href="#overview">← All games</a></p>
    <div class="summary-lead"><${Lead} text=${game.game} second=${game.pace} />${children}</div>
    <${GameCards} games=${[game]} summary=${summary} />
    <${Curves} games=${[game.game]} status=${status} />`;
}

/** Leads to the problems, which the grid pushes off the first screen. */
const ProblemsLink = ({ count }) => count > 0 && html`<button
  onClick=${() => document.querySelector('.todo').scrollIntoView()}>${num(count)} ${plural(count, 'problem')} listed below</button>`;

export function Overview({ place, status, advice }) {
  const [period, setPeriod] = useState('budget');
  const defaultAnswer = useAnswer('summary');
  const chosenAnswer = useAnswer(period === 'budget' ? null : `summary?period=${period}`);
  const answer = period === 'budget' ? defaultAnswer : chosenAnswer;
  // The default stays while another period is loading, so that the list of periods keeps the focus.
  const summary = answer.data ?? (answer.error ? undefined : defaultAnswer.data);
  const periodChoice = summary && html`<${PeriodChoice} defaultSummary=${defaultAnswer.data ?? summary} period=${period}
    onChange=${setPeriod} />`;
  const { data } = status;
  const chosenGame = data?.games.find(({ game }) => game === place[1]);
  if (chosenGame) return html`<${GameDetails} game=${chosenGame} summary=${summary} status=${data}>${periodChoice}<//>`;
  if (!summary && !answer.error) return html`<${Missing} what="the summary" answer=${answer} />`;

  const problems = listOtherProblems(advice.data, summary);
  const hasGrid = summary?.games.length > CARDS_MAX;
  const top = summary
    ? html`<${Summary} summary=${summary} note=${hasGrid && html`<${ProblemsLink} count=${problems.length} />`}>${periodChoice}<//>`
    : html`<h1 class="vh">Overview</h1><${Missing} what="the summary" answer=${answer} />`;
  if (!data) return html`${top}<${Missing} what="the status" answer=${status} />`;

  const isFirst = data.games.every((game) => !game.champion);
  return html`${top}
    <${RecentCrashes} />
    ${advice.data?.hints?.map((hint) => html`<p class="s advice-hint">${hint}</p>`)}
    ${hasGrid && html`<${GameGrid} summary=${summary} />`}
    <${Troubles} problems=${problems} more=${advice.data?.more} />
    ${isFirst && html`<${FirstMinutes} games=${hasGrid ? [] : data.games} reasonToKeepRunning=${findReasonToKeepRunning(data, summary)} />`}
    ${!isFirst && !hasGrid && html`<${GameCards} games=${data.games} summary=${summary} />`}
    ${!hasGrid && summary?.strength.command && html`<div class="t s grid-note"><p><${Command} statement=${summary.strength} /></p></div>`}
    ${!hasGrid && html`<${Curves} games=${data.games.map(({ game }) => game)} status=${data} />`}
    <div class="two lower">${!isFirst && html`<${LiveBoard} otherwise=${html`<${LatestGame} />`} />`}
      <div class="stack"><${RecentIncidents} status=${data} /></div></div>`;
}
