"""Recovery: a player without stacks slides a marker and frees a buried ring (R110-R115).

A slide is one to three decisions: RAY (the slide), LINE_ALL or LINE_SEG when the line is longer than needed, ELIM
(the stack that gives up a ring). Until the last of them the board is untouched; the open decision is stored in
the PENDING fields, so the eligible stacks are those before the slide.
"""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules import stack_operations as stack_ops
from ringrift_core.game.rules.jit import Table, Words, kernel
from ringrift_core.game.rules.marker_lines import collapse_along, next_cell_on_axis


@kernel
def can_recover(state: Words) -> bool:
    """True when the mover controls no stack, but has a marker and a buried ring (R110)."""
    seat = state[at.PLAYER]
    return state[at.STACKS + seat] == 0 and state[at.MARKERS + seat] > 0 and state[at.RINGS + seat] > 0


@kernel
def line_after_slide(geometry: Table, state: Words, source: int, landing: int, axis: int) -> tuple[int, int]:
    """(first cell, length) of the mover's run through `landing` along `axis` once the marker has slid there."""
    seat = state[at.PLAYER]
    previous = geometry[at.AXIS_PREV]
    first = landing
    before = geometry[previous + first * geometry[at.AXES] + axis]
    while state[at.CODE + before] == seat and before != source:
        first = before
        before = geometry[previous + first * geometry[at.AXES] + axis]
    length = 0
    cell = first
    while cell == landing or (state[at.CODE + cell] == seat and cell != source):
        length += 1
        cell = next_cell_on_axis(geometry, cell, axis)
    return first, length


@kernel
def longest_line_axis(geometry: Table, state: Words, source: int, landing: int) -> int:
    """Axis of the longest eligible run after the slide (the first of equal ones), NONE without one (R112)."""
    best = at.NONE
    longest = state[at.LINE_LENGTH] - 1
    for axis in range(geometry[at.AXES]):
        length = line_after_slide(geometry, state, source, landing, axis)[1]
        if length > longest:
            best = axis
            longest = length
    return best


@kernel
def list_slides(geometry: Table, state: Words, out: Words) -> int:
    """List the RAY ids of all slides, then the skip, and return their number (R112)."""
    count = 0
    # The first pass lists slides that form a line. Only if there is none, the second lists fallbacks and strikes.
    for needs_line in range(1, -1, -1):
        if count > 0:
            break
        for source in range(geometry[at.CELLS]):
            if state[at.CODE + source] != state[at.PLAYER]:
                continue
            for direction in range(geometry[at.DIRS]):
                slot = geometry[at.RAY_START] + source * geometry[at.DIRS] + direction
                ray = geometry[slot]
                if ray == geometry[slot + 1]:
                    continue
                landing = geometry[geometry[at.RAY_TO] + ray]
                code = state[at.CODE + landing]
                if needs_line == 1:
                    is_legal = code == at.EMPTY and longest_line_axis(geometry, state, source, landing) != at.NONE
                else:
                    is_legal = code == at.EMPTY or at.STACK < code <= at.STACK_LAST
                if is_legal:
                    out[count] = geometry[at.RAY_ID] + ray
                    count += 1
    out[count] = geometry[at.SPECIAL_ID] + at.SKIP_RECOVERY
    return count + 1


@kernel
def list_line_options(geometry: Table, state: Words, out: Words) -> int:
    """Write LINE_ALL and the windows through the destination, for the longest run of the open slide (R112)."""
    source = state[at.PENDING_FROM]
    landing = state[at.PENDING_TO]
    axis = longest_line_axis(geometry, state, source, landing)
    first, length = line_after_slide(geometry, state, source, landing, axis)
    line_length = state[at.LINE_LENGTH]
    out[0] = geometry[at.LINE_ALL_ID] + first * geometry[at.AXES] + axis
    count = 1

    landing_index = 0
    cell = first
    while cell != landing:
        landing_index += 1
        cell = next_cell_on_axis(geometry, cell, axis)

    cell = first
    for i in range(length - line_length + 1):
        if i <= landing_index < i + line_length:
            out[count] = geometry[at.LINE_SEG_ID] + cell * geometry[at.AXES] + axis
            count += 1
        cell = next_cell_on_axis(geometry, cell, axis)
    return count


@kernel
def list_extractions(geometry: Table, state: Words, out: Words) -> int:
    """Write ELIM for every stack that holds a buried ring of the mover (R113, R114)."""
    count = 0
    for cell in range(geometry[at.CELLS]):
        code = state[at.CODE + cell]
        if at.STACK < code <= at.STACK_LAST and stack_ops.has_buried_ring(geometry, state, cell, state[at.PLAYER]):
            out[count] = geometry[at.ELIM_ID] + cell
            count += 1
    return count


@kernel
def record_pending_slide(geometry: Table, state: Words, ray: int) -> None:
    """Record the slide; what is decided next depends on the longest line it would form."""
    source = geometry[geometry[at.RAY_FROM] + ray]
    landing = geometry[geometry[at.RAY_TO] + ray]
    state[at.PENDING_FROM] = source
    state[at.PENDING_TO] = landing
    state[at.PENDING] = at.EXTRACTION
    if state[at.CODE + landing] == at.EMPTY:
        axis = longest_line_axis(geometry, state, source, landing)
        if axis != at.NONE:
            length = line_after_slide(geometry, state, source, landing, axis)[1]
            if length > state[at.LINE_LENGTH]:
                state[at.PENDING] = at.LINE_OPTION


@kernel
def apply_slide(geometry: Table, state: Words) -> None:
    """Carry out the pending slide or strike. The caller handles the payment."""
    source = state[at.PENDING_FROM]
    landing = state[at.PENDING_TO]
    stack_ops.remove_marker(state, source)
    if state[at.CODE + landing] == at.EMPTY:
        stack_ops.put_marker(state, landing, state[at.PLAYER])
    else:
        stack_ops.eliminate_top(geometry, state, landing)  # stack strike (R112)
    state[at.PENDING] = 0
    state[at.PENDING_FROM] = at.NONE
    state[at.PENDING_TO] = at.NONE
    state[at.RECOVERY_TURN] = 1


@kernel
def collapse_partial_line(geometry: Table, state: Words, cell: int, axis: int) -> None:
    """Finish a slide with option 2, which collapses the chosen window of the line at no cost."""
    apply_slide(geometry, state)
    collapse_along(geometry, state, cell, axis, state[at.LINE_LENGTH])


@kernel
def finish_slide_extraction(geometry: Table, state: Words, cell: int) -> None:
    """Finish a slide that costs a ring from `cell` (option 1, fallback or strike), and collapse its line if any."""
    source = state[at.PENDING_FROM]
    landing = state[at.PENDING_TO]
    if state[at.CODE + landing] == at.EMPTY:
        for axis in range(geometry[at.AXES]):
            first, length = line_after_slide(geometry, state, source, landing, axis)
            if length >= state[at.LINE_LENGTH]:
                apply_slide(geometry, state)
                collapse_along(geometry, state, first, axis, length)
                stack_ops.extract_lowest_ring(geometry, state, cell)
                return
    apply_slide(geometry, state)
    stack_ops.extract_lowest_ring(geometry, state, cell)
