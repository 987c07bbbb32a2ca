// A recorded or running game: the board, the steps of a turn, the chances as a scrubber, and what the search looked at.
import { useEffect, useMemo, useRef, useState } from './vendor/hooks.mjs';
import { Board, SeatSign } from './board.js';
import { Bar, html, useKept, useWidth } from './parts.js';
import { PHASES, PHASE_NAMES, brief, didSomething, endingOf, namesAt, playerOf, stateAt, turnAt, valuesAt } from './record.js';
import { Review, useReview } from './review.js';
import { Share } from './share.js';
import { Variation, useVariation } from './variation.js';
import { isKnown, netName, num, percent } from './words.js';

const LETTERS = 'ABCDEFGH';
const RUN_MS = 900;
const YOU = 'you';
const CURVE_PX = 64;

/** A name at the beginning of a sentence; versions keep their small v. */
export const titled = (name) => (name === YOU ? 'You' : name);

/** The five steps of a turn: done, the present one, those to come. */
export function TurnSteps({ phase, done }) {
  const now = PHASES.indexOf(phase);
  return html`<ol class="steps">
    ${PHASE_NAMES.map((name, index) => {
      const sign = index < now ? (done.has(PHASES[index]) ? '✓' : '–') : index + 1;
      return html`<li class=${index === now ? 'now' : index < now ? 'past' : ''}
        aria-current=${index === now ? 'step' : undefined}><b>${sign}</b>${name}</li>`;
    })}
  </ol>`;
}

/** The plies of the turn that ply `number` belongs to, up to it. A swap is not among them: the other player made it. */
export function turnBefore(game, number) {
  const now = game.plies[number] ?? game.plies.at(-1);
  const isSame = (ply) => ply.turn === now?.turn && ply.seat === now?.seat && ply.text !== 'SW';
  let from = number;
  while (from > 0 && isSame(game.plies[from - 1])) from--;
  return game.plies.slice(from, number);
}

/** Each seat: name, chance to win, and how far it is on the two ways to win. */
export function SeatPanel({ game, names, standing, values, notes = [] }) {
  const { limits } = game;
  const upTo = (seats) => Math.round(100 * values.slice(0, seats).reduce((sum, it) => sum + it, 0)); // so they add up to 100
  const race = (seat, name, value, limit) => html`<span>${name}</span><${Bar} share=${value / limit} seat=${seat}
    /><span class="r">${num(value)} of ${num(limit)}</span>`;
  return html`<section class="panel" aria-label="Seats">
    ${names.map((name, index) => {
      const it = standing[index];
      return html`<div class="seat" key=${index}>
        <div class="top">
          <${SeatSign} seat=${index + 1} /><b>${titled(name)}</b>
          <span class="t f">${notes[index] ?? (isKnown(it.hand) ? `${num(it.hand)} in hand` : '')}</span>
          ${values && html`<strong>${upTo(index + 1) - upTo(index)}%</strong><span class="t f">to win</span>`}
        </div>
        <div class="race">${race(index + 1, 'rings scored', it.eliminated, limits.eliminated)}${race(index + 1,
          'territory', it.territory, limits.territory)}</div>
      </div>`;
    })}
  </section>`;
}

/** How to read the board; `children` are more entries. */
export const Legend = ({ children }) => html`<p class="t s legend"><span>3/2: a stack of three rings with a cap of two</span>
  ${' '}<span>small shapes: markers</span> <span>hatched: territory</span> <span>dashed: last move</span> ${children}</p>`;

/** What was done in a turn so far. */
export const TurnSoFar = ({ plies, name }) => plies.length > 0 && html`<section class="panel pad">
  <h3>This turn: ${name}</h3>
  <ol class="sofar">${plies.map((ply) => html`<li key=${ply.text}>${ply.says}</li>`)}</ol>
</section>`;

/** The chances of all seats over the game, one band on the other; lines and regions are diamonds, mistakes are dots. */
function Chances({ game, number, values, onChange, names, mistakes }) {
  const [box, width] = useWidth(600);
  const total = game.plies.length;
  const bands = useMemo(() => {
    let latest = game.seats.map(() => 1 / game.seats.length);
    return game.plies.map((ply) => (latest = ply.values ?? latest));
  }, [game]);
  const hasChances = game.plies.some((ply) => ply.values);
  const x = (ply) => (ply / Math.max(1, total)) * width;
  const band = (seat) => {
    const below = (values) => values.slice(0, seat).reduce((sum, it) => sum + it, 0) * CURVE_PX;
    const upper = bands.map((values, ply) => `${x(ply).toFixed(1)} ${below(values).toFixed(1)}`);
    return `M${upper.join('L')}H${width}V${CURVE_PX}H0z`;
  };
  const said = values ? names.map((name, seat) => `${name} has a ${percent(values[seat])} chance of winning`).join(', ')
    : 'chances of winning not known';
  const marks = game.plies.flatMap((ply, index) => (didSomething(ply) && ['line', 'region'].includes(ply.phase)
    ? [index] : []));
  return html`<div ref=${box} class="chances">
    ${!hasChances && html`<p class="t f">No chances were recorded.</p>`}
    ${hasChances &&
    html`<svg width=${width} height=${CURVE_PX} aria-hidden="true">
      ${game.seats.map((_, seat) => html`<path d=${band(seat)} class="band" /><path d=${band(seat)}
        class="band s${seat + 1}" />`)}
      ${game.seats.map((_, seat) => seat > 0 && html`<path d=${band(seat).replace(/H.*$/, '')} class="border" />`)}
      ${game.seats.length === 2 && html`<path d="M0 ${CURVE_PX / 2}H${width}" class="half" />`}
      ${marks.map((index) => html`<path d="M${x(index)} ${CURVE_PX - 9}l4 4.5-4 4.5-4-4.5z" class="mark" />`)}
      ${mistakes.map((it) => html`<circle cx=${x(it.ply)} cy="7" r="4.5" class="mistake s${it.seat}" />`)}
    </svg>`}
    <input type="range" min="0" max=${total} value=${number} aria-label="Move"
      aria-valuetext="Turn ${turnAt(game, number)}, step ${number} of ${total}, ${said}" onInput=${(event) => onChange(Number(event.target.value))} />
  </div>`;
}

/** Moves considered before a ply: first glance against searched. */
function Searched({ game, ply }) {
  if (!ply) return null;
  const searched = ply.searched ?? [];
  if (searched.length === 0) {
    return html`<section class="panel pad"><h3>${game.searched ? 'Not searched' : 'No search data'}</h3>
      <p class="s">${game.searched ? (ply.forced ? 'This was the only legal move.'
        : 'This move was chosen without a search, for example at random to vary the opening.')
        : 'No search data was recorded for this game.'}</p></section>`;
  }
  const visits = searched.reduce((sum, it) => sum + it.visits, 0);
  const played = searched.findIndex((it) => it.text === ply.text);
  return html`<section class="panel pad">
    <h3>Moves considered</h3>
    <table class="cand">
      <thead><tr><th><span class="vh">Letter on the board</span></th><th>Move</th><th class="r">Before search</th><th
        class="r">Visits</th></tr></thead>
      <tbody>
        ${searched.map(
          (it, index) => html`<tr class=${index ? '' : 'best'}>
            <td><span class="k">${LETTERS[index]}</span></td><td class="nw">${brief(game.board, it.text)}</td>
            <td class="r s">${percent(it.prior)}</td><td class="r"><b>${num(it.visits)}</b></td></tr>`,
        )}
      </tbody>
    </table>
    <p class="t f">${num(visits)} simulations${ply.text ? `. Played: ${played < 0 ? 'a move not listed here' : LETTERS[played]}`
      : ''}.</p>
  </section>`;
}

/** The next ply in a direction at which something was done: the others only say that there was nothing to do. */
function plyFrom(game, number, step) {
  let at = number + step;
  while (at > 0 && at < game.plies.length && !didSomething(game.plies[at])) at += step;
  return at;
}

/** The first such ply of the turn before or after. */
function turnFrom(game, number, step) {
  const id = (index) => `${game.plies[index]?.turn}/${game.plies[index]?.seat}`;
  let at = number + step;
  while (at > 0 && at < game.plies.length && id(at) === id(at - Math.sign(step)) && step > 0) at++;
  if (step < 0) while (at > 0 && id(at - 1) === id(at)) at--;
  return at < game.plies.length && !didSomething(game.plies[Math.max(0, at)]) ? plyFrom(game, at, 1) : at;
}

/** What is said above the board: the next ply; at the end who won or, in a running game, the latest ply. */
function Explained({ game, ply, latest, names, number }) {
  const shown = ply ?? latest;
  const text = ply ? `Next: ${names[ply.seat - 1]} ${ply.says}.` : isKnown(game.winner) ? endingOf(game, names) : latest
    && `${playerOf(game, latest)} ${latest.says}.`;
  const done = turnBefore(game, number).filter(didSomething);
  return html`${shown && html`<${TurnSteps} phase=${shown.phase} done=${new Set(done.map((it) => it.phase))} />`}<p
    class="say">${text}</p>`;
}

/** Links to the nets of a game, and to the machine that has it. */
function Origin({ game }) {
  const nets = new Map(game.seats.filter((it) => it.sha256 && isKnown(it.version)).map((it) => [it.sha256, netName(it)]));
  return html`<p class="acts links s">${[...nets].map(([digest, name]) => html`<a href="#models/${digest}">Net ${name}</a>`)}
    <a href="#machines/${game.node}">Machine ${game.node}</a></p>`;
}

/** Plays a game back. `first`: the ply to begin with; null: the latest, which is followed while the game runs. */
export function Replay({ game: recording, first = null, isLive = false, say }) {
  const review = useReview(recording);
  const { game, mistakes } = review;
  const middle = useRef(null);
  const total = game.plies.length;
  const [chosen, setChosen] = useState(first);
  const [isRunning, setRunning] = useState(false);
  const [showsSearch, setShowsSearch] = useKept('search', true);
  const number = Math.min(chosen ?? (isLive ? total : 0), total);
  const go = (to) => setChosen(isLive && to >= total ? null : Math.max(0, Math.min(total, to)));
  const names = namesAt(game, number);
  const ply = game.plies[number];
  const isDecided = !ply && isKnown(game.winner); // also by a resignation, which no search knows of
  const values = isDecided ? game.seats.map((_, index) => Number(index + 1 === game.winner))
    : review.values?.[number] ?? valuesAt(game, number);
  const mistake = mistakes.find((it) => it.ply === number);
  const variation = useVariation(game, mistake);
  const { cells, standing } = variation?.state ?? stateAt(game, number);
  const showMistake = (to) => {
    go(to);
    if (middle.current.getBoundingClientRect().top < 0) middle.current.scrollIntoView();
  };
  const latest = game.plies.slice(0, number).findLast((it) => didSomething(it));
  const searched = ply?.searched ?? [];
  const visits = searched.reduce((sum, it) => sum + it.visits, 0) || 1;

  useEffect(() => {
    if (!isRunning) return undefined;
    const timer = setTimeout(() => (number < total ? go(plyFrom(game, number, 1)) : setRunning(false)), RUN_MS);
    return () => clearTimeout(timer);
  }, [isRunning, number, total]);

  const keys = useRef({});
  keys.current = {
    ArrowLeft: () => go(plyFrom(game, number, -1)),
    ArrowRight: () => go(plyFrom(game, number, 1)),
    ArrowUp: () => go(turnFrom(game, number, -1)),
    ArrowDown: () => go(turnFrom(game, number, 1)),
    ' ': () => setRunning(!isRunning),
    h: () => setShowsSearch(!showsSearch),
    v: () => say(values ? names.map((name, seat) => `${name}: ${percent(values[seat])}`).join('. ')
      : 'Win chances are not available.'),
  };
  useEffect(() => {
    const press = (event) => {
      if (event.ctrlKey || event.metaKey || event.altKey || !(event.key in keys.current)) return;
      if (event.target.closest('input:not([type=range]), select, textarea, dialog, [role=grid]')) return;
      if (event.key === ' ' && event.target.closest('button, a')) return;
      event.preventDefault();
      keys.current[event.key]();
    };
    addEventListener('keydown', press);
    return () => removeEventListener('keydown', press);
  }, []);

  const seat = ply?.seat ?? game.winner ?? latest?.seat;
  const title = isDecided ? `${titled(names[seat - 1])} won` : titled(names[seat - 1] ?? 'The game begins');
  return html`<section class="middle" aria-label="Board" ref=${middle}>
      <div class="head">
        <h2>${seat && html`<${SeatSign} seat=${seat} />`}${title}</h2>
        <span class="t f">turn ${num(turnAt(game, number))} of ${num(turnAt(game, total))}${isLive ? ' so far' : ''}</span>
      </div>
      ${variation ? html`<${Variation} variation=${variation} tryUrl="#games/new/${game.id}/${number}" />`
        : html`<${Explained} game=${game} ply=${ply} latest=${latest} names=${names} number=${number} />`}
      <${Board} board=${game.board} cells=${cells} last=${latest?.text} isGrid label="Board in turn ${turnAt(game, number)}"
        search=${showsSearch ? searched.map((it) => ({ text: it.text, share: it.visits / visits })) : []}
        owner=${(it) => `of ${names[it - 1]}`} ...${variation?.board} />
      <${Chances} game=${game} number=${number} values=${values} names=${names} mistakes=${mistakes} onChange=${go} />
      <div class="ctl">
        <button class="b" aria-label="Previous turn" onClick=${() => go(turnFrom(game, number, -1))}>⇤</button>
        <button class="b" aria-label="Previous move" onClick=${() => go(plyFrom(game, number, -1))}>←</button>
        <button class="b p" onClick=${() => setRunning(!isRunning)}>${isRunning ? 'Pause' : 'Play'}</button>
        <button class="b" aria-label="Next move" onClick=${() => go(plyFrom(game, number, 1))}>→</button>
        <button class="b" aria-label="Next turn" onClick=${() => go(turnFrom(game, number, 1))}>⇥</button>
        <button class="b sp" aria-pressed=${showsSearch} onClick=${() => setShowsSearch(!showsSearch)}>Heat map</button>
        ${!isLive && html`<a class="b" href="#games/new/${game.id}/${number}">Play from here</a>`}
      </div>
    </section>
    <aside class="beside">
      <${SeatPanel} game=${game} names=${names} standing=${standing} values=${values} />
      <${Review} review=${review} game=${game} number=${number} onShow=${showMistake} />
      ${!mistake && (game.searched || !review.values) && html`<${Searched} game=${game}
        ply=${ply ?? (isLive ? latest : null)} />`}
      <${TurnSoFar} plies=${turnBefore(game, number).filter(didSomething)} name=${names[seat - 1]} />
      <${Origin} game=${game} />
      <${Share} game=${game} frame=${middle} place=${isLive ? `games/live/${game.id}` : `games/${game.id}/${number}`} say=${say} />
      <${Legend}><span><kbd>?</kbd> keys</span><//>
    </aside>`;
}
