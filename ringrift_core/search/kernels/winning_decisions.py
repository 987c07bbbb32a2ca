"""Tries all ways to finish a turn, depth first, to find those that win the game."""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.decisions import apply_action, list_legal
from ringrift_core.game.rules.jit import Rows, Table, Words, entry, kernel


@kernel
def step_within_turn(g: Table, before: Words, s: Words, w: Words, out: Words, action: int) -> int:
    """Set s to the next position with a choice and list it in `out`; return its length, 0 if the turn has ended."""
    for i in range(len(s)):
        s[i] = before[i]
    apply_action(g, s, w, out, action)
    while s[at.TURN] == before[at.TURN]:
        count = list_legal(g, s, w, out)
        if count != 1:
            return count
        apply_action(g, s, w, out, out[0])
    return 0


@kernel
def leads_to_win(
    g: Table, root: Words, action: int, tries: int, w: Words, path: Rows, lists: Rows, left: Words
) -> bool:
    """Whether the mover can win in this turn after a decision; gives up after `tries` positions.

    For each depth, `path` has the position, `lists` its decisions and `left` how many of them are untried.
    """
    depth = 0
    left[0] = step_within_turn(g, root, path[0], w, lists[0], action)
    for _ in range(tries):
        s = path[depth]
        if s[at.REASON] != 0 and s[at.AGENT + s[at.WINNER]] == root[at.AGENT + root[at.PLAYER]]:
            return True
        while depth >= 0 and (left[depth] == 0 or depth == len(path) - 1):
            depth -= 1
        if depth < 0:
            break
        left[depth] -= 1
        left[depth + 1] = step_within_turn(
            g, path[depth], path[depth + 1], w, lists[depth + 1], lists[depth][left[depth]]
        )
        depth += 1
    return False


@entry("g states longs ids int s states lists longs flags")
def mark_winning_decisions(
    g: Table, states: Rows, offsets: Words, ids: Words, tries: int, w: Words, path: Rows, lists: Rows, left: Words,
    wins: Words,
) -> None:  # fmt: skip
    """Write 1 for each legal id that leads to a win in this turn; those of state i begin at offsets[i]."""
    for row in range(len(states)):
        for i in range(offsets[row], offsets[row + 1]):
            wins[i] = int(leads_to_win(g, states[row], ids[i], tries, w, path, lists, left))
