"""The same rules for many games at once: one parallel loop per operation.

Games are rows of `states` [batch, words]; `rows` [k] selects some of them, without repeats. The k games are
cut into chunks, one per row of the scratch arrays `scratch` and `out`; a chunk is one parallel task.
"""

import numba

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.decisions import apply_action, list_legal
from ringrift_core.game.rules.hashing import state_hash
from ringrift_core.game.rules.jit import Rows, Table, Words, entry, kernel
from ringrift_core.game.rules.observation import observe_cells, observe_globals
from ringrift_core.game.rules.symmetry import map_action, map_state
from ringrift_core.game.rules.victory import seat_rank


@entry("g states longs states lists longs", parallel=True)
def legal_many(geometry: Table, states: Rows, rows: Words, scratch: Rows, lists: Rows, counts: Words) -> None:
    """Write the legal ids of each game to lists[row] and their number to counts[row]."""
    for chunk in numba.prange(len(scratch)):
        for i in range(chunk * len(rows) // len(scratch), (chunk + 1) * len(rows) // len(scratch)):
            row = rows[i]
            counts[row] = list_legal(geometry, states[row], scratch[chunk], lists[row])


@kernel
def find_first_illegal(rows: Words, lists: Rows, counts: Words, actions: Words) -> int:
    """The first i for which actions[i] is not in the ascending list of game rows[i]; NONE when all are legal."""
    for i in range(len(rows)):
        ids = lists[rows[i]]
        low = 0
        high = counts[rows[i]]
        while low < high:
            middle = (low + high) // 2
            if ids[middle] < actions[i]:
                low = middle + 1
            else:
                high = middle
        if low == counts[rows[i]] or ids[low] != actions[i]:
            return i
    return at.NONE


@entry("g states longs states lists longs lists longs", parallel=True)
def apply_many(
    geometry: Table, states: Rows, rows: Words, scratch: Rows, out: Rows, actions: Words, lists: Rows, counts: Words
) -> int:
    """Carry out actions[i] in game rows[i], whose legal list is in lists[rows[i]].

    Returns NONE, or the number of the first illegal action; then none is carried out.
    """
    illegal = find_first_illegal(rows, lists, counts, actions)
    if illegal == at.NONE:
        for chunk in numba.prange(len(scratch)):
            for i in range(chunk * len(rows) // len(scratch), (chunk + 1) * len(rows) // len(scratch)):
                apply_action(geometry, states[rows[i]], scratch[chunk], out[chunk], actions[i])
    return illegal


@entry("g states longs states lists longs lists longs", parallel=True)
def advance_many(
    geometry: Table, states: Rows, rows: Words, scratch: Rows, lists: Rows, counts: Words, forced: Rows, played: Words
) -> None:
    """Play forced decisions in each game up to a choice, the end, or a full row of `forced` [k, capacity].

    Leaves the legal list of the state reached in lists[row], counts[row], and in forced[i] the played[i] ids.
    """
    for chunk in numba.prange(len(scratch)):
        for i in range(chunk * len(rows) // len(scratch), (chunk + 1) * len(rows) // len(scratch)):
            row = rows[i]
            state = states[row]
            ids = lists[row]
            forced_count = 0
            counts[row] = list_legal(geometry, state, scratch[chunk], ids)
            while counts[row] == 1 and forced_count < len(forced[i]):
                forced[i][forced_count] = ids[0]
                forced_count += 1
                apply_action(geometry, state, scratch[chunk], ids, ids[0])
                counts[row] = list_legal(geometry, state, scratch[chunk], ids)
            played[i] = forced_count


@entry("lists longs longs ids", parallel=True)
def gather_many(lists: Rows, rows: Words, offsets: Words, ids: Words) -> None:
    """Copy the lists of the given games one after the other into `ids`; list i ends at offsets[i + 1]."""
    for i in numba.prange(len(rows)):
        source = lists[rows[i]]
        first = offsets[i]
        for j in range(offsets[i + 1] - first):
            ids[first + j] = source[j]


@entry("g states longs bytes states", parallel=True)
def observe_many(geometry: Table, states: Rows, rows: Words, cells: Rows, values: Rows) -> None:
    """Write the cell fields [k, fields * cells] and the global fields [k, fields] of each game."""
    for i in numba.prange(len(rows)):
        observe_cells(geometry, states[rows[i]], cells[i])
        observe_globals(states[rows[i]], values[i])


@entry("g states longs longs", parallel=True)
def hash_many(geometry: Table, states: Rows, rows: Words, hashes: Words) -> None:
    """Write the state hash of each game."""
    for i in numba.prange(len(rows)):
        hashes[i] = state_hash(geometry, states[rows[i]])


@entry("states longs longs_rows", parallel=True)
def rank_many(states: Rows, rows: Words, ranks: Rows) -> None:
    """Write the competition ranks of each game, [k, players]."""
    for i in numba.prange(len(rows)):
        state = states[rows[i]]
        for seat in range(1, state[at.SEATS] + 1):
            ranks[i][seat - 1] = seat_rank(state, seat)


@entry("g states longs longs states", parallel=True)
def map_states(geometry: Table, states: Rows, rows: Words, symmetries: Words, images: Rows) -> None:
    """Write the image of each game under its symmetry, [k, words]."""
    for i in numba.prange(len(rows)):
        map_state(geometry, states[rows[i]], symmetries[i], images[i])


@entry("g states longs longs states longs ids", parallel=True)
def map_actions(
    geometry: Table, states: Rows, rows: Words, symmetries: Words, scratch: Rows, offsets: Words, ids: Words
) -> None:
    """Replace ragged legal ids by their images under the symmetry of their game."""
    for chunk in numba.prange(len(scratch)):
        for i in range(chunk * len(rows) // len(scratch), (chunk + 1) * len(rows) // len(scratch)):
            for j in range(offsets[i], offsets[i + 1]):
                ids[j] = map_action(geometry, states[rows[i]], scratch[chunk], symmetries[i], ids[j])
