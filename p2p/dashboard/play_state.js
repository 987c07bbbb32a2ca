// Keeps the page's copy of a game in progress equal to the node's, also with a second tab or a lost response.
import { useEffect, useRef, useState } from './vendor/hooks.mjs';
import { Refused, ask } from './node.js';
import { isKnown } from './words.js';

const THINKING_POLL_MS = 100; // while a computer player thinks; each pause is half as long again
const POLL_MS = 2000; // the longest pause, and the one in which moves from another tab are noticed
const NO_RESPONSE = [0, 502, 504]; // the request may have been carried out nevertheless

/** Returns a failed request, and throws any other error. */
function asRefusal(problem) {
  if (!(problem instanceof Refused)) throw problem;
  return problem;
}

/** The latest state of a game, with `error` and `again` as in `useAnswer`, and functions for what the person does. */
export function usePlayed(id) {
  const [game, setGame] = useState(null);
  const [pollError, setPollError] = useState(null);
  const [failure, setFailure] = useState(null); // a failed action, which is shown until the game changes
  const latest = useRef(null);
  const isSending = useRef(false); // a second touch must not play twice
  const path = `play/${id}`;

  /** Takes a state whose plies begin at `from`, unless it is not newer than the known one. */
  const take = (state, from) => {
    if (state.changes <= latest.current?.changes) return;
    const known = latest.current?.plies.slice(0, from) ?? [];
    latest.current = { ...state, board: latest.current?.board ?? state.board, plies: [...known, ...state.plies] };
    setGame(latest.current);
  };
  const catchUp = async () => {
    const known = latest.current;
    try {
      const state = await ask(`${path}?from=${known?.plies.length ?? 0}`);
      if (known && state.rewinds !== known.rewinds) take(await ask(`${path}?from=0`), 0);
      else take(state, known?.plies.length ?? 0);
      setPollError(null);
    } catch (problem) {
      setPollError(asRefusal(problem));
    }
  };
  /** Runs an action, and returns whether it has succeeded. */
  const attempt = async (action) => {
    setFailure(null);
    try {
      await action();
      return true;
    } catch (problem) {
      const error = asRefusal(problem);
      await catchUp();
      if (NO_RESPONSE.includes(error.status)) setFailure({ error, changes: game.changes, retry: () => attempt(action) });
      else setFailure({ error, changes: latest.current.changes });
      return false;
    }
  };
  const once = async (action) => {
    if (isSending.current) return false;
    isSending.current = true;
    return attempt(action).finally(() => {
      isSending.current = false;
    });
  };
  /** Every action names the position that was shown when it was chosen. */
  const post = (action, body = {}) => ask(`${path}/${action}`, { method: 'POST', body: { ...body, changes: game.changes } });
  const play = ({ text }) => once(async () => take(await post('ply', { text }), game.plies.length));
  const change = (action) => once(() => post(action).then(catchUp));

  const isWaiting = game === null || game.thinking;
  const hasEnded = isKnown(game?.winner) || pollError?.status === 404;
  useEffect(() => {
    if (hasEnded) return undefined;
    let timer = 0;
    let pauseMs = isWaiting ? THINKING_POLL_MS : POLL_MS;
    let isOver = false;
    const poll = async () => {
      if (isWaiting || !document.hidden) await catchUp();
      if (!isOver) timer = setTimeout(poll, pauseMs);
      pauseMs = Math.min(POLL_MS, pauseMs * 1.5);
    };
    timer = setTimeout(poll, isWaiting ? 0 : POLL_MS);
    return () => {
      isOver = true;
      clearTimeout(timer);
    };
  }, [path, isWaiting, hasEnded]);
  const shownFailure = failure?.changes === game?.changes ? failure : null;
  const error = pollError ?? shownFailure?.error ?? null;
  const retry = shownFailure?.retry ?? (pollError && catchUp); // null if the node has refused the action
  return { game, error, again: catchUp, retry, play, change, post, attempt, once };
}
