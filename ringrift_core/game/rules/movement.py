"""Moves, captures and what they leave behind (R090-R103).

One RAY id names both: a capture has exactly one stack between departure and landing, a move has none.
"""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules import stack_operations as stack_ops
from ringrift_core.game.rules.jit import Table, Words, kernel
from ringrift_core.game.rules.stack_operations import cap_height, height


@kernel
def first_obstacle(geometry: Table, state: Words, pos: int, end: int) -> int:
    """First of the ray positions pos..end-1 that holds a stack or is collapsed; `end` when all are free."""
    while pos < end and state[at.CODE + geometry[geometry[at.RAY_TO] + pos]] <= at.MARKER_LAST:
        pos += 1
    return pos


@kernel
def is_capturable(geometry: Table, state: Words, pos: int, end: int, cap: int) -> bool:
    """True when the obstacle at ray position `pos` is a stack that a cap of `cap` may capture (R101)."""
    if pos == end:
        return False
    target = geometry[geometry[at.RAY_TO] + pos]
    return state[at.CODE + target] <= at.STACK_LAST and cap_height(geometry, state, target) <= cap


@kernel
def can_move_along(geometry: Table, state: Words, cell: int, direction: int, stack_height: int, cap: int) -> bool:
    """True when a stack of this height and cap on `cell` has a move or capture along one ray."""
    slot = geometry[at.RAY_START] + cell * geometry[at.DIRS] + direction
    start = geometry[slot]
    end = geometry[slot + 1]
    scan_end = min(start + stack_height, end)  # no need to look further than the height (R091)
    obstacle = first_obstacle(geometry, state, start, scan_end)
    if obstacle - start >= stack_height:
        return True

    # A capture needs a free cell behind the target, at a distance of at least the height.
    if obstacle == scan_end or not is_capturable(geometry, state, obstacle, end, cap):
        return False
    next_obstacle = first_obstacle(geometry, state, obstacle + 1, max(scan_end, min(obstacle + 2, end)))
    return next_obstacle > obstacle + 1 and next_obstacle - start >= stack_height


@kernel
def can_move_or_capture(geometry: Table, state: Words, cell: int, stack_height: int, cap: int) -> bool:
    """True when a stack of this height and cap on `cell` has any move or capture (R081, R091, R101)."""
    for direction in range(geometry[at.DIRS]):
        if can_move_along(geometry, state, cell, direction, stack_height, cap):
            return True
    return False


@kernel
def has_movable_stack(geometry: Table, state: Words, seat: int) -> bool:
    """True when some stack that `seat` controls has a move or capture."""
    if state[at.STACKS + seat] == 0:
        return False
    for cell in range(geometry[at.CELLS]):
        if state[at.CODE + cell] != at.STACK + seat:
            continue
        if can_move_or_capture(geometry, state, cell, height(geometry, state, cell), cap_height(geometry, state, cell)):
            return True
    return False


@kernel
def list_stack_moves(geometry: Table, state: Words, cell: int, include_moves: bool, out: Words, count: int) -> int:
    """Append the RAY ids of a stack's captures, and optionally its moves, to `out`. Return the new count."""
    stack_height = height(geometry, state, cell)
    cap = cap_height(geometry, state, cell)
    ray_id = geometry[at.RAY_ID]
    slot = geometry[at.RAY_START] + cell * geometry[at.DIRS]
    for direction in range(geometry[at.DIRS]):
        start = geometry[slot + direction]
        end = geometry[slot + direction + 1]
        obstacle = first_obstacle(geometry, state, start, end)
        if include_moves:
            for pos in range(start + stack_height - 1, obstacle):  # R091: distance at least the height
                out[count] = ray_id + pos
                count += 1
        if is_capturable(geometry, state, obstacle, end, cap):
            first_landing = max(obstacle + 1, start + stack_height - 1)
            for pos in range(first_landing, first_obstacle(geometry, state, obstacle + 1, end)):
                out[count] = ray_id + pos
                count += 1
    return count


@kernel
def list_movement(geometry: Table, state: Words, out: Words, count: int) -> int:
    """Append every move and capture of the mover in the movement phase (R090, R101); return the new count."""
    forced_cell = state[at.MUST_MOVE]
    if forced_cell != at.NONE:  # R080: after a placement only that stack
        return list_stack_moves(geometry, state, forced_cell, True, out, count)
    own_stack_code = at.STACK + state[at.PLAYER]
    if state[at.STACKS + state[at.PLAYER]] == 0:
        return count
    for cell in range(geometry[at.CELLS]):
        if state[at.CODE + cell] == own_stack_code:
            count = list_stack_moves(geometry, state, cell, True, out, count)
    return count


@kernel
def can_capture_from(geometry: Table, state: Words, cell: int) -> bool:
    """True when the stack on `cell` has a legal capture (R101, R103)."""
    stack_height = height(geometry, state, cell)
    cap = cap_height(geometry, state, cell)
    slot = geometry[at.RAY_START] + cell * geometry[at.DIRS]
    for direction in range(geometry[at.DIRS]):
        start = geometry[slot + direction]
        end = geometry[slot + direction + 1]
        obstacle = first_obstacle(geometry, state, start, end)
        if is_capturable(geometry, state, obstacle, end, cap):
            next_obstacle = first_obstacle(geometry, state, obstacle + 1, end)
            if next_obstacle > obstacle + 1 and next_obstacle - start >= stack_height:
                return True
    return False


@kernel
def flip_passed_markers(geometry: Table, state: Words, first: int, last: int) -> int:
    """Collapse the mover's markers on ray positions first..last-1, and flip those of opponents (R092).

    Returns the cell of the stack passed on the way (the capture target), NONE if there is none.
    """
    seat = state[at.PLAYER]
    target = at.NONE
    for pos in range(first, last):
        cell = geometry[geometry[at.RAY_TO] + pos]
        code = state[at.CODE + cell]
        if code == at.EMPTY:
            continue
        if code > at.MARKER_LAST:
            target = cell
        elif code == seat:
            stack_ops.collapse_cell(state, cell, seat)
        else:
            stack_ops.remove_marker(state, cell)
            stack_ops.put_marker(state, cell, seat)
    return target


@kernel
def move_or_capture(geometry: Table, state: Words, ray: int) -> bool:
    """Carry out the move or capture of RAY position `ray`; return True when it was a capture."""
    source = geometry[geometry[at.RAY_FROM] + ray]
    landing = geometry[geometry[at.RAY_TO] + ray]
    start = geometry[geometry[at.RAY_START] + source * geometry[at.DIRS] + geometry[geometry[at.RAY_DIR] + ray]]
    target = flip_passed_markers(geometry, state, start, ray)
    on_marker = state[at.CODE + landing] != at.EMPTY
    if on_marker:
        stack_ops.remove_marker(state, landing)
    stack_ops.move_stack(geometry, state, source, landing)
    stack_ops.put_marker(state, source, state[at.PLAYER])
    if target != at.NONE:
        stack_ops.append_bottom(geometry, state, landing, stack_ops.pop_top_ring(geometry, state, target))
    if on_marker:  # R092, R102: the top ring pays for the marker
        stack_ops.eliminate_top(geometry, state, landing)
    return target != at.NONE
