"""The kernels that Python calls for one game; those for many games are in batch_ops.py."""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.decisions import apply_action, list_legal
from ringrift_core.game.rules.hashing import state_hash
from ringrift_core.game.rules.jit import Table, Words, entry
from ringrift_core.game.rules.marker_lines import marker_run_length
from ringrift_core.game.rules.phase_transitions import begin_turn
from ringrift_core.game.rules.recovery import longest_line_axis
from ringrift_core.game.rules.territory import REGION, claim_queued_cells, queue_region_cells
from ringrift_core.game.rules.victory import seat_rank


@entry("g s")
def begin_game(geometry: Table, state: Words) -> None:
    """Start the first turn of a position (the last-player tracking of its first seat included)."""
    begin_turn(geometry, state)


@entry("g s s ids")
def legal_decisions(geometry: Table, state: Words, scratch: Words, out: Words) -> int:
    """Write the legal ids [<= actions], ascending; return how many."""
    return list_legal(geometry, state, scratch, out)


@entry("g s s ids int")
def apply_decision(geometry: Table, state: Words, scratch: Words, out: Words, action: int) -> None:
    """Carry out one decision that is known to be legal."""
    apply_action(geometry, state, scratch, out, action)


@entry("g s s int")
def region_cells(geometry: Table, state: Words, scratch: Words, action: int) -> int:
    """Write the cells of a REGION id into scratch[0:size], unsorted; return the size."""
    index = action - geometry[at.REGION_ID]
    labels = geometry[at.CELLS] + 1
    return queue_region_cells(geometry, state, scratch, labels, index // at.REGION_COLOURS, index % at.REGION_COLOURS)


@entry("g s s int")
def claim_cells(geometry: Table, state: Words, scratch: Words, size: int) -> None:
    """Claim the cells in scratch[0:size] as a region, without checking that the claim is legal."""
    labels = geometry[at.CELLS] + 1
    for cell in range(labels):
        scratch[labels + cell] = 0
    for i in range(size):
        scratch[labels + scratch[i]] = REGION
    claim_queued_cells(geometry, state, scratch, labels, size)
    state[at.REGION_DUE] = 1
    state[at.ACTED] = 1


@entry("g s int int")
def run_length(geometry: Table, state: Words, cell: int, axis: int) -> int:
    """Number of consecutive markers of the mover from `cell` on along `axis`."""
    return marker_run_length(geometry, state, cell, axis)


@entry("g s int int")
def slide_forms_line(geometry: Table, state: Words, source: int, landing: int) -> bool:
    """True when a slide to an empty cell puts the marker on an eligible run."""
    return longest_line_axis(geometry, state, source, landing) != at.NONE


@entry("g s")
def hash_state(geometry: Table, state: Words) -> int:
    """The state hash."""
    return state_hash(geometry, state)


@entry("s s")
def ranking(state: Words, out: Words) -> None:
    """Write the competition rank of seats 1..n into out[0:n]."""
    for seat in range(1, state[at.SEATS] + 1):
        out[seat - 1] = seat_rank(state, seat)
