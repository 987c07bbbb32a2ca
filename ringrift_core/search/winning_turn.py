"""Finds the decisions with which the mover can win before its turn ends, and corrects a search that missed them.

Such a win often needs one of 150 placements and then one of 15 moves. A short search finds it only if the net expects
it, and the net learns to expect only what the search has found (docs/design/search.md).
"""

from dataclasses import replace

import numpy as np
import numpy.typing as npt

from ringrift_core.game import Board, GameBatch
from ringrift_core.game.batch import IntArray
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules import jit
from ringrift_core.game.state_vector import scratch_length
from ringrift_core.search.gumbel import RootResults
from ringrift_core.search.kernels.winning_turn import mark_wins

WIN_DEPTH_MAX = 12  # decisions in a turn
TRIES_MAX = 128  # positions after each decision; chain captures and orders of regions can have millions
WIN_SURPRISE = 10.0  # nats; gives these rare rows the highest weight in training
WIN_CELLS_MAX = 64  # of a board; a turn on a large one takes about a hundred times as long


def can_find_wins(key: ConfigKey) -> bool:
    """Whether the board is small enough to look for such wins at every decision."""
    return Board.of(key.board_type).cell_count <= WIN_CELLS_MAX


def winning_decisions(batch: GameBatch, rows: IntArray) -> npt.NDArray[np.bool_]:
    """For each id of `batch.legal(rows)`, whether a win in this turn was found after it."""
    legal, states, board = batch.legal(rows), batch.states[rows], batch.board
    wins = np.zeros(len(legal.ids), np.int8)
    mark_wins(
        jit.as_kernel_arg(board.flat),
        jit.as_kernel_arg(states),
        jit.as_kernel_arg(legal.offsets),
        jit.as_kernel_arg(legal.ids),
        TRIES_MAX,
        jit.as_kernel_arg(np.zeros(scratch_length(board), np.int16)),
        jit.as_kernel_arg(np.empty((WIN_DEPTH_MAX, states.shape[1]), np.int16)),
        jit.as_kernel_arg(np.empty((WIN_DEPTH_MAX, board.actions.size), np.uint16)),
        jit.as_kernel_arg(np.empty(WIN_DEPTH_MAX, np.int64)),
        jit.as_kernel_arg(wins),
    )
    return wins.view(np.bool_)


def override_with_wins(roots: RootResults, batch: GameBatch, rows: IntArray) -> RootResults:
    """The results of searches in these games; where the mover can win in this turn, only such decisions count."""
    wins, offsets = winning_decisions(batch, rows), roots.legal.offsets
    target, values, surprise = roots.target.copy(), roots.values.copy(), roots.surprise.copy()
    best, drawn = roots.best.copy(), roots.drawn.copy()
    for i in np.flatnonzero(np.logical_or.reduceat(wins, offsets[:-1])):
        own = slice(offsets[i], offsets[i + 1])
        best[i] = drawn[i] = roots.legal.ids[own][np.where(wins[own], target[own], -1).argmax()]
        target[own] = wins[own] / wins[own].sum()
        values[i] = np.arange(1, values.shape[1] + 1) == batch.deciding_agents(rows[i : i + 1])
        surprise[i] = 0 if wins[own].all() else WIN_SURPRISE
    return replace(roots, target=target, values=values, surprise=surprise, best=best, drawn=drawn)
