"""Encodes states and legal ids as the arrays that a net takes.

A LINE or REGION id names only one cell of its line or region. The net scores it as the mean over all these cells, its
*members*, so that the naming cell does not matter.
"""

from collections.abc import Sequence

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import Rows, Table, Words, entry, kernel
from ringrift_core.game.rules.marker_lines import marker_run_length, next_cell_on_axis
from ringrift_core.game.rules.observation import observe_cells, observe_globals
from ringrift_core.game.rules.recovery import line_after_slide
from ringrift_core.game.rules.territory import queue_region_cells
from ringrift_core.nn.tactics.kernels.features import RAW_FIELDS, write_tactical_fields


@entry("int int g states longs longs_blocks longs_blocks bytes states")
def observe_states(
    first: int,
    last: int,
    geometry: Table,
    states: Rows,
    rows: Words,
    views: Sequence[Rows],
    scratch: Sequence[Rows],
    cells: Rows,
    values: Rows,
) -> None:
    """Write the cell fields [k, fields * cells] and the global fields [k, fields] of rows[first:last].

    Tactical fields are written if `cells` has space for them. Their `views` and `scratch` have one block for all
    positions, or on a GPU one for each.
    """
    for i in range(first, last):
        state = states[rows[i]]
        observe_cells(geometry, state, cells[i])
        observe_globals(state, values[i])
        if len(cells[i]) > RAW_FIELDS * geometry[at.CELLS]:
            block = i % len(views)
            write_tactical_fields(geometry, state, views[block], scratch[block], cells[i])


@kernel
def write_line_cells(geometry: Table, state: Words, scratch: Words, index: int, is_whole_line: bool) -> int:
    """Write the cells of a LINE id without its base to scratch[0:size]; return the size."""
    cell = index // geometry[at.AXES]
    axis = index % geometry[at.AXES]
    length = state[at.LINE_LENGTH]
    if is_whole_line and state[at.PENDING] == at.LINE_OPTION:
        length = line_after_slide(geometry, state, state[at.PENDING_FROM], state[at.PENDING_TO], axis)[1]
    elif is_whole_line:
        length = marker_run_length(geometry, state, cell, axis)
    for i in range(length):
        scratch[i] = cell
        cell = next_cell_on_axis(geometry, cell, axis)
    return length


@kernel
def write_action_cells(geometry: Table, state: Words, scratch: Words, action: int) -> int:
    """Write the member cells of a LINE or REGION id to scratch[0:size]; return the size, 0 for other ids."""
    if action >= geometry[at.SPECIAL_ID]:
        return 0
    if action >= geometry[at.REGION_ID]:
        index = action - geometry[at.REGION_ID]
        return queue_region_cells(
            geometry, state, scratch, geometry[at.CELLS] + 1, index // at.REGION_COLOURS, index % at.REGION_COLOURS
        )
    if action >= geometry[at.ELIM_ID] or action < geometry[at.LINE_ALL_ID]:
        return 0
    if action >= geometry[at.LINE_SEG_ID]:
        return write_line_cells(geometry, state, scratch, action - geometry[at.LINE_SEG_ID], False)
    return write_line_cells(geometry, state, scratch, action - geometry[at.LINE_ALL_ID], True)


@entry("g states longs states longs ids ints ints")
def list_action_cells(
    geometry: Table,
    states: Rows,
    rows: Words,
    scratch: Rows,
    offsets: Words,
    ids: Words,
    member_of: Words,
    cells: Words,
) -> int:
    """List the members of all ids: their cells in `cells`, and the index of their id in `member_of`.

    Returns the number of members. If that exceeds the length of the arrays, the rest was not written.
    """
    count = 0
    for i in range(len(rows)):
        for position in range(offsets[i], offsets[i + 1]):
            if ids[position] < geometry[at.LINE_ALL_ID]:
                continue
            size = write_action_cells(geometry, states[rows[i]], scratch[0], ids[position])
            for j in range(size):
                if count < len(member_of):
                    member_of[count] = position
                    cells[count] = scratch[0][j]
                count += 1
    return count
