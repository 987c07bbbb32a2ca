// Puzzles: positions of recorded games in which one move wins. The node searches one game after the other for them.
import { useEffect, useState } from './vendor/hooks.mjs';
import { SeatSign } from './board.js';
import { ChoiceBoard, useChoice } from './choosing.js';
import { useAnswer } from './node.js';
import { Bar, Missing, html, useKept } from './parts.js';
import { COLOURS, didSomething, stateAt, titleOf } from './record.js';
import { Legend, SeatPanel, TurnSoFar, turnBefore } from './replay.js';
import { useStudy } from './review.js';
import { Rules } from './rules.js';
import { Task } from './task.js';
import { capital, percent } from './words.js';

const DIFFICULTIES = ['any', 'easy', 'medium', 'hard'];
const SEEN_MAX = 1000;
const PAUSE_MS = 600; // between two games; the node answers at once for those it has searched before

const useDifficulty = () => useKept('puzzles.difficulty', DIFFICULTIES[0]);
const useSeen = () => useKept('puzzles.seen', []);

const Difficulty = ({ value, onChange }) => html`<label class="choice">Difficulty
  <select class="b" value=${value} onChange=${(event) => onChange(event.target.value)}>
    ${DIFFICULTIES.map((it) => html`<option value=${it}>${it}</option>`)}</select></label>`;

/** Goes through the games with these ids, and shows the first new puzzle of a difficulty. */
function Search({ ids, difficulty }) {
  const [games] = useState(ids); // newer games must not shift the list
  const [number, setNumber] = useState(0);
  const [seen] = useSeen();
  const id = games[number];
  const study = useStudy(id ? `puzzles/${id}` : null);
  const isDone = study.data?.progress === 1 || study.error?.status === 404; // old games are deleted
  useEffect(() => {
    if (!isDone) return undefined;
    const found = study.data?.puzzles.find((it) => ['any', it.difficulty].includes(difficulty) && !seen.includes(`${id}/${it.ply}`));
    if (found) return location.replace(`#games/puzzles/${id}/${found.ply}`);
    const timer = setTimeout(() => setNumber(number + 1), PAUSE_MS);
    return () => clearTimeout(timer);
  }, [isDone, id]);
  if (games.length === 0) return html`<p class="s">Puzzles come from recorded games, and none has been recorded yet.</p>`;
  if (!id) return html`<p class="s">The latest games have no more puzzles of this difficulty. Choose another, or come back later.</p>`;
  if (study.error && !isDone) return html`<${Missing} what="puzzles" answer=${study} />`;
  return html`<p class="s">Searching game ${number + 1} of ${games.length} for a position in which only one move wins…</p>
    <${Bar} share=${study.data?.progress} />`;
}

function Next() {
  const [difficulty, setDifficulty] = useDifficulty();
  const gauntlets = useAnswer('games?kind=gauntlet', 60);
  const others = useAnswer('games', 60);
  const missing = [gauntlets, others].find((it) => !it.data);
  const ids = missing ? [] : [...new Set([...gauntlets.data.games, ...others.data.games].map((it) => it.id))];
  return html`<section class="middle panel pad newgame"><h2>Puzzles</h2>
    <${Difficulty} value=${difficulty} onChange=${setDifficulty} />
    ${missing ? html`<${Missing} what="the recorded games" answer=${missing} />`
      : html`<${Search} key=${difficulty} ids=${ids} difficulty=${difficulty} />`}
  </section>`;
}

function Puzzle({ game, puzzle }) {
  const [tried, setTried] = useState(null);
  const [isRevealed, setRevealed] = useState(false);
  const [difficulty, setDifficulty] = useDifficulty();
  const [seen, setSeen] = useSeen();
  useEffect(() => setSeen([...seen, `${game.id}/${puzzle.ply}`].slice(-SEEN_MAX)), []);
  const legal = tried ? [] : puzzle.tries.map((it) => it.ply);
  const choice = useChoice(tried ?? puzzle, legal, (ply) => setTried(puzzle.tries.find((it) => it.ply === ply)));
  const { cells, standing } = stateAt(game, puzzle.ply);
  const colour = COLOURS[puzzle.seat - 1];
  const verdict = !tried ? 'open' : tried.ply.text === puzzle.solution ? 'solved' : 'wrong';
  const solution = `${capital(colour)} ${puzzle.says}.`;
  const next = html`<a class="b ${verdict === 'solved' ? 'p' : 'q'}" href="#games/puzzles">Next puzzle</a>`;
  const [text, buttons] = {
    open: [isRevealed ? solution : `Find the one move that wins. ${puzzle.asks}`,
      isRevealed ? next : html`<button key="reveal" class="b q" onClick=${() => setRevealed(true)}>Show solution</button>`],
    wrong: [`After this move your chance to win is about ${percent(tried?.chance)}.`,
      html`<button key="again" class="b p" onClick=${() => setTried(null)}>Try again</button>`],
    solved: [solution, next],
  }[verdict];
  return html`<section class="middle exercise" aria-label="Puzzle">
      <div class="head"><h2><${SeatSign} seat=${puzzle.seat} />You play ${colour}</h2><span class="t f">${puzzle.difficulty} puzzle</span></div>
      <${Task} verdict=${verdict} text=${text}>${buttons}<//>
      <${ChoiceBoard} choice=${choice} board=${game.board} cells=${cells.map((it, cell) => tried?.changes[cell] ?? it)}
        label="Board" last=${(tried?.ply ?? game.plies.slice(0, puzzle.ply).findLast(didSomething))?.text}
        search=${isRevealed && !tried ? [{ text: puzzle.solution, share: 0.7 }] : []}
        owner=${(seat) => (seat === puzzle.seat ? 'yours' : `of ${COLOURS[seat - 1]}`)}>
        <a class="b sp" href="#games/new/${game.id}/${puzzle.ply}">Play from here</a>
        <a class="b sp" href="#games/${game.id}/${puzzle.ply}">Show the game</a>
      <//>
    </section>
    <aside class="beside">
      <${SeatPanel} game=${game} standing=${tried?.standing ?? standing}
        names=${game.seats.map((_, index) => (index + 1 === puzzle.seat ? 'you' : COLOURS[index]))} />
      <${Difficulty} value=${difficulty} onChange=${setDifficulty} />
      <${TurnSoFar} plies=${turnBefore(game, puzzle.ply).filter(didSomething)} name=${colour} />
      <${Rules} legal=${legal} />
      <${Legend}><span>From a game of ${titleOf(game)}</span><//>
    </aside>`;
}

function Named({ id, ply }) {
  const game = useAnswer(`games/${id}`, 3600);
  const study = useStudy(`puzzles/${id}`);
  const missing = !game.data ? game : study.data?.progress === 1 ? null : study;
  if (missing) return html`<div class="middle"><${Missing} what="this puzzle" answer=${missing} /></div>`;
  const puzzle = study.data.puzzles.find((it) => it.ply === ply);
  return puzzle ? html`<${Puzzle} game=${game.data} puzzle=${puzzle} />`
    : html`<p class="wait f">This position is not a puzzle. <a href="#games/puzzles">Find a puzzle</a></p>`;
}

/** `place`: nothing for a new puzzle, or `ID/PLY` of a recorded game. */
export const Puzzles = ({ place: [id, ply] }) => (id ? html`<${Named} id=${id} ply=${Number(ply)} />` : html`<${Next} />`);
