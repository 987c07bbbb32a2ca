"""Extends a principal variation to the end of the game when the turn solver has proven a win.

The solver only reports that a win exists, so its decisions are reconstructed here.
"""

import numpy as np

from ringrift_core.game.board import Board
from ringrift_core.game.notation import Position
from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules import jit
from ringrift_core.game.state_vector import StateVector
from ringrift_core.search.kernels.bitboard import CELLS
from ringrift_core.search.kernels.graph_proofs import EFFORT_MAX, LARGE_BOARD_DIVISOR, MID_TURN_FACTOR
from ringrift_core.search.kernels.winning_steps import NO_DECISION, find_winning_step
from ringrift_core.search.principal_variation import RootBranch
from ringrift_core.search.win_finder import get_thread_solver


def extend_winning_line(board: Board, root: StateVector, branch: RootBranch) -> list[int]:
    """Return a branch's line, extended by the winner's last turn if the win is proven."""
    line = list(branch.line)
    if max(branch.values) < 1:
        return line

    position = Position(board, root.copy())
    for decision in line:
        while len(legal := position.legal_decisions()) == 1:
            position.apply(legal[0])
        position.apply(decision)

    effort = EFFORT_MAX * MID_TURN_FACTOR // (1 if board.cell_count <= CELLS else LARGE_BOARD_DIVISOR)
    solver = get_thread_solver(board, position.fields[at.SEATS], effort)
    child = jit.as_kernel_arg(root.copy())
    lists = jit.as_kernel_arg(np.empty((2, board.actions.size), np.uint16))
    while (decision := find_winning_step(position.g, position.s, child, lists, solver, effort)) != NO_DECISION:
        position.apply(decision)
        line.append(decision)
    return line
