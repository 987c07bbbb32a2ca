"""Pocket threats: a stack's next move shuts it into a small pocket, so that its owner may claim the rest.

The strongest threat there is (R142): a seat with all its stacks in a pocket behind its own markers claims everything
outside, with every ring there, and usually wins at once.
"""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import Table, Words, kernel
from ringrift_core.game.rules.movement import first_obstacle
from ringrift_core.players.kernels.claims import count_open_neighbour_groups, open_direction_mask

POCKET_MAX = 6  # most cells of a pocket; a larger one takes so many markers that the search would be too expensive
BITS_PER_SEAT = 4  # the stack counts of all seats are packed into one integer
SEAT_MASK = (1 << BITS_PER_SEAT) - 1


@kernel
def count_closed_sides(geometry: Table, mask: int) -> int:
    """Count the sides of a cell that markers, territory or the edge close, given its `open_direction_mask`."""
    dirs = geometry[at.DIRS]
    count = 0
    for direction in range(0, dirs, dirs // geometry[at.SIDES]):
        count += 1 - ((mask >> direction) & 1)
    return count


@kernel
def has_pocket_threat(
    geometry: Table, state: Words, scratch: Words, cell: int, seat: int, stack_height: int, marked: int, mask: int
) -> bool:
    """True when a stack of this height on `cell` can shut itself in so that `seat` may claim the rest.

    `marked` is a cell taken to hold a marker of the seat, or NONE; `mask` the open directions of `cell` for the seat.
    """
    if marked == at.NONE and count_open_neighbour_groups(geometry, mask) < 2:
        return False
    dirs = geometry[at.DIRS]
    for direction in range(0, dirs, dirs // geometry[at.SIDES]):
        if (mask >> direction) & 1 == 1:
            start = geometry[geometry[at.RAY_TO] + geometry[geometry[at.RAY_START] + cell * dirs + direction]]
            if start == marked:
                continue
            size = flood_pocket(geometry, state, scratch, cell, marked, start, seat)
            if (
                size <= POCKET_MAX
                and can_claim_outside(state, scratch, size, seat)
                and can_reach_pocket(geometry, state, scratch, cell, stack_height, size)
            ):
                return True
    return False


@kernel
def can_create_pocket_threat(
    geometry: Table, state: Words, scratch: Words, cell: int, seat: int, stack_height: int
) -> bool:
    """True when the shortest move of the stack in some direction creates a pocket threat."""
    slot = geometry[at.RAY_START] + cell * geometry[at.DIRS]
    for direction in range(geometry[at.DIRS]):
        start = geometry[slot + direction]
        end = start + stack_height
        if end > geometry[slot + direction + 1] or first_obstacle(geometry, state, start, end) < end:
            continue
        landing = geometry[geometry[at.RAY_TO] + end - 1]
        if state[at.CODE + landing] != at.EMPTY:
            continue
        mask = open_direction_mask(geometry, state, landing, seat)
        if count_closed_sides(geometry, mask) == 0:
            continue
        if has_pocket_threat(geometry, state, scratch, landing, seat, stack_height, cell, mask):
            return True
    return False


@kernel
def flood_pocket(geometry: Table, state: Words, scratch: Words, cell: int, marked: int, start: int, seat: int) -> int:
    """Queue the open cells connected with `start`, as if `cell` and `marked` held markers of the seat.

    Returns their number. The fill stops early once that exceeds POCKET_MAX.
    """
    sides = geometry[at.SIDES]
    scratch[0] = start
    size = 1
    head = 0
    while head < size <= POCKET_MAX:
        base = geometry[at.SIDE] + scratch[head] * sides
        head += 1
        for side in range(sides):
            other = geometry[base + side]
            code = state[at.CODE + other]
            is_barrier = code == seat or code > at.STACK_LAST or other == cell or other == marked
            if is_barrier or is_in_queue(scratch, size, other):
                continue
            scratch[size] = other
            size += 1
    return size


@kernel
def is_in_queue(scratch: Words, size: int, cell: int) -> bool:
    """True when the cell is among the first `size` of the queue."""
    for i in range(size):
        if scratch[i] == cell:
            return True
    return False


@kernel
def can_claim_outside(state: Words, scratch: Words, size: int, seat: int) -> bool:
    """True when fewer players control stacks outside the pocket than own a ring on the board (R142).

    One stack of `seat` is counted as inside, the one that is about to go there.
    """
    packed_stacks = 1 << BITS_PER_SEAT * seat
    for i in range(size):
        code = state[at.CODE + scratch[i]]
        if at.STACK < code <= at.STACK_LAST:
            packed_stacks += 1 << BITS_PER_SEAT * (code - at.STACK)
    ring_owners = 0
    controllers_outside = 0
    for other in range(1, state[at.SEATS] + 1):
        if state[at.RINGS + other] > 0:
            ring_owners += 1
        if state[at.STACKS + other] > (packed_stacks >> BITS_PER_SEAT * other) & SEAT_MASK:
            controllers_outside += 1
    return controllers_outside < ring_owners


@kernel
def can_reach_pocket(geometry: Table, state: Words, scratch: Words, cell: int, stack_height: int, size: int) -> bool:
    """True when a stack of this height on `cell` can move into the pocket in the queue (R091)."""
    slot = geometry[at.RAY_START] + cell * geometry[at.DIRS]
    for direction in range(geometry[at.DIRS]):
        start = geometry[slot + direction]
        scan_end = min(geometry[slot + direction + 1], start + stack_height + POCKET_MAX)
        obstacle = first_obstacle(geometry, state, start, scan_end)
        for pos in range(start + stack_height - 1, obstacle):
            if is_in_queue(scratch, size, geometry[geometry[at.RAY_TO] + pos]):
                return True
    return False
