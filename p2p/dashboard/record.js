// Reads recorded and running games: the position after each ply, and what plies say.
import { useEffect, useState } from './vendor/hooks.mjs';
import { Refused, ask } from './node.js';
import { isKnown, netName, plural } from './words.js';

const PAUSE_MS = 1000;
const CELL = /-?\d+,-?\d+/g;
const NOTHING_DONE = /^(N[PMLT]|S[PCTR])\b/; // plies that only say that there was nothing to do

export const PHASES = ['place', 'move', 'capture', 'line', 'region'];
export const PHASE_NAMES = ['Place', 'Move', 'Capture', 'Line', 'Region'];

export const COLOURS = ['red', 'blue', 'yellow', 'green'];
/** The lowest level of the net gets a name of its own here, because a rule-based player is called beginner too. */
export const playerName = (name) => (name === 'beginner level' ? 'entry-level net' : name.replace(/ level$/, ' net'));
const nameOf = (seat) => (isKnown(seat.version) ? netName(seat) : seat.name === 'person' ? 'human' : playerName(seat.name));

const ownGames = new Set(); // ids of the games that were played on this page
export const markOwnGame = (id) => ownGames.add(id);

/** The names of the players, by seat. Nets of one parent share a version, and one net may search more in one seat. */
function distinctNames(seats) {
  return seats.map((seat) => {
    const name = nameOf(seat);
    const namesakes = seats.filter((other) => nameOf(other) === name);
    if (seat.sha256 && namesakes.some((other) => other.sha256 !== seat.sha256)) return `${name} (${seat.sha256.slice(0, 6)})`;
    if (seat.sims && namesakes.some((other) => other.sims !== seat.sims)) return `${name} (${seat.sims} ${plural(seat.sims, 'simulation')})`;
    return name;
  });
}

/** The number of the ply at which the game's players swapped sides, or -1. The rows of a list only count their plies. */
export const findSwap = (game) => (Array.isArray(game.plies)
  ? game.plies.findIndex((ply, number) => ply.text === 'SW' && number >= (game.continued_at ?? 0)) : -1);

/**
 * "v14", "heuristic": by final seat in a recording, and by first seat in the row of a list.
 * Equal players are told apart by their colours. Two can swap those, so they are numbered in the order in which they began.
 */
export function seatNames(game) {
  const hasSwapped = findSwap(game) >= 0;
  const isColourKnown = Array.isArray(game.plies) && !hasSwapped;
  const isOwn = (index) => game.seats[index].name === 'person' && ownGames.has(game.id);
  const names = distinctNames(game.seats).map((name, index) => (isOwn(index) ? `${isColourKnown ? COLOURS[index] : name} (you)` : name));
  if (names.length === 2 && names[0] === names[1]) return hasSwapped ? ['player 2', 'player 1'] : ['player 1', 'player 2'];
  if (names.every((it) => it === names[0])) return COLOURS.slice(0, names.length);
  return names.map((name, seat) => (names.indexOf(name) === names.lastIndexOf(name) ? name
    : `${name} ${COLOURS[seat]}`));
}

/**
 * The names by seat of those who played ply `number`. `game.seats` are the final seats, which a swap has exchanged.
 * The plies that come from another game are named by their colours.
 */
export function namesAt(game, number, nameSeats = seatNames) {
  if (number < game.continued_at) return COLOURS.slice(0, game.seats.length);
  const names = nameSeats(game);
  return number <= findSwap(game) ? names.toReversed() : names;
}

/** The name of whoever played one of the game's plies. */
export const playerOf = (game, ply, nameSeats = seatNames) => namesAt(game, game.plies.indexOf(ply), nameSeats)[ply.seat - 1];

/** The turn to which the position before ply `number` belongs. */
export const turnAt = (game, number) => (game.plies[number] ?? game.plies.at(-1))?.turn ?? 1;

/** "v14 vs v13", "v14 against itself". */
export function titleOf(game) {
  const names = distinctNames(game.seats);
  return names.every((it) => it === names[0]) ? `${names[0]} against itself` : names.join(' vs ');
}

const numbers = new WeakMap(); // of the cells of a board, by name

function numberOf(board, name) {
  if (!numbers.has(board)) numbers.set(board, new Map(board.names.map((it, cell) => [it, cell])));
  return numbers.get(board).get(name);
}

/** The cells that a ply names: `cells` in order; of a move or a capture also `from`, `over` and `to`. */
export function partsOf(board, text) {
  const cells = (text.match(CELL) ?? []).map((name) => numberOf(board, name)).filter(isKnown);
  if (!text.includes('>')) return { cells, from: null, over: null, to: cells.length === 1 ? cells[0] : null };
  const over = text.includes('*') ? cells[1] : null;
  return { cells, from: cells[0], over, to: cells[over === null ? 1 : 2] };
}

/** "4,-4 → 4,-1": a ply in short. */
export function brief(board, text) {
  const { from, over, to, cells } = partsOf(board, text);
  const name = (cell) => board.names[cell];
  if (from !== null) return `${name(from)}${over === null ? '' : ` × ${name(over)}`} → ${name(to)}`;
  const [kind, , rings] = text.split(' ');
  if (kind === 'P') return `${rings ?? 1} on ${name(to)}`;
  if (cells.length > 1) return `${cells.length} cells from ${name(cells[0])}`;
  return to === null ? 'nothing' : name(to);
}

/** "v14 won by owning more than half of the board." */
export const endingOf = (game, names) => `${names[game.winner - 1] === 'you' ? 'You'
  : names[game.winner - 1]} won${game.ending && ` ${game.ending}`}.`;

export const didSomething = (ply) => !NOTHING_DONE.test(ply.text);

/** The position before ply `number` (from 0): what each cell holds, and what each seat has reached. */
export function stateAt(game, number) {
  const cells = game.board.names.map(() => '');
  const put = (changes) => {
    for (const [cell, content] of Object.entries(changes)) cells[cell] = content;
  };
  put(game.start ?? {});
  for (const ply of game.plies.slice(0, number)) put(ply.changes);
  const standing = game.plies[number - 1]?.standing ?? game.seats.map(() => ({ eliminated: 0, territory: 0,
    hand: null }));
  return { cells, standing };
}

/** The chances to win of each seat at ply `number`: the latest that are known. */
export function valuesAt(game, number) {
  for (let index = Math.min(number, game.plies.length - 1); index >= 0; index--) {
    if (game.plies[index].values) return game.plies[index].values;
  }
  return null;
}

/**
 * A game that goes on: only the new plies are asked for. null before the first answer, and without a path; undefined if
 * the game had ended by then.
 */
export function useGrowing(path, pauseMs = PAUSE_MS) {
  const [game, setGame] = useState(null);
  useEffect(() => {
    setGame(null);
    if (path === null) return undefined;
    let timer = 0;
    let known = null;
    let isOver = false;
    const step = async () => {
      try {
        if (!document.hidden) {
          const answer = await ask(`${path}?from=${known?.plies.length ?? 0}`);
          if (isOver) return;
          known = known === null ? answer : { ...answer, board: known.board, start: known.start,
            plies: [...known.plies, ...answer.plies] };
          setGame(known);
        }
      } catch (error) {
        if (!(error instanceof Refused)) throw error;
        if (error.status === 404) {
          if (known === null && !isOver) setGame(undefined);
          return; // it has ended; its last position stays
        }
      }
      if (!isOver && !isKnown(known?.winner)) timer = setTimeout(step, pauseMs);
    };
    step();
    return () => {
      isOver = true;
      clearTimeout(timer);
    };
  }, [path]);
  return game;
}
