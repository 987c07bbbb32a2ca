"""Extends a principal variation to the end of the game when the turn solver has proven a win.

The solver only reports that a win exists, so its decisions are reconstructed here.
"""

import numpy as np

from ringrift_core.game import GameBatch
from ringrift_core.game.rules import array_layout as at
from ringrift_core.search.kernels.bitboard import CELLS
from ringrift_core.search.kernels.graph_proofs import EFFORT_MAX, LARGE_BOARD_DIVISOR, MID_TURN_FACTOR
from ringrift_core.search.principal_variation import RootBranch
from ringrift_core.search.win_finder import can_win_this_turn

EFFORT_DIVISORS = (256, 16, 1)  # low efforts come first: they are fast, and find the short wins


def extend_winning_line(root: GameBatch, branch: RootBranch) -> list[int]:
    """Return a branch's line, extended by the winner's last turn if the win is proven. `root` holds one game."""
    line = list(branch.line)
    if max(branch.values) < 1:
        return line

    game = root.copy([0])
    game.advance()
    for decision in line:
        game.apply([decision])
        game.advance()
    while not game.over[0]:
        step = _find_winning_step(game)
        if step is None:
            break
        decision, game = step
        line.append(decision)
    return line


def _find_winning_step(game: GameBatch) -> tuple[int, GameBatch] | None:
    """Find a decision after which the mover still wins in this turn. Return it with the resulting game, or None."""
    board = game.board
    players = game.variant.players
    effort_max = EFFORT_MAX * MID_TURN_FACTOR // (1 if board.cell_count <= CELLS else LARGE_BOARD_DIVISOR)
    if not can_win_this_turn(board, players, game.states, effort_max)[0]:
        return None

    decisions = game.legal().ids
    children = game.copy([0] * len(decisions))
    children.apply(decisions)
    children.advance()
    keeps_seats = (children.agent_of_seat == game.agent_of_seat).all(axis=1)
    wins = np.flatnonzero(keeps_seats & (children.winner == game.mover[0]))
    if len(wins):
        return int(decisions[wins[0]]), children.copy(wins[:1])

    # No decision wins at once, so find one after which the solver still finds a win in this turn.
    in_turn = np.flatnonzero(keeps_seats & ~children.over & (children.states[:, at.TURN] == game.states[0, at.TURN]))
    for divisor in EFFORT_DIVISORS:
        for child in in_turn.tolist():
            if can_win_this_turn(board, players, children.states[child, None], max(1, effort_max // divisor))[0]:
                return int(decisions[child]), children.copy([child])
    return None
