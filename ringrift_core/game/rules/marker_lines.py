"""Lines of the mover's markers and their collapse (R120-R123)."""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import Table, Words, kernel
from ringrift_core.game.rules.stack_operations import collapse_cell


@kernel
def next_cell_on_axis(geometry: Table, cell: int, axis: int) -> int:
    """The next cell along an axis (CELLS when that leaves the board)."""
    return geometry[geometry[at.AXIS_NEXT] + cell * geometry[at.AXES] + axis]


@kernel
def marker_run_length(geometry: Table, state: Words, cell: int, axis: int) -> int:
    """Number of consecutive markers of the mover from `cell` on."""
    seat = state[at.PLAYER]
    count = 0
    while state[at.CODE + cell] == seat:
        count += 1
        cell = next_cell_on_axis(geometry, cell, axis)
    return count


@kernel
def is_run_start(geometry: Table, state: Words, cell: int, axis: int) -> bool:
    """True when the mover's marker on `cell` is the first of its run along the axis."""
    before = geometry[geometry[at.AXIS_PREV] + cell * geometry[at.AXES] + axis]
    return state[at.CODE + before] != state[at.PLAYER]


@kernel
def list_line_actions(geometry: Table, state: Words, out: Words) -> int:
    """Write LINE_ALL for every eligible run and LINE_SEG for every window of a longer one (R121, R122)."""
    seat = state[at.PLAYER]
    line_length = state[at.LINE_LENGTH]
    count = 0
    has_longer_run = False
    if state[at.MARKERS + seat] < line_length:
        return count

    for cell in range(geometry[at.CELLS]):
        if state[at.CODE + cell] != seat:
            continue
        for axis in range(geometry[at.AXES]):
            if is_run_start(geometry, state, cell, axis):
                run_length = marker_run_length(geometry, state, cell, axis)
                if run_length >= line_length:
                    out[count] = geometry[at.LINE_ALL_ID] + cell * geometry[at.AXES] + axis
                    count += 1
                    has_longer_run = has_longer_run or run_length > line_length

    # A second pass keeps the ids ascending: all LINE_SEG ids are above the LINE_ALL ids.
    if has_longer_run:
        for cell in range(geometry[at.CELLS]):
            if state[at.CODE + cell] != seat:
                continue
            for axis in range(geometry[at.AXES]):
                run_length = marker_run_length(geometry, state, cell, axis)
                if run_length < line_length:
                    continue
                if run_length > line_length or not is_run_start(geometry, state, cell, axis):
                    out[count] = geometry[at.LINE_SEG_ID] + cell * geometry[at.AXES] + axis
                    count += 1
    return count


@kernel
def has_line(geometry: Table, state: Words) -> bool:
    """True when the mover has an eligible line."""
    seat = state[at.PLAYER]
    line_length = state[at.LINE_LENGTH]
    if state[at.MARKERS + seat] < line_length:
        return False
    for cell in range(geometry[at.CELLS]):
        if state[at.CODE + cell] != seat:
            continue
        for axis in range(geometry[at.AXES]):
            if (
                is_run_start(geometry, state, cell, axis)
                and marker_run_length(geometry, state, cell, axis) >= line_length
            ):
                return True
    return False


@kernel
def collapse_along(geometry: Table, state: Words, cell: int, axis: int, count: int) -> None:
    """Collapse `count` cells from `cell` on along the axis to the mover."""
    for _ in range(count):
        collapse_cell(state, cell, state[at.PLAYER])
        cell = next_cell_on_axis(geometry, cell, axis)
