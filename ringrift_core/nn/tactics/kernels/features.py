"""Computes all tactical fields of positions."""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import Rows, Table, Words, entry, kernel
from ringrift_core.game.rules.observation import CELL_FIELDS
from ringrift_core.nn.tactics.kernels import cell_flags as flag
from ringrift_core.nn.tactics.kernels.line_of_sight import compute_ray_views, flag_sight_and_lines
from ringrift_core.nn.tactics.kernels.regions import REGION_ROWS, flag_regions
from ringrift_core.nn.tactics.kernels.threats import flag_stack_moves, flag_threats_to_stack

RAW_FIELDS = len(CELL_FIELDS)
SCRATCH_ROWS = REGION_ROWS  # the other steps need fewer


@kernel
def flag_all_stacks(geometry: Table, state: Words, views: Rows, scratch: Rows, out: Words) -> None:
    """Write the fields LANDING, THREAT and MOBILITY. The first two rows of `scratch` hold the sets of attackers."""
    stacks = scratch[2]
    count = 0
    for cell in range(geometry[at.CELLS]):
        scratch[0][cell] = scratch[1][cell] = 0
        stacks[count] = cell
        count += (state[at.CODE + cell] > at.STACK) & (state[at.CODE + cell] <= at.STACK_LAST)
    for i in range(count):
        flag_threats_to_stack(geometry, state, stacks[i], views, scratch, out)
    for i in range(count):
        flag_stack_moves(geometry, state, stacks[i], views, scratch, out)


@kernel
def write_tactical_fields(geometry: Table, state: Words, views: Rows, scratch: Rows, cells: Words) -> None:
    """Write the tactical fields of one position after the raw ones in cells [fields * cells].

    views [directions, cells + 1] and scratch [SCRATCH_ROWS, cells + 1] are scratch.
    """
    out = cells[RAW_FIELDS * geometry[at.CELLS] :]
    for j in range(len(out)):
        out[j] = 0
    compute_ray_views(geometry, state, views, scratch[0], scratch[1])
    flag_sight_and_lines(geometry, state, views, scratch[0], scratch[1], out)
    flag_all_stacks(geometry, state, views, scratch, out)
    for side in range(2):
        seat = (state[at.PLAYER] - 1 + side) % state[at.SEATS] + 1
        flag_regions(geometry, state, seat, scratch, out[(flag.REGION + side) * geometry[at.CELLS] :])


@entry("g states longs longs_rows longs_rows bytes")
def observe_tactics(geometry: Table, states: Rows, rows: Words, views: Rows, scratch: Rows, cells: Rows) -> None:
    """Write the tactical fields of each row to cells [k, fields * cells]."""
    for i in range(len(rows)):
        write_tactical_fields(geometry, states[rows[i]], views, scratch, cells[i])
