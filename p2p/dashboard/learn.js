// The lessons: a rule, a position and a move to find. The node judges each move; the browser keeps what is solved.
import { useEffect, useLayoutEffect, useState } from './vendor/hooks.mjs';
import { ChoiceBoard, useChoice } from './choosing.js';
import { begin } from './new_game.js';
import { Refused, ask } from './node.js';
import { Missing, html, useKept } from './parts.js';
import { didSomething, partsOf } from './record.js';
import { Legend, SeatPanel, TurnSoFar } from './replay.js';
import { useLessons } from './rules.js';
import { Task } from './task.js';

const NAMES = ['you', 'Opponent'];

/** A lesson after the plies chosen so far: `data`, `error` and `again` as in `useAnswer`; `play` adds a ply. */
function useAttempt(id) {
  const [chosen, setChosen] = useState([]);
  const [found, setFound] = useState({ chosen, error: null });
  useEffect(() => {
    let isOver = false;
    ask(`lessons/${id}`, { method: 'POST', body: { plies: chosen } }).then(
      (data) => isOver || setFound({ chosen, data, error: null }),
      (error) => isOver || setFound({ chosen, error }),
    );
    return () => {
      isOver = true;
    };
  }, [chosen]);
  return { ...found, play: ({ text }) => setChosen([...found.chosen, text]), again: () => setChosen([]) };
}

function FirstGame({ course }) {
  const [error, setError] = useState('');
  const start = () => begin({ game: course.game, seats: [{ who: 'person' }, { who: course.opponent }], from: null })
    .catch((problem) => {
      if (!(problem instanceof Refused)) throw problem;
      setError(problem.message);
    });
  return html`<button class="b p" onClick=${start}>Play your first game</button><p class="error" role="alert">${error}</p>`;
}

function Lesson({ course, lesson, onSolved }) {
  const attempt = useAttempt(lesson.id);
  const state = attempt.data;
  const choice = useChoice(state, state?.legal ?? [], attempt.play);
  const [revealed, setRevealed] = useState(null); // the state whose solution is shown
  useLayoutEffect(() => {
    if (state?.verdict === 'solved') onSolved();
  }, [state]);
  if (!state) return html`<div class="middle"><${Missing} what="this lesson" answer=${attempt} /></div>`;
  const number = course.lessons.indexOf(lesson) + 1;
  const next = course.lessons[number];
  const done = state.plies.filter(didSomething);
  const solution = revealed === state ? state.legal.find((it) => it.text === state.solution) : null;
  const buttons = {
    open: html`<button key="reveal" class="b q" onClick=${() => setRevealed(state)}>Show solution</button>`,
    wrong: html`<button key="again" class="b p" onClick=${attempt.again}>Try again</button>`,
    solved: next ? html`<a class="b p" href="#games/learn/${next.id}">Next lesson</a>` : html`<${FirstGame} course=${course} />`,
  };
  return html`<section class="middle exercise" aria-label="Lesson">
      <div class="head"><h2>${lesson.title}</h2><span class="t f">lesson ${number} of ${course.lessons.length}</span></div>
      <p class="rule">${lesson.rule}</p>
      <${Task} verdict=${state.verdict} text=${solution ? `${state.says} In one solution, red ${solution.says}.` : state.says}>
        ${buttons[state.verdict]}<//>
      <${ChoiceBoard} choice=${choice} board=${state.board} cells=${state.board.names.map((_, cell) => state.cells[cell] ?? '')}
        label="Board" named=${partsOf(state.board, state.says).cells} last=${done.at(-1)?.text} search=${solution ? [{ text: solution.text, share: 0.7 }] : []}
        owner=${(seat) => (seat === 1 ? 'yours' : 'of your opponent')} />
    </section>
    <aside class="beside">
      <${SeatPanel} game=${state} names=${NAMES} standing=${state.standing} />
      <${TurnSoFar} plies=${done} name="red" />
      <p class="s">You play red. Choose one of the highlighted cells. Point at a cell to see its name.</p>
      <${Legend} />
    </aside>`;
}

/** `place`: the id of a lesson; without one, the first that is not solved. */
export function Learn({ place: [id] }) {
  const course = useLessons();
  const [solved, setSolved] = useKept('lessons', []);
  const [solvedBefore] = useState(solved); // solving a lesson must not turn the page
  if (!course.data) return html`<h1 class="vh">Learn the game</h1><${Missing} what="the lessons" answer=${course} />`;
  const { lessons } = course.data;
  const lesson = lessons.find((it) => it.id === id) ?? lessons.find((it) => !solvedBefore.includes(it.id)) ?? lessons[0];
  const go = (event) => {
    location.hash = `games/learn/${event.target.value}`;
  };
  return html`<h1 class="vh">Learn the game</h1>
    <div class="play">
      <aside class="list lessons" aria-label="Lessons">
        <select class="b pick" aria-label="Lesson" value=${lesson.id} onChange=${go}>
          ${lessons.map((it, index) => html`<option value=${it.id}>${index + 1}. ${it.title}${solved.includes(it.id) ? ' ✓' : ''}</option>`)}
        </select>
        <div class="index">${lessons.map((it, index) => html`<a key=${it.id} href="#games/learn/${it.id}"
          aria-current=${it === lesson ? 'true' : undefined}><span class="f">${index + 1}</span>${it.title}
          ${solved.includes(it.id) && html`<span class="accent" role="img" aria-label="solved">✓</span>`}</a>`)}</div>
      </aside>
      <${Lesson} key=${lesson.id} course=${course.data} lesson=${lesson}
        onSolved=${() => setSolved([...new Set([...solved, lesson.id])])} />
    </div>`;
}
