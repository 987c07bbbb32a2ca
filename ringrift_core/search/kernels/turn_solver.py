"""Decides whether the mover can win before its turn ends.

Ordinary turns on the small boards are searched on bitboards (solver_moves.py). The large boards, recovery
and a few rare endings use the full rules. WIN and NO_WIN are exact; UNKNOWN means that `effort` did not suffice.
"""

from typing import NamedTuple

from numba import types

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.decisions import list_legal
from ringrift_core.game.rules.jit import ARGUMENTS, Rows, Table, Words, entry, kernel
from ringrift_core.game.rules.recovery import can_recover
from ringrift_core.search.kernels import solver_frames as tf
from ringrift_core.search.kernels.bitboard import BOARD
from ringrift_core.search.kernels.solver_moves import wins_by_moving
from ringrift_core.search.kernels.winning_decisions import step_within_turn

UNKNOWN = 0
NO_WIN = 1
WIN = 2
POSITIONS_PER_EFFORT = 16  # of a search with the full rules


class SolverArrays(NamedTuple):
    """The tables and the scratch memory of the solver."""

    tables: Words  # int64, see bitboard.py
    frames: Words  # int64, see solver_frames.py
    path: Rows  # int16 [depth, words] the states of a search with the full rules
    lists: Rows  # uint16 [depth, actions] their legal decisions
    untried: Words  # int64 [depth] how many of these remain
    scratch: Words  # int16, of the rules


ARGUMENTS["solver"] = types.NamedTuple(
    tuple(ARGUMENTS[name] for name in ("longs", "longs", "states", "lists", "longs", "s")), SolverArrays
)


@kernel
def solve_with_full_rules(g: Table, s: Words, solver: SolverArrays, lowest_id: int, positions: int) -> int:
    """Try the ways to finish the turn that start with `lowest_id` or a higher decision, depth first."""
    path = solver.path
    lists = solver.lists
    untried = solver.untried
    verdict = NO_WIN
    depth = 0
    untried[0] = list_legal(g, s, solver.scratch, lists[0])
    while depth >= 0:
        if untried[depth] == 0:
            depth -= 1
            continue
        untried[depth] -= 1
        action = lists[depth][untried[depth]]
        if action == g[at.SPECIAL_ID] + at.SWAP_SIDES or (depth == 0 and action < lowest_id):
            continue
        if positions == 0:
            return UNKNOWN
        positions -= 1
        after = path[depth + 1]
        count = step_within_turn(g, path[depth] if depth > 0 else s, after, solver.scratch, lists[depth + 1], action)
        if after[at.REASON] != 0 and after[at.WINNER] == s[at.PLAYER]:
            return WIN
        if depth + 2 < len(path):
            depth += 1
            untried[depth] = count
        elif count > 0:
            verdict = UNKNOWN
    return verdict


@kernel
def solve_turn(g: Table, s: Words, solver: SolverArrays, effort: int) -> int:
    """WIN, NO_WIN or UNKNOWN for a state; the result depends only on the state and the effort."""
    f = solver.frames
    lowest_id = 0
    verdict = NO_WIN
    if solver.tables[BOARD] != 0 and s[at.PHASE] <= at.CHAIN and s[at.PENDING] == 0 and s[at.REASON] == 0:
        tf.load_position(g, s, f)
        if f[tf.NEEDS_RULES] == 0 and wins_by_moving(s, solver.tables, f, effort):
            return WIN
        if f[tf.NEEDS_RULES] == 0 and f[tf.HAS_MOVED] == 1:
            verdict = UNKNOWN if f[tf.IS_INCOMPLETE] == 1 else NO_WIN
            if not can_recover(s):
                return verdict
            lowest_id = g[at.SPECIAL_ID]  # a recovery starts by skipping the placement
    by_rules = solve_with_full_rules(g, s, solver, lowest_id, POSITIONS_PER_EFFORT * effort)
    return verdict if by_rules == NO_WIN else by_rules


@entry("g states solver int flags")
def solve_turns(g: Table, states: Rows, solver: SolverArrays, effort: int, verdicts: Words) -> None:
    """Write the verdict for each state."""
    for i in range(len(states)):
        verdicts[i] = solve_turn(g, states[i], solver, effort)
