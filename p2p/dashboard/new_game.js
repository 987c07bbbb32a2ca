// Starting a game: which board, against whom, from which seat.
import { useRef, useState } from './vendor/hooks.mjs';
import { SeatSign } from './board.js';
import { Refused, ask, renewRoute, useAnswer } from './node.js';
import { Missing, html, useKept } from './parts.js';
import { playerName, turnAt } from './record.js';
import { Rules, useLessons } from './rules.js';
import { isKnown, netName, netRating, percent } from './words.js';

const SEATS = ['first', 'second', 'third', 'fourth'];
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

/** An opponent in the menu. An Elo of the old scale is left out: it would be compared with the others. */
function opponentOption(player) {
  const kind = ['beginner', 'casual'].includes(player.who) ? 'rule-based ' : '';
  const role = player.who === 'champion' ? ' (champion)' : '';
  const parts = [`${kind}${player.sha256 ? netName(player) : playerName(player.name)}${role}`];
  if (player.vs_bundled?.games) parts.push(`wins ${percent(player.vs_bundled.share)} against the bundled net`);
  if (isKnown(player.elo)) parts.push(`Elo ${netRating(player)}`);
  return html`<option value=${player.who}>${parts.join(', ')}</option>`;
}

const keyOf = (id) => `ringrift.play.${id}`;

/** Starts a game and shows it; throws Refused. The tab keeps the request, for a rematch. */
export async function begin(request) {
  const { id } = await ask('play', { method: 'POST', body: request });
  sessionStorage.setItem(keyOf(id), JSON.stringify(request));
  renewRoute('play');
  location.hash = `games/play/${id}`;
}

/** The request with which this tab has started a game; null if it has not. */
export const requestOf = (id) => JSON.parse(sessionStorage.getItem(keyOf(id)));

/** `given`: what the address has decided: `game`, `who`, or `from` (`{id, ply}` of a recorded game) with its `seat` and `turn`. */
function Form({ given, course, trained }) {
  const [kept, setGame] = useKept('play.game', null);
  const [chosen, setChosen] = useState(given.game);
  const game = chosen ?? kept ?? (trained.find(({ champion }) => champion) ?? trained[0] ?? course).game;
  const seats = Number(game.match(/_(\d)p$/)?.[1] ?? 2);
  const players = useAnswer(`play/players?game=${game}`, 60);
  const [keptWho, keepWho] = useKept('play.who', course.opponent);
  const [who, setWho] = useState(given.who ?? keptWho);
  const [strength, setStrength] = useKept('play.strength', '64');
  const [wantedSeat, setSeat] = useState(given.seat ?? 1);
  const [error, setError] = useState('');
  const [isBusy, setBusy] = useState(false);
  const latest = useRef(null); // the form stays while the players of another board are on their way
  latest.current = players.data ?? latest.current;
  if (!latest.current) return html`<${Missing} what="the players" answer=${players} />`;
  const rated = latest.current.players.filter((player) => isKnown(player.elo)).toSorted((a, b) => a.elo - b.elo);
  const unrated = latest.current.players.filter((player) => !isKnown(player.elo));
  const known = [...rated, ...unrated];
  const other = [who, course.opponent].map((name) => known.find((it) => it.who === name)).find(Boolean) ?? known[0];
  const seat = Math.min(wantedSeat, seats);
  const send = async (event) => {
    event.preventDefault();
    setBusy(true);
    keepWho(other.who);
    if (chosen) setGame(chosen);
    try {
      const opponent = { who: other.who, ...(other.searches && effortOf(strength)) };
      const at = Array.from({ length: seats }, (_, index) => (index + 1 === seat ? { who: 'person' } : opponent));
      await begin({ game, seats: at, from: given.from ?? null });
    } catch (problem) {
      if (!(problem instanceof Refused)) throw problem;
      setError(problem.message);
      setBusy(false);
    }
  };
  return html`<form class="panel pad newgame" onSubmit=${send}>
    <h2>${given.from ? `Continue from turn ${given.turn}` : 'Play a game'}</h2>
    <p class="s">New to RingRift? <a href="#games/learn">Take the lessons first</a>. Your moves are not used for training.</p>
    <label>Board
      <select value=${game} disabled=${Boolean(given.from)} onChange=${(event) => setChosen(event.target.value)}>
        ${[...new Set([...latest.current.games, game])].map((it) => html`<option value=${it}>${it}</option>`)}
      </select></label>
    <label>${seats > 2 ? 'Opponents' : 'Opponent'}
      <select value=${other.who} onChange=${(event) => setWho(event.target.value)}>
        ${unrated.length > 0 && html`<optgroup label="Not rated">${unrated.map(opponentOption)}</optgroup>`}
        <optgroup label="Rated, weakest first">${rated.map(opponentOption)}</optgroup>
      </select></label>
    ${other.searches && html`<label>Strength
      <select value=${strength} onChange=${(event) => setStrength(event.target.value)}>
        ${STRENGTHS.map(([value, name]) => html`<option value=${value}>${name}</option>`)}
      </select></label>`}
    <fieldset><legend>Your seat</legend>
      ${Array.from({ length: seats }, (_, index) => index + 1).map(
        (it) => html`<label class="choice"><input type="radio" name="seat" checked=${seat === it}
          onChange=${() => setSeat(it)} /><${SeatSign} seat=${it} />${SEATS[it - 1]}</label>`,
      )}
    </fieldset>
    <p class="error" role="alert">${error}</p>
    <button class="b p" disabled=${isBusy || !players.data}>${isBusy ? 'Starting…' : 'Play'}</button>
  </form>`;
}

/** `place`: nothing, `against/GAME/WHO`, or `ID/PLY` to continue a recorded game. */
export function NewGame({ place, status }) {
  const [id, second, who] = place;
  const isContinued = id !== undefined && id !== 'against';
  const course = useLessons();
  const recorded = useAnswer(isContinued ? `games/${id}` : null, 3600);
  if (!course.data) return html`<div class="middle"><${Missing} what="the rules" answer=${course} /></div>`;
  if (isContinued && !recorded.data) return html`<div class="middle"><${Missing} what="this game" answer=${recorded} /></div>`;
  const ply = Number(second);
  const given = isContinued ? { game: recorded.data.game, from: { id, ply }, seat: recorded.data.plies[ply]?.seat,
    turn: turnAt(recorded.data, ply) }
    : { game: second, who };
  return html`<div class="middle"><${Form} key=${place.join('/')} given=${given} course=${course.data}
    trained=${status.data?.games ?? []} /></div>
    <aside class="beside"><${Rules} /></aside>`;
}
