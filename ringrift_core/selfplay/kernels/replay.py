"""Replays recorded choices: the states at those with a policy target, the endings, and what a net sees.

Nothing recorded is trusted: a choice is carried out only when it is legal, and what does not fit is reported by game
as one of the problems below. Array bounds are the caller's responsibility (selfplay/shard_replay.py).
"""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.decisions import apply_action, play_forced_decisions
from ringrift_core.game.rules.hashing import state_hash
from ringrift_core.game.rules.jit import Rows, Table, Words, entry, kernel
from ringrift_core.game.rules.observation import observe_cells, observe_globals
from ringrift_core.game.rules.victory import seat_rank

# flags of a choice
FULL = 1  # fully searched: the choice has a policy target, and so becomes a sample
OPENING = 2  # a random decision of the opening
EXPLORED = 4  # sampled from the search's policy, and not the best decision

# problems
NO_PROBLEM = 0
ENDED_EARLY = 1  # the game is over before this choice
ILLEGAL = 2  # the choice is not legal
WRONG_LENGTH = 3  # the policy target and the legal list differ in length
UNFINISHED = 4  # the game continues after its last choice

# columns of an ending; ranks by agent follow
HASH = 0
WINNER = 1
REASON = 2
PLIES = 3
RANKS = 4


@kernel
def binary_search_contains(ids: Words, count: int, action: int) -> bool:
    """True when an ascending list holds the id."""
    low = 0
    high = count
    while low < high:
        middle = (low + high) // 2
        if ids[middle] < action:
            low = middle + 1
        else:
            high = middle
    return low < count and ids[low] == action


@kernel
def write_ending(geometry: Table, state: Words, ending: Words) -> None:
    """Write hash, winning agent, reason, plies and the ranks by agent."""
    ending[HASH] = state_hash(geometry, state)
    ending[WINNER] = state[at.AGENT + state[at.WINNER]]
    ending[REASON] = state[at.REASON]
    ending[PLIES] = state[at.PLY]
    for seat in range(1, state[at.SEATS] + 1):
        ending[RANKS + state[at.AGENT + seat] - 1] = seat_rank(state, seat)


@entry("g s s ids ids flags longs ids longs longs states states ids longs_rows longs_rows")
def replay_games(
    geometry: Table,
    start: Words,
    scratch: Words,
    out: Words,
    choices: Words,
    flags: Words,
    offsets: Words,
    policy_counts: Words,
    row_offsets: Words,
    id_offsets: Words,
    finals: Rows,
    rows: Rows,
    legal: Words,
    endings: Rows,
    problems: Rows,
) -> None:
    """Replay games; choices[offsets[i] : offsets[i + 1]] are those of game i.

    Writes the final state finals[i] and endings[i], and for each sample the state rows[row] and its legal list
    legal[id_offsets[row] : id_offsets[row + 1]]; problems[i] is the problem and the number of its choice.
    """
    for i in range(len(offsets) - 1):
        state = finals[i]
        for k in range(len(start)):
            state[k] = start[k]

        row = row_offsets[i]
        problem = NO_PROBLEM
        choice_index = offsets[i]
        while problem == NO_PROBLEM and choice_index < offsets[i + 1]:
            count = play_forced_decisions(geometry, state, scratch, out)
            action = choices[choice_index]
            if count == 0:
                problem = ENDED_EARLY
            elif not binary_search_contains(out, count, action):
                problem = ILLEGAL
            elif flags[choice_index] & FULL:
                if policy_counts[row] == count:
                    for k in range(len(state)):
                        rows[row][k] = state[k]
                    for k in range(count):
                        legal[id_offsets[row] + k] = out[k]
                    row += 1
                else:
                    problem = WRONG_LENGTH
            if problem == NO_PROBLEM:
                apply_action(geometry, state, scratch, out, action)
                choice_index += 1

        if problem == NO_PROBLEM and play_forced_decisions(geometry, state, scratch, out) != 0:
            problem = UNFINISHED
        if problem == NO_PROBLEM:
            write_ending(geometry, state, endings[i])
        problems[i][0] = problem
        problems[i][1] = choice_index - offsets[i]


@entry("g states bytes states")
def observe_samples(geometry: Table, rows: Rows, cells: Rows, values: Rows) -> None:
    """Write the cell fields and the global fields of each state, as GameBatch.observe does."""
    for i in range(len(rows)):
        observe_cells(geometry, rows[i], cells[i])
        observe_globals(rows[i], values[i])
