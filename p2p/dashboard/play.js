// Playing: only what is legal can be touched, first the stacks that can act, then the cells for the chosen one.
import { useEffect, useMemo, useRef, useState } from './vendor/hooks.mjs';
import { Board, SeatSign } from './board.js';
import { Refused, ask, useAnswer } from './node.js';
import { Missing, html, useKept } from './parts.js';
import { didSomething, endingOf, seatNames, stateAt } from './record.js';
import { SeatPanel, Searched, TurnSoFar, TurnSteps, titled, turnBefore } from './replay.js';
import { capital, count, isKnown, num, rating } from './words.js';

/** What a player can do without a cell, by the notation. */
const BUTTONS = { SP: 'Skip', SW: 'Swap sides', SC: 'Do not capture', SR: 'Skip', ST: 'Claim nothing' };
const SEATS = ['first', 'second', 'third', 'fourth'];
const POLL_MS = 100; // while a player computes; each time half as long again
const POLL_MS_MAX = 1500;
const STRENGTHS = [
  ['0', 'instant (no search)'],
  ['16', 'quick (16 simulations)'],
  ['64', 'medium (64 simulations)'],
  ['256', 'strong (256 simulations)'],
  ['1024', 'very strong (1,024 simulations)'],
  ['2s', 'thinks for 2 seconds'],
  ['10s', 'thinks for 10 seconds'],
];

/** The part of a request that says how long a player searches, from a value in STRENGTHS. */
const effortOf = (text) => (text.endsWith('s') ? { seconds: parseFloat(text) } : { sims: Number(text) });

/** Which game, against whom, from which seat. `from`: a position of a recorded game, `{id, ply}`; `toMove`: its seat. */
export function NewGame({ games, from = null, game: given = null, toMove = 1 }) {
  const [game, setGame] = useKept('play.game', games[0]);
  const wanted = given ?? (games.includes(game) ? game : games[0]);
  const seats = Number(wanted.match(/_(\d)p$/)?.[1] ?? 2);
  const players = useAnswer(`play/players?game=${wanted}`, 60);
  const [who, setWho] = useState('champion');
  const [strength, setStrength] = useKept('play.strength', '64');
  const [seat, setSeat] = useState(toMove);
  const [error, setError] = useState('');
  const [isBusy, setBusy] = useState(false);
  if (!players.data) return html`<${Missing} what="the players" answer=${players} />`;
  const known = players.data.players.filter((it) => it.who !== 'person');
  const other = known.some((it) => it.who === who) ? who : known[0]?.who;
  const begin = async (event) => {
    event.preventDefault();
    setBusy(true);
    try {
      const at = Array.from({ length: seats }, (_, index) => (index + 1 === seat ? { who: 'person' }
        : { who: other, ...effortOf(strength) }));
      const begun = await ask('play', { method: 'POST', body: { game: wanted, seats: at, from } });
      location.hash = `games/play/${begun.id}`;
    } catch (problem) {
      if (!(problem instanceof Refused)) throw problem;
      setError(problem.message);
      setBusy(false);
    }
  };
  return html`<form class="panel pad newgame" onSubmit=${begin}>
    <h2>${from ? `Continue from move ${from.ply}` : 'Play a game'}</h2>
    <p class="s">The game runs on this node next to its training jobs. Your moves are not used for training.</p>
    <label>Board
      <select value=${wanted} disabled=${given !== null} onChange=${(event) => setGame(event.target.value)}>
        ${[...new Set([...games, wanted])].map((it) => html`<option value=${it}>${it}</option>`)}
      </select></label>
    <label>${seats > 2 ? 'Opponents' : 'Opponent'}
      <select value=${other} onChange=${(event) => setWho(event.target.value)}>
        ${known.map((it) => html`<option
          value=${it.who}>${it.name}${isKnown(it.elo) ? `, Elo ${rating(it.elo)}` : ''}</option>`)}
      </select></label>
    <label>Strength
      <select value=${strength} onChange=${(event) => setStrength(event.target.value)}>
        ${STRENGTHS.map(([value, name]) => html`<option value=${value}>${name}</option>`)}
      </select></label>
    <fieldset><legend>Your seat</legend>
      ${Array.from({ length: seats }, (_, index) => index + 1).map(
        (it) => html`<label class="choice"><input type="radio" name="seat" checked=${seat === it}
          onChange=${() => setSeat(it)} /><${SeatSign} seat=${it} />${SEATS[it - 1]}</label>`,
      )}
    </fieldset>
    <p class="error" role="alert">${error}</p>
    <button class="b p" disabled=${isBusy || !other}>${isBusy ? 'Starting…' : 'Play'}</button>
  </form>`;
}

/** A running game with a person: its latest state, and `send` for what the person does. */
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
  const undo = () =>
    once(async () => {
      await ask(`${path}/undo`, { method: 'POST', body: {} });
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
  return { game, error, play, undo, order };
}

/** The cells by which a legal ply can be chosen first: its stack, its landing, or its line or region. */
const startsOf = (ply) => (isKnown(ply.from) ? [ply.from] : ply.cells?.length ? ply.cells : isKnown(ply.to)
  ? [ply.to] : []);

/** A ply among others at the same cell; of placements only the number of rings differs. */
const choiceOf = (ply) => (ply.kind === 'place' ? count(Number(ply.text.split(' ').at(-1)), 'ring') : ply.says);

/** Overlapping choices at one cell, as a list; each is lit on the board while it has the focus. */
function Choices({ plies, onLook, onPlay, onCancel }) {
  const list = useRef(null);
  useEffect(() => list.current.querySelector('button').focus(), [plies]);
  return html`<div class="choices panel" role="group" aria-label="Choose a move" ref=${list}
    onKeyDown=${(event) => event.key === 'Escape' && onCancel()}>
    ${plies.map((ply) => html`<button class="b" key=${ply.text} onFocus=${() => onLook(ply)}
      onPointerEnter=${() => onLook(ply)} onClick=${() => onPlay(ply)}>${choiceOf(ply)}</button>`)}
    <button class="b q" onClick=${onCancel}>Cancel</button>
  </div>`;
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

const NOTHING = { from: null, several: null, ready: null, looked: null };

/**
 * What a person has chosen so far; it ends with the position.
 *
 * `from`: the stack that is to act; `several`: plies among which a list asks; `ready`: a ply that was chosen by touch
 * and waits for "Move"; `looked`: one that is shown while it has the focus.
 */
function useChoice(game, play) {
  const [chosen, setChosen] = useState({ ...NOTHING, game });
  const choice = chosen.game === game ? chosen : { ...NOTHING, game };
  const change = (parts) => setChosen({ ...choice, ...parts });
  const legal = game === null || game.thinking ? [] : game.legal;
  const { from } = choice;
  const cells = useMemo(
    () => new Set(from === null ? legal.flatMap(startsOf) : legal.filter((it) => it.from === from).map((it) => it.to)),
    [game, from],
  );
  const offer = (plies, kind) => {
    if (plies.length > 1) change({ several: plies, ready: null });
    else if (kind === 'touch') change({ several: null, ready: plies[0] });
    else play(plies[0]);
  };
  const pick = (cell, kind) => {
    const landing = legal.filter((it) => from !== null && it.from === from && it.to === cell);
    const here = legal.filter((it) => startsOf(it).includes(cell));
    const isStack = here.every((it) => isKnown(it.from) && isKnown(it.to));
    if (landing.length > 0) offer(landing, kind);
    else if (here.length === 0 || cell === from) change(NOTHING);
    else if (isStack) change({ ...NOTHING, from: cell });
    else offer(here, kind);
  };
  return { ...choice, legal, cells, pick, look: (looked) => looked !== choice.looked && change({ looked }),
    forget: () => change(NOTHING) };
}

export function Play({ id, say }) {
  const { game, error, play, undo, order } = usePlayed(id);
  const choice = useChoice(game, play);
  const [hint, setHint] = useState(null);
  const [isSaved, setSaved] = useState(false);
  const middle = useRef(null);
  useEffect(() => {
    // what had the focus is gone, such as a list of choices: the board takes it, so that keys go on
    if (document.activeElement === document.body) middle.current?.querySelector('.hit[tabindex="0"]')?.focus({ preventScroll: true });
  }, [game, choice.several]);
  if (game === null) return html`<${Awaited} error=${error} />`;

  const { from, several, ready, legal } = choice;
  const total = game.plies.length;
  const person = game.seats.findIndex((it) => it.sha256 === null) + 1;
  const names = seatNames(game).map((name, index) => (index + 1 === person ? 'you' : name));
  const { cells, standing } = stateAt(game, total);
  const latest = game.plies.findLast(didSomething);
  const isOver = isKnown(game.winner);
  const elsewhere = legal.filter((it) => startsOf(it).length === 0);
  const shown = ready ?? choice.looked;
  const advice = hint?.game === game ? hint : null;
  const latestTurn = turnBefore(game, total).filter(didSomething);
  const turn = latestTurn.filter((it) => it.seat === game.to_move);
  const title = isOver ? `${titled(names[game.winner - 1])} won` : game.thinking
    ? `${titled(names[game.to_move - 1])} is thinking` : 'Your turn';
  const asks = isOver ? endingOf(game, names) : from === null ? game.asks
    : `From ${game.board.names[from]}: choose where to land.`;
  const tellHint = async () => {
    const answer = await order('hint');
    if (answer) setHint({ ...answer, game });
  };
  const save = async () => {
    const row = await order('save');
    if (row) {
      setSaved(true);
      say('Saved. The game is now in the list of recorded games.');
    }
  };
  const visits = advice?.searched?.reduce((sum, it) => sum + it.visits, 0) || 1;
  return html`<section class="middle" aria-label="Board" ref=${middle}>
      <div class="head"><h2 aria-live="polite">${html`<${SeatSign} seat=${isOver ? game.winner : game.to_move}
        />`}${title}</h2><span class="t f">move ${num(total)}</span></div>
      ${!isOver && html`<${TurnSteps} phase=${game.phase} done=${new Set(turn.map((it) => it.phase))} />`}
      <p class="say" aria-live="polite">${shown ? `${capital(shown.says)}.` : asks}</p>
      ${error && html`<p class="error" role="alert">${error.message}</p>`}
      <${Board} board=${game.board} cells=${cells} last=${latest?.text} isGrid label="Board, move ${total}"
        choose=${choice.cells} chosen=${from} onPick=${choice.pick}
        marked=${shown?.cells ?? []}
        arrows=${ready ? [{ text: ready.text, kind: 'new' }] : latest && latest.seat !== person ? [{ text: latest.text,
        kind: 'old', width: 3 }] : []} canDo=${from === null ? 'can be chosen' : 'can land here'}
        search=${advice?.searched?.map((it) => ({ text: it.text, share: it.visits / visits })) ?? []}
        owner=${(seat) => (seat === person ? 'yours' : `of ${names[seat - 1]}`)} />
      ${several && html`<${Choices} plies=${several} onLook=${choice.look} onPlay=${play} onCancel=${choice.forget} />`}
      <div class="ctl">
        ${ready && html`<button class="b p" onClick=${() => play(ready)}>Move</button>`}
        ${elsewhere.map((ply) => html`<button class="b" key=${ply.text}
          onClick=${() => play(ply)}>${BUTTONS[ply.text] ?? capital(ply.says)}</button>`)}
        ${!isOver && html`<button class="b" disabled=${!game.may_undo} onClick=${undo}>Undo</button>`}
        ${isOver && html`<button class="b p" disabled=${isSaved}
          onClick=${save}>${isSaved ? 'Saved' : 'Save this game'}</button>`}
        <a class="b sp" href="#games/new">New game</a>
      </div>
      ${!isOver && legal.length > 0 && html`<${Notation} legal=${legal} onPlay=${play} />`}
    </section>
    <aside class="beside">
      <${SeatPanel} game=${game} names=${names} standing=${standing} values=${advice?.values} />
      ${advice
        ? html`<${Searched} game=${{ ...game, searched: true }}
        ply=${{ searched: advice.searched, says: '', text: '' }} title="Suggested moves" />`
        : !isOver && html`<section class="panel pad"><h3>Stuck?</h3><p
        class="s">See which moves the computer prefers.</p><button class="b" disabled=${game.thinking}
        onClick=${tellHint}>Show a hint</button></section>`}
      <${TurnSoFar} plies=${latestTurn} name=${names[latest?.seat - 1]} />
      <p class="t s legend"><span>Use the mouse, touch, or <kbd>Tab</kbd>, arrows and <kbd>Enter</kbd>.</span></p>
    </aside>`;
}

