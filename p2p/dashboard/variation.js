// A mistake from the review, with the better turn to step through on the board.
import { useState } from './vendor/hooks.mjs';
import { html } from './parts.js';
import { partsOf, stateAt } from './record.js';

/**
 * The position that is shown for a mistake, and the board's properties for it; null without a mistake.
 * `step` counts the plies of the better turn that have been played.
 */
export function useVariation(game, mistake) {
  const [cursor, setCursor] = useState({ mistake, step: 0 });
  if (!mistake) return null;
  const step = cursor.mistake === mistake ? cursor.step : 0;
  const { ply: start, better_plies: plies } = mistake;
  const [played, next] = [game.plies[start], plies[step]];
  const state = stateAt({ ...game, plies: [...game.plies.slice(0, start), ...plies] }, start + step);
  const board = {
    search: next ? [{ text: next.text, share: 0.7 }] : [],
    ...(step === 0 ? { arrows: [{ text: played.text, kind: 'old', width: 4 }], marked: partsOf(game.board, played.text).cells }
      : { last: plies[step - 1].text, label: `Board after step ${step} of the better turn` }),
  };
  return { state, board, played, plies, step, goTo: (target) => setCursor({ mistake, step: target }) };
}

export function Variation({ variation: { played, plies, step, goTo }, tryUrl }) {
  const isFinished = step === plies.length;
  return html`<div class="variation">
    <div aria-live="polite">
      ${step === 0 && html`<p><b>Played</b> (outlined): ${played.says}.</p>`}
      ${isFinished ? html`<p>This is the position after the better turn.</p>`
        : html`<p><b>Better${plies.length > 1 && `, step ${step + 1} of ${plies.length}`}</b> (A): ${plies[step].says}.</p>`}
    </div>
    <div class="ctl">
      <button class="b" disabled=${step === 0} onClick=${() => goTo(step - 1)}>Step back</button>
      <button class="b p" onClick=${() => goTo(isFinished ? 0 : step + 1)}>${isFinished ? 'Start over' : 'Next step'}</button>
      <a class="b" href=${tryUrl}>Try it from here</a>
    </div>
  </div>`;
}
