"""Decides whether the mover can win before its turn ends.

Ordinary turns on the small boards are searched on bitboards (solver_moves.py). The large boards, recovery
and a few rare endings use the full rules. WIN and NO_WIN are exact; UNKNOWN means that `effort` did not suffice.
"""

from typing import NamedTuple

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.decisions import list_legal
from ringrift_core.game.rules.jit import Rows, Table, Words, entry, kernel, register_named_tuple
from ringrift_core.game.rules.recovery import can_recover
from ringrift_core.search.kernels import solver_frames as fr
from ringrift_core.search.kernels.bitboard import BOARD
from ringrift_core.search.kernels.solver_moves import wins_by_moving
from ringrift_core.search.kernels.winning_decisions import step_within_turn

UNKNOWN = 0
NO_WIN = 1
WIN = 2
POSITIONS_PER_EFFORT = 16  # positions that a search with the full rules may visit per unit of effort


class SolverArrays(NamedTuple):
    """The tables and the scratch memory of the solver."""

    tables: Words  # int64, see bitboard.py
    frames: Words  # int64, see solver_frames.py
    path: Rows  # int16 [depth, words] the states of a search with the full rules
    lists: Rows  # uint16 [depth, actions] their legal decisions
    untried: Words  # int64 [depth] how many of these remain
    scratch: Words  # int16, scratch memory for the rules


register_named_tuple(
    "solver", SolverArrays, tables="longs", frames="longs", path="states", lists="lists", untried="longs", scratch="s"
)


@kernel
def solve_with_full_rules(geometry: Table, state: Words, solver: SolverArrays, lowest_id: int, positions: int) -> int:
    """Search the rest of the turn depth first, through at most `positions` positions, and return the verdict.

    First decisions below `lowest_id` are left out.
    """
    path = solver.path
    lists = solver.lists
    untried = solver.untried
    verdict = NO_WIN
    depth = 0
    untried[0] = list_legal(geometry, state, solver.scratch, lists[0])
    while depth >= 0:
        if untried[depth] == 0:
            depth -= 1
            continue
        untried[depth] -= 1
        action = lists[depth][untried[depth]]
        if action == geometry[at.SPECIAL_ID] + at.SWAP_SIDES or (depth == 0 and action < lowest_id):
            continue
        if positions == 0:
            return UNKNOWN
        positions -= 1

        child_state = path[depth + 1]
        parent_state = path[depth] if depth > 0 else state
        count = step_within_turn(geometry, parent_state, child_state, solver.scratch, lists[depth + 1], action)
        if child_state[at.REASON] != 0 and child_state[at.WINNER] == state[at.PLAYER]:
            return WIN
        if depth + 2 < len(path):
            depth += 1
            untried[depth] = count
        elif count > 0:  # the turn is longer than `path`
            verdict = UNKNOWN
    return verdict


@kernel
def solve_turn(geometry: Table, state: Words, solver: SolverArrays, effort: int) -> int:
    """Return WIN, NO_WIN or UNKNOWN for the mover's turn. The verdict depends only on the state and the effort."""
    frames = solver.frames
    lowest_id = 0
    verdict = NO_WIN

    is_ordinary_turn = state[at.PHASE] <= at.CHAIN and state[at.PENDING] == 0 and state[at.REASON] == 0
    if solver.tables[BOARD] != 0 and is_ordinary_turn:
        fr.load_position(geometry, state, frames)
        if frames[fr.NEEDS_RULES] == 0 and wins_by_moving(state, solver.tables, frames, effort):
            return WIN
        if frames[fr.NEEDS_RULES] == 0 and frames[fr.HAS_MOVED] == 1:
            verdict = UNKNOWN if frames[fr.IS_INCOMPLETE] == 1 else NO_WIN
            if not can_recover(state):
                return verdict
            lowest_id = geometry[at.SPECIAL_ID]  # a recovery starts by skipping the placement

    # The full rules search whatever the bitboards have not covered.
    rules_verdict = solve_with_full_rules(geometry, state, solver, lowest_id, POSITIONS_PER_EFFORT * effort)
    return verdict if rules_verdict == NO_WIN else rules_verdict


@entry("g states solver int flags")
def solve_turns(geometry: Table, states: Rows, solver: SolverArrays, effort: int, verdicts: Words) -> None:
    """Write the verdict for each state."""
    for i in range(len(states)):
        verdicts[i] = solve_turn(geometry, states[i], solver, effort)
