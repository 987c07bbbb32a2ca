// The rules beside the board. They are the texts of the lessons, which the node serves.
import { useAnswer } from './node.js';
import { html } from './parts.js';

/** The answer with the lessons, and the game and opponent to begin with. */
export const useLessons = () => useAnswer('lessons', 3600);

const Rule = ({ lesson }) => html`<h3>${lesson.title}</h3><p>${lesson.rule}</p>`;

/** The rules for a choice among the `legal` plies, and all others on request. Without a choice: how to win. */
export function Rules({ legal = [] }) {
  const lessons = useLessons().data?.lessons;
  if (!lessons) return null;
  const letters = new Set(legal.map((it) => it.text.split(' ')[0]));
  const present = lessons.filter((lesson) => lesson.letters.some((it) => letters.has(it)));
  return html`<section class="panel pad rules" aria-label="Rules">
    ${(present.length > 0 ? present : lessons.slice(0, 1)).map((it) => html`<${Rule} key=${it.id} lesson=${it} />`)}
    <details><summary>All rules</summary>${lessons.map((it) => html`<${Rule} key=${it.id} lesson=${it} />`)}</details>
  </section>`;
}
