// The review of a finished game: chances from start to end, and the worst mistakes with what was better.
import { useEffect, useMemo, useState } from './vendor/hooks.mjs';
import { SeatSign } from './board.js';
import { Refused, ask } from './node.js';
import { Bar, html } from './parts.js';
import { namesAt, turnAt } from './record.js';
import { record } from './recorded.js';
import { isKnown, percent } from './words.js';

const PAUSE_MS = 1000;

/** Work that the node does on a game, asked for until its progress is 1. As `useAnswer`; null: none is wanted. */
export function useStudy(path) {
  const [found, setFound] = useState({});
  const [turn, setTurn] = useState(0);
  useEffect(() => {
    if (path === null) return undefined;
    let timer = 0;
    let isOver = false;
    const step = async () => {
      try {
        const data = await ask(path, { method: 'POST', body: {} });
        if (isOver) return;
        setFound({ path, data });
        if (data.progress < 1) timer = setTimeout(step, PAUSE_MS);
      } catch (error) {
        if (!(error instanceof Refused)) throw error;
        if (!isOver) setFound({ path, error });
      }
    };
    step();
    return () => {
      isOver = true;
      clearTimeout(timer);
    };
  }, [path, turn]);
  return { error: null, ...(found.path === path && found), again: () => setTurn(turn + 1) };
}

/** `game`: the recording, with the review's chances once they are known. Only games of people are reviewed unasked. */
export function useReview(recording) {
  const isPossible = !record && isKnown(recording.winner);
  const [isWanted, setWanted] = useState(recording.kind === 'person');
  const study = useStudy(isPossible && isWanted ? `reviews/${recording.id}` : null);
  const values = study.data?.progress === 1 ? study.data.values : null;
  const game = useMemo(() => (values ? { ...recording,
    plies: recording.plies.map((ply, number) => ({ ...ply, values: values[number] })) } : recording), [recording, values]);
  return { game, values, mistakes: study.data?.mistakes ?? [], study, isPossible, isWanted, start: () => setWanted(true) };
}

function Mistakes({ mistakes, game, number, onShow }) {
  if (mistakes.length === 0) return html`<p class="s">The search found no serious mistakes.</p>`;
  const shown = mistakes.find((it) => it.ply === number);
  const level = mistakes.find((it) => it.level)?.level;
  return html`<p class="s">The costliest moves, with the chance of winning after the best move and after the one played:</p>
    <ol class="mistakes">${mistakes.map((it) => html`<li key=${it.ply}><button class="b" aria-pressed=${it === shown}
      onClick=${() => onShow(it.ply)}><${SeatSign} seat=${it.seat} />${namesAt(game, it.ply)[it.seat - 1]}, turn ${turnAt(game, it.ply)}
      <b>${percent(it.better_chance)} → ${percent(it.chance)}${it.level && '*'}</b></button></li>`)}</ol>
    ${level && html`<p class="t f">* Between ${level} players. The other chances assume expert play.</p>`}`;
}

export function Review({ review, ...shown }) {
  const { study } = review;
  if (!review.isPossible) return null;
  const progress = study.data?.progress ?? 0;
  return html`<section class="panel pad review"><h3>Review</h3>
    ${!review.isWanted ? html`<p class="s">Find the moves that decided this game.</p>
        <button class="b" onClick=${review.start}>Review this game</button>`
      : study.error ? html`<p class="error" role="alert">${study.error.message}</p>
        <button class="b" onClick=${study.again}>Retry</button>`
      : progress < 1 ? html`<p class="s">Searching every position: ${percent(progress)}</p><${Bar} share=${progress} />`
      : html`<${Mistakes} mistakes=${review.mistakes} ...${shown} />`}
  </section>`;
}
