// A game with a person: the board, the rules of the present step beside it, hints, and what can follow the end.
import { useEffect, useLayoutEffect, useRef, useState } from './vendor/hooks.mjs';
import { SeatSign } from './board.js';
import { ChoiceBoard, useChoice } from './choosing.js';
import { confirm } from './dialog.js';
import { begin, requestOf } from './new_game.js';
import { ask, renewRoute, useAnswer } from './node.js';
import { Missing, html } from './parts.js';
import { usePlayed } from './play_state.js';
import { COLOURS, didSomething, endingOf, findSwap, markOwnGame, playerOf, seatNames, stateAt } from './record.js';
import { Legend, SeatPanel, TurnSteps, titled, turnBefore } from './replay.js';
import { Rules } from './rules.js';
import { Share } from './share.js';
import { isKnown, num, percent } from './words.js';

/** The seat of the person. Of two people, it is the one who began, also after a swap. */
function personOf(game) {
  const names = game.seats.map((seat) => seat.name);
  return 1 + (findSwap(game) < 0 ? names.indexOf('person') : names.lastIndexOf('person'));
}

const nameSeats = (game) => seatNames(game).map((name, index) => (index + 1 === personOf(game) ? 'you' : name));

/** Takes a ply as text: for people who know the notation, and for those who do not see the board. The node checks it. */
function Notation({ legal, onPlay }) {
  const [text, setText] = useState('');
  const send = async (event) => {
    event.preventDefault();
    if (await onPlay({ text })) setText('');
  };
  return html`<form class="notation" onSubmit=${send}>
    <label>Or type a move: <input list="legal" value=${text} onInput=${(event) => setText(event.target.value)}
      autocomplete="off" spellcheck=${false} placeholder=${legal[0]?.text} /></label>
    <datalist id="legal">${legal.map((it) => html`<option key=${it.text}
      value=${it.text}>${it.says}</option>`)}</datalist>
    <button class="b" disabled=${!text.trim()}>Play</button>
  </form>`;
}

/** The node is not running this game. If it has ended, its record is shown instead. */
function Gone({ id, node }) {
  const recorded = useAnswer(node ? `games/${id}~${node}` : null, 3600);
  useEffect(() => {
    if (recorded.data) location.replace(`#games/${recorded.data.id}/${recorded.data.plies.length}`);
  }, [recorded.data]);
  if (recorded.error?.status !== 404) return html`<div class="middle"><${Missing} what="this game" answer=${recorded} /></div>`;
  return html`<section class="panel pad middle"><h2>This game no longer exists</h2>
    <p class="s">It was discarded, or it was started on another node.</p><a class="b p" href="#games/new">Start a new game</a></section>`;
}

function Failure({ error, onRetry }) {
  const element = useRef(null);
  useLayoutEffect(() => {
    element.current.scrollIntoView({ block: 'nearest' });
  }, [error.message]);
  return html`<p class="error" role="alert" ref=${element}>${error.message}
    ${onRetry && html` <button class="b" onClick=${onRetry}>Retry</button>`}</p>`;
}

/** The computer's advice step by step, or the button that asks for it. */
function Hint({ advice, seat, isPossible, onAsk }) {
  const [isAsking, setAsking] = useState(false);
  const send = async () => {
    setAsking(true);
    await onAsk();
    setAsking(false);
  };
  return html`<section class="panel pad hint" aria-live="polite">
    ${advice ? html`<h3>Hint</h3><p class="s">In your place, the computer:</p>
        <ol class="sofar">${advice.steps.map((step) => html`<li>${step}</li>`)}</ol>
        <p class="s">Against itself it would win ${percent(advice.values[seat - 1])} of the games from here.</p>`
      : html`<button class="b" disabled=${!isPossible || isAsking} onClick=${send}>${isAsking ? 'Thinking…'
        : 'Show a hint'}</button>`}
  </section>`;
}

/** What was done in each turn, in order. A swap is a turn of its own, because the other player continues. */
function listTurns(game) {
  const turns = Map.groupBy(game.plies.filter(didSomething), (ply) => `${ply.turn} ${ply.seat} ${ply.text === 'SW'}`);
  return [...turns.values()].map((plies) => ({ plies, name: playerOf(game, plies[0], nameSeats) }));
}

const Moves = ({ turns }) => turns.length > 0 && html`<section class="panel pad moves">
  <h3>Moves, the latest turn first</h3>
  <ol tabindex="0" aria-label="Turns">${turns.toReversed().map(({ plies, name }) => html`<li>
    <h4><${SeatSign} seat=${plies[0].seat} />${titled(name)}<span class="t f">turn ${plies[0].turn}</span></h4>
    <ol class="sofar">${plies.map((ply) => html`<li>${ply.says}</li>`)}</ol></li>`)}</ol>
</section>`;

/** A dashed arrow for the last move of each opponent since the person's turn. */
function listOpponentArrows(turns) {
  const since = turns.slice(turns.findLastIndex(({ name }) => name === 'you') + 1);
  return since.flatMap(({ plies }) => plies.filter(({ text }) => text.includes('>')).slice(-1))
    .map(({ text }) => ({ text, kind: 'old', width: 3 }));
}

const askToResign = (played) => confirm({ title: 'Resign this game?', text: 'The game ends, and is recorded as a loss.',
  verb: 'Confirm resignation', isPlay: true, send: () => played.change('resign') });

const askToDiscard = (id) => confirm({ title: 'Discard this game?', text: 'The game is deleted, and is not recorded.',
  verb: 'Discard game', isPlay: true, method: 'DELETE', path: `play/${id}`, done: () => {
    renewRoute('play');
    location.hash = 'games/new';
  } });

/** What can follow the end of a game. */
function Afterwards({ id, played }) {
  const request = requestOf(id);
  const review = () => played.once(async () => {
    const row = await ask(`play/${id}/save`, { method: 'POST', body: {} });
    markOwnGame(row.id);
    location.hash = `games/${row.id}`;
  });
  const again = (seats) => played.once(() => begin({ ...request, seats }));
  return html`<button class="b p" onClick=${review}>Review game</button>
    ${request && html`<button class="b" onClick=${() => again(request.seats)}>Rematch</button>
      <button class="b" onClick=${() => again([request.seats.at(-1), ...request.seats.slice(0, -1)])}>Switch seats</button>`}
    <a class="b sp" href="#games/new">New game</a>`;
}

export function Play({ place: [id], status, say }) {
  const played = usePlayed(id);
  const { game, error, play, change } = played;
  const choice = useChoice(game, game?.legal ?? [], play);
  const [hint, setHint] = useState(null);
  const middle = useRef(null);
  const isOver = isKnown(game?.winner);
  useEffect(() => {
    renewRoute('play');
    if (isOver) renewRoute('games');
  }, [isOver, game?.thinking]);
  const discard = html`<div class="acts"><button class="b q" onClick=${() => askToDiscard(id)}>Discard game</button></div>`;
  if (error?.status === 404) return html`<${Gone} id=${id} node=${status.data?.node_id} />`;
  if (game === null) return html`<div class="middle"><${Missing} what="this game" answer=${played} />${error?.status === 503 && discard}</div>`;

  const total = game.plies.length;
  const person = personOf(game);
  const names = nameSeats(game);
  const { cells, standing } = stateAt(game, total);
  const latest = game.plies.findLast(didSomething);
  const advice = hint?.game === game ? hint : null;
  const turns = listTurns(game);
  const turn = turnBefore(game, total).filter((it) => didSomething(it) && it.seat === game.to_move);
  const title = isOver ? `${titled(names[game.winner - 1])} won` : game.thinking
    ? `${titled(names[game.to_move - 1])} is thinking` : 'Your turn';
  const swapped = latest?.text === 'SW' ? `Sides were swapped: you now play ${COLOURS[person - 1]}. ` : '';
  const askHint = () => played.attempt(async () => setHint({ ...await played.post('hint'), game }));
  return html`<section class="middle" aria-label="Board" ref=${middle} data-plies=${total}>
      <div class="head"><h2 aria-live="polite">${html`<${SeatSign} seat=${isOver ? game.winner : game.to_move}
        />`}${title}</h2><span class="t f">turn ${num(game.turns)}</span></div>
      ${!isOver && html`<${TurnSteps} phase=${game.phase} done=${new Set(turn.map((it) => it.phase))} />`}
      <p class="say" aria-live="polite">${isOver ? endingOf(game, names) : (choice.says ?? swapped + game.asks)}</p>
      <${ChoiceBoard} choice=${choice} board=${game.board} cells=${cells} last=${latest?.text} label="Board, turn ${game.turns}"
        arrows=${listOpponentArrows(turns)} showsButtons=${!game.thinking}
        search=${advice ? [{ text: advice.plies[0], share: 0.7 }] : []}
        owner=${(seat) => (seat === person ? 'yours' : `of ${names[seat - 1]}`)}>
        ${isOver ? html`<${Afterwards} id=${id} played=${played} />`
          : html`<button class="b sp" disabled=${!game.may_take_back}
              onClick=${() => change(game.may_undo ? 'undo' : 'takeback')}>${game.may_undo ? 'Undo move' : 'Take back turn'}</button>
            <button class="b sp" disabled=${game.thinking} onClick=${() => askToResign(played)}>Resign</button>`}
      <//>
      ${game.legal.length > 0 && html`<${Notation} legal=${game.legal} onPlay=${play} />`}
      ${error && html`<${Failure} error=${error} onRetry=${played.retry} />`}
    </section>
    <aside class="beside">
      <${SeatPanel} game=${game} names=${names} standing=${standing} values=${advice?.values} />
      ${!isOver && html`<${Hint} advice=${advice} seat=${game.to_move} isPossible=${!game.thinking} onAsk=${askHint} />`}
      <${Moves} turns=${turns} />
      <${Rules} legal=${game.legal} />
      <${Share} game=${game} frame=${middle} place="games/play/${id}" say=${say} />
      ${!isOver && discard}
      <${Legend}><span>Use the mouse, touch, or <kbd>Tab</kbd>, arrows and <kbd>Enter</kbd>.</span><//>
    </aside>`;
}
