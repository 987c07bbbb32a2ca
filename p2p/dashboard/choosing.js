// Choosing a ply on the board: only what is legal can be touched, first a stack that can act, then where it lands.
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from './vendor/hooks.mjs';
import { Board } from './board.js';
import { html } from './parts.js';
import { capital, count, isKnown } from './words.js';

/** What a player can do without a cell, by the notation. */
const BUTTONS = { SP: 'Skip', SW: 'Swap sides', SC: 'Do not capture', SR: 'Skip', ST: 'Claim nothing' };

/** The cells by which a legal ply can be chosen first: its stack, its landing, or its line or region. */
const startsOf = (ply) => (isKnown(ply.from) ? [ply.from] : ply.cells?.length ? ply.cells : isKnown(ply.to)
  ? [ply.to] : []);

/** A ply among others at the same cell; of placements only the number of rings differs. */
const choiceOf = (ply) => (ply.kind === 'place' ? count(Number(ply.text.split(' ').at(-1)), 'ring') : ply.says);

/** Overlapping choices at one cell, as a list; each is lit on the board while it has the focus. */
function Choices({ plies, onLook, onPlay, onCancel }) {
  const list = useRef(null);
  useEffect(() => list.current.querySelector('button').focus({ preventScroll: true }), [plies]);
  const question = plies[0].kind === 'place' ? 'How many rings?' : 'Which move?';
  return html`<div class="choices panel" role="group" aria-label=${question} ref=${list}
    onKeyDown=${(event) => event.key === 'Escape' && onCancel()}>
    <p>${question}</p>
    ${plies.map((ply) => html`<button class="b" key=${ply.text} onFocus=${() => onLook(ply)}
      onPointerEnter=${() => onLook(ply)} onClick=${() => onPlay(ply)}>${choiceOf(ply)}</button>`)}
    <button class="b q" onClick=${onCancel}>Cancel</button>
  </div>`;
}

const NOTHING = { from: null, several: null, ready: null, looked: null };

/** The stack or marker that has to act, if there is no other; else null. */
function onlyPiece(legal) {
  const onBoard = legal.filter((it) => startsOf(it).length > 0);
  const isOnly = onBoard.every((it) => isKnown(it.from) && isKnown(it.to) && it.from === onBoard[0].from);
  return isOnly ? (onBoard[0]?.from ?? null) : null;
}

/**
 * What a person has chosen so far among the `legal` plies; it is forgotten when `position` changes.
 *
 * `from`: the stack that is to act; `several`: plies among which a list asks; `ready`: a ply that was chosen by touch
 * and waits for "Confirm move"; `looked`: one that is shown while it has the focus; `says`: a sentence about all that, or null.
 */
export function useChoice(position, legal, play) {
  const [chosen, setChosen] = useState({ ...NOTHING, position });
  const choice = chosen.position === position ? chosen : { ...NOTHING, position };
  const change = (parts) => setChosen({ ...choice, ...parts });
  const from = choice.from ?? onlyPiece(legal);
  const cells = useMemo(
    () => new Set(from === null ? legal.flatMap(startsOf) : legal.filter((it) => it.from === from).map((it) => it.to)),
    [position, from],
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
  const shown = choice.ready ?? choice.looked;
  const says = choice.ready ? `Not played yet: ${choice.ready.says}. Confirm it below the board.`
    : choice.several ? 'Finish your move with the buttons below the board.' : choice.from === null ? null : 'Choose where to land.';
  return { ...choice, from, shown, says, legal, cells, pick, play, forget: () => change(NOTHING),
    look: (looked) => looked !== choice.looked && change({ looked }) };
}

/**
 * The board on which a `choice` is made, with the buttons for plies without a cell; `children` are more buttons.
 * Buttons that a move needs are scrolled into view, and with `showsButtons` the others too.
 */
export function ChoiceBoard({ choice, children, arrows = [], showsButtons = false, ...shown }) {
  const { from, several, ready, legal, play } = choice;
  const frame = useRef(null);
  const withoutCell = legal.filter((it) => startsOf(it).length === 0);
  useLayoutEffect(() => {
    const isNeeded = ready || showsButtons || withoutCell.length > 0;
    if (several || isNeeded) frame.current.querySelector(several ? '.choices' : '.ctl').scrollIntoView({ block: 'nearest' });
  }, [choice.position, several, ready]);
  const pending = choice.shown ?? several?.[0];
  const marked = pending?.kind === 'place' ? [pending.to] : (choice.shown?.cells ?? []);
  useEffect(() => {
    // What had the focus is gone, such as a list of choices: the board takes it, so that keys keep working.
    if (document.activeElement === document.body) frame.current.querySelector('.hit[tabindex="0"]')?.focus({ preventScroll: true });
  }, [choice.position, several]);
  return html`<div ref=${frame}>
    <${Board} ...${shown} isGrid choose=${choice.cells} chosen=${from} onPick=${choice.pick}
      marked=${marked} arrows=${ready ? [{ text: ready.text, kind: 'new' }] : arrows}
      canDo=${from === null ? 'can be chosen' : 'can land here'} />
    ${several && html`<${Choices} plies=${several} onLook=${choice.look} onPlay=${play} onCancel=${choice.forget} />`}
    <div class="ctl">
      ${ready && html`<button class="b p" onClick=${() => play(ready)}>Confirm move</button>`}
      ${withoutCell.map((ply) => html`<button class="b" key=${ply.text}
        onClick=${() => play(ply)}>${BUTTONS[ply.text] ?? capital(ply.says)}</button>`)}
      ${children}
    </div>
  </div>`;
}
