"""Reads the logits of legal ids from the planes of the policy head, as `PolicyHead` does in PyTorch."""

from collections.abc import Sequence

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import Rows, Table, Words, entry, kernel
from ringrift_core.nn.kernels import arrays
from ringrift_core.nn.kernels.arrays import FloatRows, Floats
from ringrift_core.nn.kernels.encoding import write_action_cells

VECTOR = 16  # length of the source and landing vectors of RAY ids
SCALE = 0.25  # 1 / sqrt(VECTOR), which scales the dot product of the two vectors


@kernel
def read_logit(lookup: Words, reach: Floats, source: Floats, landing: Floats, stride: int) -> float:
    """Return the logit of an id that is not a line or a region, given its row of `PolicyHeadArrays.ids`.

    `source` and `landing` are the planes of its cells, `stride` numbers apart.
    """
    plane = lookup[arrays.PLANE]
    if lookup[arrays.LANDING] == arrays.NONE:
        return source[plane * stride]

    # A RAY id scores the dot product of a vector of its source with a vector of its landing cell.
    product = 0.0
    for i in range(plane, plane + VECTOR):
        product += source[i * stride] * landing[(i + VECTOR) * stride]
    return reach[lookup[arrays.BIAS]] + product * SCALE


@entry("int int g states longs longs lists longs floats_blocks ints_rows floats states floats_rows floats_rows")
def read_net_outputs(
    first: int,
    last: int,
    geometry: Table,
    states: Rows,
    rows: Words,
    slots: Words,
    legal: Rows,
    legal_counts: Words,
    planes: Sequence[FloatRows],
    lookups: Rows,
    reach: Floats,
    scratch: Rows,
    logits: FloatRows,
    values: FloatRows,
) -> None:
    """Write the logits and the values by seat of the positions first .. last - 1 of a batch to their slots.

    `planes` is [k, cells + 1, width]. Its last row has the logits of the SPECIAL ids, and then the win probabilities
    with seats relative to the mover. `legal`, `legal_counts`, `logits` and `values` are indexed by slot.
    """
    for i in range(first, last):
        slot = slots[i]
        state = states[rows[i]]
        for j in range(legal_counts[slot]):
            lookup = lookups[legal[slot][j]]
            members = write_action_cells(geometry, state, scratch[i], legal[slot][j])
            if members == 0:
                landing = planes[i][max(0, lookup[arrays.LANDING])]
                logits[slot][j] = read_logit(lookup, reach, planes[i][lookup[arrays.CELL]], landing, 1)
            else:
                total = 0.0
                for member in range(members):
                    total += planes[i][scratch[i][member]][lookup[arrays.PLANE]]
                logits[slot][j] = total / members

        for offset in range(state[at.SEATS]):
            seat = (state[at.PLAYER] - 1 + offset) % state[at.SEATS]
            values[slot][seat] = planes[i][geometry[at.CELLS]][at.SPECIALS + offset]
