// Above the board of a lesson or a puzzle: what to find, or how the last move went.
import { useLayoutEffect, useRef } from './vendor/hooks.mjs';
import { html } from './parts.js';

const VERDICTS = { wrong: 'Not quite. ', solved: 'Correct. ' };

/** `verdict`: open, wrong or solved. `children` are the buttons; after a verdict the first one takes the focus. */
export function Task({ verdict, text, children }) {
  const box = useRef(null);
  useLayoutEffect(() => {
    if (verdict !== 'open') box.current.querySelector('.b').focus();
  }, [verdict]);
  return html`<div class="task ${verdict}" ref=${box}>
    <p aria-live="polite"><b>${VERDICTS[verdict]}</b>${text}</p>${children}
  </div>`;
}
