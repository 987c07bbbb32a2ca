"""Decides whether, and by which decisions, the mover can win in this turn.

Such a win often needs one of 150 placements and then one of 15 moves. A short search finds it only if the net expects
it, and the net learns to expect only what the search has found (docs/design/search.md#the-turn-solver).
"""

from collections.abc import Iterable
from functools import cache
from threading import local

import numpy as np
import numpy.typing as npt

from ringrift_core.errors import InvalidArgumentError
from ringrift_core.game import Board, GameBatch, geometry
from ringrift_core.game.batch import Int16Array, IntArray
from ringrift_core.game.rules import jit
from ringrift_core.game.state_vector import scratch_length, state_length
from ringrift_core.search.allocation import Allocate, as_kernel_args, count_decisions_max
from ringrift_core.search.kernels import bitboard, solver_claims, solver_frames
from ringrift_core.search.kernels.turn_solver import WIN, SolverArrays, solve_turns
from ringrift_core.search.kernels.winning_decisions import mark_winning_decisions

DEFAULT_EFFORT = 4096
EFFORT_MAX = 1 << 20
DEPTH_MAX = 64  # most decisions of a turn that the solver follows with the full rules
WIN_DEPTH_MAX = 12  # most decisions of a turn that `winning_decision_mask` follows
TRIES_MAX = 128  # positions that it tries per decision; chain captures and orders of regions can have millions
# Largest board to solve at every decision; a turn on a large one takes about a hundred times as long.
WIN_CELLS_MAX = 64
KEPT_EFFORT_MAX = 1 << 14  # the arrays for a larger effort are freed after each call

_thread_solvers = local()


def solve_positions(
    board: Board, players: int, states: Int16Array, effort: int = DEFAULT_EFFORT
) -> npt.NDArray[np.int8]:
    """Return WIN, NO_WIN or UNKNOWN (kernels/turn_solver.py) for each of `states` [k, words].

    `effort` limits the work: chains of captures can branch into millions of positions.
    """
    if states.shape[1:] != (state_length(board, players),) or not 1 <= effort <= EFFORT_MAX:
        raise InvalidArgumentError(f"the solver needs states of the given game, and an effort from 1 to {EFFORT_MAX}")
    verdicts = np.zeros(len(states), np.int8)
    rows = jit.as_kernel_arg(np.array(states, np.int16, order="C"))
    arrays = get_thread_solver(board, players, effort)
    solve_turns(jit.as_kernel_arg(board.flat), rows, arrays, effort, jit.as_kernel_arg(verdicts))
    return verdicts


def can_win_this_turn(
    board: Board, players: int, states: Int16Array, effort: int = DEFAULT_EFFORT
) -> npt.NDArray[np.bool_]:
    """For each of `states` [k, words], whether the solver proves a win within the turn."""
    wins: npt.NDArray[np.bool_] = solve_positions(board, players, states, effort) == WIN
    return wins


def allocate_solver(board: Board, players: int, effort_max: int, allocate: Allocate = np.zeros) -> SolverArrays:
    """Allocate the arrays that one thread needs to solve positions with up to this effort.

    The tables are always in main memory. Threads may share them.
    """
    uses_bitboards = effort_max > 0 and board.cell_count <= bitboard.CELLS
    frames = effort_max + solver_claims.PENDING_MAX + 1 if uses_bitboards else 0
    depth = DEPTH_MAX if effort_max > 0 else 0
    return SolverArrays(
        tables=jit.as_kernel_arg(_build_bitboard_tables(board).copy()),
        frames=allocate((solver_frames.QUEUE + frames * solver_frames.FRAME_WORDS_MAX,), np.int64),
        path=allocate((depth, state_length(board, players)), np.int16),
        lists=allocate((depth, count_decisions_max(board)), np.uint16),
        untried=allocate((depth,), np.int64),
        scratch=allocate((scratch_length(board),), np.int16),
    )


def get_thread_solver(board: Board, players: int, effort: int) -> SolverArrays:
    """Return this thread's arrays for a game; allocating them takes longer than solving most positions."""
    if effort > KEPT_EFFORT_MAX:
        return as_kernel_args(allocate_solver(board, players, effort))
    solvers: dict[str, SolverArrays] = vars(_thread_solvers)
    key = f"{board.board_type} {players}"
    if key not in solvers:
        solvers[key] = as_kernel_args(allocate_solver(board, players, KEPT_EFFORT_MAX))
    return solvers[key]


def winning_decision_mask(batch: GameBatch, rows: IntArray) -> npt.NDArray[np.bool_]:
    """For each id of `batch.legal(rows)`, whether a win in this turn was found after it."""
    legal = batch.legal(rows)
    states = batch.states[rows]
    board = batch.board
    wins = np.zeros(len(legal.ids), np.int8)
    mark_winning_decisions(
        jit.as_kernel_arg(board.flat),
        jit.as_kernel_arg(states),
        jit.as_kernel_arg(legal.offsets),
        jit.as_kernel_arg(legal.ids),
        TRIES_MAX,
        jit.as_kernel_arg(np.zeros(scratch_length(board), np.int16)),  # scratch
        jit.as_kernel_arg(np.empty((WIN_DEPTH_MAX, states.shape[1]), np.int16)),  # path
        jit.as_kernel_arg(np.empty((WIN_DEPTH_MAX, board.actions.size), np.uint16)),  # lists
        jit.as_kernel_arg(np.empty(WIN_DEPTH_MAX, np.int64)),  # untried
        jit.as_kernel_arg(wins),
    )
    return wins.view(np.bool_)


@cache
def _build_bitboard_tables(board: Board) -> IntArray:
    """Build the `tables` of kernels/bitboard.py. A board that is too large gets only BOARD = 0."""
    if board.cell_count > bitboard.CELLS:
        return np.zeros(1, np.int64)
    tables = [0] * bitboard.TABLE_WORDS
    tables[bitboard.BOARD] = _to_bits(range(board.cell_count))

    # The tables of rays.
    for cell in range(board.cell_count):
        for axis, (x, y) in enumerate(board.axes):
            for table, step in (bitboard.RAY_UP, (x, y)), (bitboard.RAY_DOWN, (-x, -y)):
                number = cell * len(board.directions) + board.directions.index(step)
                ray = board.ray_to[board.ray_start[number] : board.ray_start[number + 1]].tolist()
                tables[table + cell * bitboard.DIRECTIONS + axis] = _to_bits(ray)
                for i, other in enumerate(ray):
                    tables[bitboard.BETWEEN + cell * bitboard.CELLS + other] = _to_bits(ray[:i])
                    tables[bitboard.BEYOND + cell * bitboard.CELLS + other] = _to_bits(ray[i + 1 :])
                    tables[bitboard.DISTANT + cell * bitboard.HEIGHTS + i + 1] |= _to_bits(ray[i:])

    # The tables of steps map each byte of a bitboard to the neighbours of its cells. Add a cell's neighbours to the
    # entry of every byte value in which the cell's bit is set.
    border_steps = geometry.SQUARE_DIRS if board.shape.border_grows else ()
    border = geometry.build_neighbour_table(board.cells, board.index, border_steps)
    for table, neighbours in (bitboard.SIDE_STEP, board.neighbours), (bitboard.BORDER_STEP, border):
        for cell, others in enumerate(neighbours.tolist()):
            cells = _to_bits(other for other in others if other < board.cell_count)
            for byte in range(256):
                if byte >> cell % 8 & 1:
                    tables[table + cell // 8 * 256 + byte] |= cells
    return np.array(tables, np.uint64).view(np.int64)


def _to_bits(cells: Iterable[int]) -> int:
    return sum(1 << cell for cell in cells)
