"""Proof of a forced win by exhaustive search: slow, and independent of the shipped search."""

import numpy as np

from ringrift_core.game import GameBatch
from ringrift_core.game.batch import IntArray


def winning_decisions(batch: GameBatch, depth: int) -> list[int]:
    """Decisions of a batch of one game after which its mover's agent wins, within `depth`, whatever others do."""
    agent = int(batch.agent_of_seat[0, batch.mover[0] - 1])
    children, ids = expand(batch)
    return [int(ids[row]) for row in range(len(ids)) if is_won(children.copy([row]), agent, depth - 1)]


def is_won(batch: GameBatch, agent: int, depth: int) -> bool:
    """Whether an agent has won a batch of one game or can force it within so many decisions."""
    if batch.over[0]:
        return bool(winners(batch)[0] == agent)
    if not depth:
        return False
    decides = bool(batch.agent_of_seat[0, batch.mover[0] - 1] == agent)
    children, _ = expand(batch)
    won = children.over & (winners(children) == agent)
    if won.any() if decides else (children.over & ~won).any():
        return decides
    rows = np.flatnonzero(~children.over)
    if depth == 1:
        return not decides and not len(rows)
    results = (is_won(children.copy([int(row)]), agent, depth - 1) for row in rows)
    return any(results) if decides else all(results)


def winners(batch: GameBatch) -> IntArray:
    """The agent that has won each game; of any seat where a game is not over."""
    return batch.agent_of_seat[np.arange(len(batch)), batch.winner - 1]


def expand(batch: GameBatch) -> tuple[GameBatch, IntArray]:
    """Every decision of a batch of one game, played and advanced."""
    ids = batch.legal()[0].astype(np.int64)
    children = batch.copy(np.zeros(len(ids), np.int64))
    children.apply(ids)
    children.advance()
    return children, ids
