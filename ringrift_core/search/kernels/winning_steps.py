"""Reconstructs the decisions of a turn for which the turn solver has proven a win."""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.decisions import apply_action, play_forced_decisions
from ringrift_core.game.rules.jit import Rows, Table, Words, entry, kernel
from ringrift_core.search.kernels.turn_solver import WIN, SolverArrays, solve_turn

EFFORT_STEPS = 3  # low efforts come first: they are fast, and find the short wins
EFFORT_STEP_BITS = 4  # each effort is 16 times the previous one
NO_DECISION = -1


@kernel
def play_into(geometry: Table, state: Words, child: Words, scratch: Words, out: Words, decision: int) -> bool:
    """Play a decision and the forced ones after it into `child`. Return whether the mover has kept its seat."""
    for i in range(len(state)):
        child[i] = state[i]
    apply_action(geometry, child, scratch, out, decision)
    play_forced_decisions(geometry, child, scratch, out)
    return child[at.AGENT + state[at.PLAYER]] == state[at.AGENT + state[at.PLAYER]]


@entry("g s s lists solver int")
def find_winning_step(
    geometry: Table, state: Words, child: Words, lists: Rows, solver: SolverArrays, effort: int
) -> int:
    """Play the forced decisions of `state`, and return a decision after which the mover still wins in this turn.

    Returns NO_DECISION if the game is over or the solver finds none. `child` and two `lists` are scratch memory.
    """
    decisions = lists[0]
    count = play_forced_decisions(geometry, state, solver.scratch, decisions)
    if count == 0 or solve_turn(geometry, state, solver, effort) != WIN:
        return NO_DECISION

    for i in range(count):
        keeps_seat = play_into(geometry, state, child, solver.scratch, lists[1], decisions[i])
        if keeps_seat and child[at.WINNER] == state[at.PLAYER]:
            return decisions[i]

    # No decision wins at once, so find one after which the solver still finds a win in this turn.
    for step in range(EFFORT_STEPS - 1, -1, -1):
        step_effort = max(1, effort >> EFFORT_STEP_BITS * step)
        for i in range(count):
            keeps_seat = play_into(geometry, state, child, solver.scratch, lists[1], decisions[i])
            is_in_turn = keeps_seat and child[at.REASON] == 0 and child[at.TURN] == state[at.TURN]
            if is_in_turn and solve_turn(geometry, child, solver, step_effort) == WIN:
                return decisions[i]
    return NO_DECISION
