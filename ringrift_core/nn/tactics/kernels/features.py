"""Computes all tactical fields of positions."""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import Rows, Table, Words, entry, kernel
from ringrift_core.game.rules.observation import CELL_FIELDS
from ringrift_core.nn.tactics.kernels import cell_flags as f
from ringrift_core.nn.tactics.kernels.line_of_sight import compute_ray_views, flag_sight_and_lines
from ringrift_core.nn.tactics.kernels.regions import REGION_ROWS, flag_regions
from ringrift_core.nn.tactics.kernels.threats import flag_stack_moves, flag_threats_to_stack

RAW_FIELDS = len(CELL_FIELDS)
SCRATCH_ROWS = REGION_ROWS  # the other steps need fewer


@kernel
def flag_all_stacks(g: Table, s: Words, views: Rows, w: Rows, out: Words) -> None:
    """Write the fields LANDING, THREAT and MOBILITY; the first two rows of `w` become the sets of attackers."""
    stacks = w[2]
    count = 0
    for cell in range(g[at.CELLS]):
        w[0][cell] = w[1][cell] = 0
        stacks[count] = cell
        count += (s[at.CODE + cell] > at.STACK) & (s[at.CODE + cell] <= at.STACK_LAST)
    for i in range(count):
        flag_threats_to_stack(g, s, stacks[i], views, w, out)
    for i in range(count):
        flag_stack_moves(g, s, stacks[i], views, w, out)


@entry("g states longs longs_rows longs_rows bytes")
def observe_tactics(g: Table, states: Rows, rows: Words, views: Rows, w: Rows, cells: Rows) -> None:
    """Write the tactical fields after the raw ones in cells [k, fields * cells].

    views [directions, cells + 1] and w [SCRATCH_ROWS, cells + 1] are scratch.
    """
    for i in range(len(rows)):
        s = states[rows[i]]
        out = cells[i][RAW_FIELDS * g[at.CELLS] :]
        for j in range(len(out)):
            out[j] = 0
        compute_ray_views(g, s, views, w[0], w[1])
        flag_sight_and_lines(g, s, views, w[0], w[1], out)
        flag_all_stacks(g, s, views, w, out)
        for side in range(2):
            seat = (s[at.PLAYER] - 1 + side) % s[at.SEATS] + 1
            flag_regions(g, s, seat, w, out[(f.REGION + side) * g[at.CELLS] :])
