"""Tries all ways to finish a turn, depth first, to find those that win the game."""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.decisions import apply_action, list_legal
from ringrift_core.game.rules.jit import Rows, Table, Words, entry, kernel


@kernel
def step_within_turn(
    geometry: Table, parent_state: Words, state: Words, scratch: Words, out: Words, action: int
) -> int:
    """Play a decision and the forced ones after it, from `parent_state` into `state`.

    Returns the number of legal decisions there, which are listed in `out`, or 0 if the turn has ended.
    """
    for i in range(len(state)):
        state[i] = parent_state[i]
    apply_action(geometry, state, scratch, out, action)
    while state[at.TURN] == parent_state[at.TURN]:
        count = list_legal(geometry, state, scratch, out)
        if count != 1:
            return count
        apply_action(geometry, state, scratch, out, out[0])
    return 0


@kernel
def leads_to_win(
    geometry: Table, root: Words, action: int, tries: int, scratch: Words, path: Rows, lists: Rows, untried: Words
) -> bool:
    """Whether the mover can win in this turn after a decision; gives up after `tries` positions.

    For each depth, `path` has the position, `lists` its decisions and `untried` how many of them are untried.
    """
    depth = 0
    untried[0] = step_within_turn(geometry, root, path[0], scratch, lists[0], action)
    for _ in range(tries):
        state = path[depth]
        if state[at.REASON] != 0 and state[at.AGENT + state[at.WINNER]] == root[at.AGENT + root[at.PLAYER]]:
            return True

        # Backtrack to a position with an untried decision, and play that.
        while depth >= 0 and (untried[depth] == 0 or depth == len(path) - 1):
            depth -= 1
        if depth < 0:
            break
        untried[depth] -= 1
        next_action = lists[depth][untried[depth]]
        untried[depth + 1] = step_within_turn(
            geometry, path[depth], path[depth + 1], scratch, lists[depth + 1], next_action
        )
        depth += 1
    return False


@entry("g states longs ids int s states lists longs flags")
def mark_winning_decisions(
    geometry: Table,
    states: Rows,
    offsets: Words,
    ids: Words,
    tries: int,
    scratch: Words,
    path: Rows,
    lists: Rows,
    untried: Words,
    wins: Words,
) -> None:
    """Write 1 for each legal id that leads to a win in this turn; those of state i begin at offsets[i]."""
    for row in range(len(states)):
        for i in range(offsets[row], offsets[row + 1]):
            wins[i] = int(leads_to_win(geometry, states[row], ids[i], tries, scratch, path, lists, untried))
