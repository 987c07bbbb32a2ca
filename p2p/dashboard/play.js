// A game with a person: the board, the rules of the present step beside it, hints, and what can follow the end.
import { useEffect, useRef, useState } from './vendor/hooks.mjs';
import { SeatSign } from './board.js';
import { ChoiceBoard, useChoice } from './choosing.js';
import { begin, requestOf } from './new_game.js';
import { Refused, ask } from './node.js';
import { html } from './parts.js';
import { COLOURS, didSomething, endingOf, markOwnGame, seatNames, stateAt } from './record.js';
import { Legend, SeatPanel, TurnSoFar, TurnSteps, titled, turnBefore } from './replay.js';
import { Rules } from './rules.js';
import { Share } from './share.js';
import { isKnown, num } from './words.js';

const POLL_MS = 100; // while a player computes; each time half as long again
const POLL_MS_MAX = 1500;

/** A running game with a person: its latest state, and functions for what the person does. */
function usePlayed(id) {
  const [game, setGame] = useState(null);
  const [error, setError] = useState(null);
  const latest = useRef(null);
  const path = `play/${id}`;
  /** Takes an answer whose plies begin at `from`, unless a newer one has overtaken it. */
  const take = (answer, from) => {
    if (answer.changes < latest.current?.changes) return;
    const known = latest.current?.plies.slice(0, from) ?? [];
    latest.current = { ...answer, board: latest.current?.board ?? answer.board, plies: [...known, ...answer.plies] };
    setGame(latest.current);
    setError(null);
  };
  const refused = (problem) => {
    if (!(problem instanceof Refused)) throw problem;
    setError(problem);
    return null;
  };
  const look = async (from) => take(await ask(`${path}?from=${from}`), from);
  const isSending = useRef(false); // a second touch must not play twice
  const once = async (act) => {
    if (isSending.current) return;
    isSending.current = true;
    await act().catch(refused).finally(() => {
      isSending.current = false;
    });
  };
  const play = ({ text }) =>
    once(async () => {
      const from = latest.current.plies.length;
      take(await ask(`${path}/ply`, { method: 'POST', body: { text } }), from);
    });
  const change = (what) =>
    once(async () => {
      await ask(`${path}/${what}`, { method: 'POST', body: {} });
      await look(0);
    });
  const order = (what) => ask(`${path}/${what}`, { method: 'POST', body: {} }).catch(refused);
  const isWaiting = game === null || game.thinking;
  useEffect(() => {
    if (!isWaiting) return undefined;
    let timer = 0;
    let pauseMs = POLL_MS;
    let isOver = false;
    const poll = async () => {
      try {
        await look(latest.current?.plies.length ?? 0);
      } catch (problem) {
        refused(problem);
        if (problem.status === 404) return;
      }
      if (!isOver) timer = setTimeout(poll, pauseMs);
      pauseMs = Math.min(POLL_MS_MAX, pauseMs * 1.5);
    };
    poll();
    return () => {
      isOver = true;
      clearTimeout(timer);
    };
  }, [path, isWaiting]);
  return { game, error, play, change, order, once };
}

/** Takes a ply as text: for people who know the notation, and for those who do not see the board. */
function Notation({ legal, onPlay }) {
  const [text, setText] = useState('');
  const found = legal.find((it) => it.text.toLowerCase() === text.trim().toLowerCase());
  const send = (event) => {
    event.preventDefault();
    if (!found) return;
    onPlay(found);
    setText('');
  };
  return html`<form class="notation" onSubmit=${send}>
    <label>Or type a move: <input list="legal" value=${text} onInput=${(event) => setText(event.target.value)}
      autocomplete="off" spellcheck=${false} placeholder=${legal[0]?.text} /></label>
    <datalist id="legal">${legal.map((it) => html`<option key=${it.text}
      value=${it.text}>${it.says}</option>`)}</datalist>
    <button class="b" disabled=${!found}>Play</button>
  </form>`;
}

const Awaited = ({ error }) =>
  error
    ? html`<section class="panel pad middle"><h2>This game no longer exists</h2><p
    class="s">${error.message}</p><a class="b p" href="#games/new">Start a new game</a></section>`
    : html`<p class="wait f" aria-busy="true">Setting up the board…</p>`;

/** The computer's advice as a sentence, or the button that asks for it. */
function Hint({ advice, isPossible, onAsk }) {
  const [isAsking, setAsking] = useState(false);
  const send = async () => {
    setAsking(true);
    await onAsk();
    setAsking(false);
  };
  return html`<section class="panel pad hint" aria-live="polite">
    ${advice ? html`<h3>Hint</h3><p class="s">${advice.says}</p>`
      : html`<button class="b" disabled=${!isPossible || isAsking} onClick=${send}>${isAsking ? 'Thinking…'
        : 'Show a hint'}</button>`}
  </section>`;
}

/** Resigning takes a second click, so that a slip does not end the game. */
function Resign({ isPossible, onResign }) {
  const [isAsked, setAsked] = useState(false);
  return html`<button class="b sp" disabled=${!isPossible} onBlur=${() => setAsked(false)}
    onClick=${() => (isAsked ? onResign() : setAsked(true))}>${isAsked ? 'Confirm resignation' : 'Resign'}</button>`;
}

/** What can follow the end of a game. */
function Afterwards({ id, played, say }) {
  const request = requestOf(id);
  const review = async () => {
    const row = await played.order('save');
    if (!row) return;
    markOwnGame(row.id);
    say('Saved. The game is now in the list of recorded games.');
    location.hash = `games/${row.id}`;
  };
  const again = (seats) => played.once(async () => {
    await begin({ ...request, seats });
    await ask(`play/${id}`, { method: 'DELETE' }); // a node runs only so many games
  });
  return html`<button class="b p" onClick=${review}>Save and review</button>
    ${request && html`<button class="b" onClick=${() => again(request.seats)}>Rematch</button>
      <button class="b" onClick=${() => again([request.seats.at(-1), ...request.seats.slice(0, -1)])}>Switch seats</button>`}
    <a class="b sp" href="#games/new">New game</a>`;
}

export function Play({ place: [id], say }) {
  const played = usePlayed(id);
  const { game, error, play, order, change } = played;
  const choice = useChoice(game, game?.legal ?? [], play);
  const [hint, setHint] = useState(null);
  const middle = useRef(null);
  if (game === null) return html`<${Awaited} error=${error} />`;

  const total = game.plies.length;
  const person = game.seats.findIndex((it) => it.name === 'person') + 1;
  const names = seatNames(game).map((name, index) => (index + 1 === person ? 'you' : name));
  const { cells, standing } = stateAt(game, total);
  const latest = game.plies.findLast(didSomething);
  const isOver = isKnown(game.winner);
  const advice = hint?.game === game ? hint : null;
  const latestTurn = turnBefore(game, total).filter((it) => didSomething(it) && it.text !== 'SW');
  const turn = latestTurn.filter((it) => it.seat === game.to_move);
  const title = isOver ? `${titled(names[game.winner - 1])} won` : game.thinking
    ? `${titled(names[game.to_move - 1])} is thinking` : 'Your turn';
  const swapped = latest?.text === 'SW' ? `Sides were swapped: you now play ${COLOURS[person - 1]}. ` : '';
  const askHint = async () => {
    const answer = await order('hint');
    if (answer) setHint({ ...answer, game });
  };
  return html`<section class="middle" aria-label="Board" ref=${middle}>
      <div class="head"><h2 aria-live="polite">${html`<${SeatSign} seat=${isOver ? game.winner : game.to_move}
        />`}${title}</h2><span class="t f">move ${num(total)}</span></div>
      ${!isOver && html`<${TurnSteps} phase=${game.phase} done=${new Set(turn.map((it) => it.phase))} />`}
      <p class="say" aria-live="polite">${isOver ? endingOf(game, names) : (choice.says ?? swapped + game.asks)}</p>
      ${error && html`<p class="error" role="alert">${error.message}</p>`}
      <${ChoiceBoard} choice=${choice} board=${game.board} cells=${cells} last=${latest?.text} label="Board, move ${total}"
        arrows=${latest && latest.seat !== person ? [{ text: latest.text, kind: 'old', width: 3 }] : []}
        search=${advice ? [{ text: advice.plies[0], share: 0.7 }] : []}
        owner=${(seat) => (seat === person ? 'yours' : `of ${names[seat - 1]}`)}>
        ${isOver ? html`<${Afterwards} id=${id} played=${played} say=${say} />`
          : html`<button class="b sp" disabled=${!game.may_take_back}
              onClick=${() => change(game.may_undo ? 'undo' : 'takeback')}>${game.may_undo ? 'Undo move' : 'Take back turn'}</button>
            <${Resign} isPossible=${!game.thinking} onResign=${() => change('resign')} />`}
      <//>
      ${game.legal.length > 0 && html`<${Notation} legal=${game.legal} onPlay=${play} />`}
    </section>
    <aside class="beside">
      <${SeatPanel} game=${game} names=${names} standing=${standing} values=${advice?.values} />
      ${!isOver && html`<${Hint} advice=${advice} isPossible=${!game.thinking} onAsk=${askHint} />`}
      <${TurnSoFar} plies=${latestTurn} name=${names[latestTurn[0]?.seat - 1]} isLast=${turn.length === 0} />
      <${Rules} legal=${game.legal} />
      <${Share} game=${game} frame=${middle} place="games/play/${id}" say=${say} />
      <${Legend}><span>Use the mouse, touch, or <kbd>Tab</kbd>, arrows and <kbd>Enter</kbd>.</span><//>
    </aside>`;
}
