"""Symmetries of the board, acting on states and on decisions.

PLACE, RAY and ELIM ids move with their cells. A LINE or REGION id names a cell that depends on the state (the first
cell of a run, the lowest of a region), so their image needs the state.
"""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import Table, Words, kernel
from ringrift_core.game.rules.marker_lines import marker_run_length, next_cell_on_axis
from ringrift_core.game.rules.recovery import line_after_slide
from ringrift_core.game.rules.territory import queue_region_cells


@kernel
def map_cell(geometry: Table, symmetry: int, cell: int) -> int:
    """Image of a cell; NONE stays NONE."""
    if cell == at.NONE:
        return cell
    return geometry[geometry[at.SYM_CELL] + symmetry * geometry[at.CELLS] + cell]


@kernel
def map_state(geometry: Table, state: Words, symmetry: int, image: Words) -> None:
    """Write the image of state `state` to `image`."""
    for i in range(len(state)):
        image[i] = state[i]
    cell_count = geometry[at.CELLS]
    for cell in range(cell_count):
        image_cell = map_cell(geometry, symmetry, cell)
        image[at.CODE + image_cell] = state[at.CODE + cell]
        for block in range(1, 5):  # height, cap, top ring and bottom ring
            image[at.CODE + 1 + block * cell_count + image_cell] = state[at.CODE + 1 + block * cell_count + cell]
    image[at.MUST_MOVE] = map_cell(geometry, symmetry, state[at.MUST_MOVE])
    image[at.ACTIVE] = map_cell(geometry, symmetry, state[at.ACTIVE])
    image[at.PENDING_FROM] = map_cell(geometry, symmetry, state[at.PENDING_FROM])
    image[at.PENDING_TO] = map_cell(geometry, symmetry, state[at.PENDING_TO])


@kernel
def map_ray(geometry: Table, symmetry: int, ray: int) -> int:
    """Image of a RAY position: the same distance along the image of the direction."""
    dirs = geometry[at.DIRS]
    source = geometry[geometry[at.RAY_FROM] + ray]
    direction = geometry[geometry[at.RAY_DIR] + ray]
    distance = ray - geometry[geometry[at.RAY_START] + source * dirs + direction]
    image_direction = geometry[geometry[at.SYM_DIR] + symmetry * dirs + direction]
    image_source = map_cell(geometry, symmetry, source)
    return geometry[geometry[at.RAY_START] + image_source * dirs + image_direction] + distance


@kernel
def map_line(geometry: Table, state: Words, symmetry: int, index: int, is_whole_line: bool) -> int:
    """Map a LINE id, given as an index into its block of ids."""
    axes = geometry[at.AXES]
    cell = index // axes
    axis = index % axes
    length = state[at.LINE_LENGTH]
    if is_whole_line and state[at.PENDING] == at.LINE_OPTION:
        length = line_after_slide(geometry, state, state[at.PENDING_FROM], state[at.PENDING_TO], axis)[1]
    elif is_whole_line:
        length = marker_run_length(geometry, state, cell, axis)
    last = cell
    for _ in range(length - 1):
        last = next_cell_on_axis(geometry, last, axis)
    # A line is named after its lowest cell, and the symmetry may reverse the line.
    first = min(map_cell(geometry, symmetry, cell), map_cell(geometry, symmetry, last))
    return first * axes + geometry[geometry[at.SYM_AXIS] + symmetry * axes + axis]


@kernel
def map_region(geometry: Table, state: Words, scratch: Words, symmetry: int, index: int) -> int:
    """Map a REGION id, given as an index into its block of ids. A region is named after its lowest cell."""
    relative = index % at.REGION_COLOURS
    size = queue_region_cells(geometry, state, scratch, geometry[at.CELLS] + 1, index // at.REGION_COLOURS, relative)
    lowest = geometry[at.CELLS]
    for i in range(size):
        lowest = min(lowest, map_cell(geometry, symmetry, scratch[i]))
    return lowest * at.REGION_COLOURS + relative


@kernel
def map_action(geometry: Table, state: Words, scratch: Words, symmetry: int, action: int) -> int:
    """Map a decision that is legal in `state` to the corresponding decision in the image of that state."""
    if action >= geometry[at.SPECIAL_ID]:
        return action
    if action >= geometry[at.REGION_ID]:
        return geometry[at.REGION_ID] + map_region(geometry, state, scratch, symmetry, action - geometry[at.REGION_ID])
    if action >= geometry[at.ELIM_ID]:
        return geometry[at.ELIM_ID] + map_cell(geometry, symmetry, action - geometry[at.ELIM_ID])
    if action >= geometry[at.LINE_SEG_ID]:
        return geometry[at.LINE_SEG_ID] + map_line(geometry, state, symmetry, action - geometry[at.LINE_SEG_ID], False)
    if action >= geometry[at.LINE_ALL_ID]:
        return geometry[at.LINE_ALL_ID] + map_line(geometry, state, symmetry, action - geometry[at.LINE_ALL_ID], True)
    if action >= geometry[at.RAY_ID]:
        return geometry[at.RAY_ID] + map_ray(geometry, symmetry, action - geometry[at.RAY_ID])
    cell = action // at.PLACE_MAX
    return map_cell(geometry, symmetry, cell) * at.PLACE_MAX + action % at.PLACE_MAX
