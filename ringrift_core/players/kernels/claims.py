"""Fast region tests for the heuristic: whether a region is cut off, and what each seat could claim.

Finding regions takes one flood fill per border colour. The heuristic does that once per position, and repeats it only
after moves that put a barrier on a choke point. The "queue" is the start of `scratch`, where a flood fill leaves the
cells of a component.
"""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import Table, Words, kernel
from ringrift_core.game.rules.stack_operations import height
from ringrift_core.game.rules.territory import BLOCKED, UNSEEN, flood_fill, mark_passable_cells, queue_region_cells

BITS_PER_SEAT = 10  # the stack counts of all seats are packed into one integer
SEAT_MASK = (1 << BITS_PER_SEAT) - 1
EVEN_DIRECTIONS = 0b01010101  # the orthogonal directions of a square board


@kernel
def is_board_connected(geometry: Table, state: Words, scratch: Words) -> bool:
    """True when no border colour, nor territory alone, cuts the open cells into several components (R140)."""
    labels = geometry[at.CELLS] + 1
    for colour in range(state[at.SEATS] + 1):
        if colour > 0 and state[at.MARKERS + colour] == 0:
            continue
        passable = mark_passable_cells(geometry, state, scratch, labels, colour if colour > 0 else at.NONE)
        cell = 0
        while cell < geometry[at.CELLS] and scratch[labels + cell] != UNSEEN:
            cell += 1
        if cell < geometry[at.CELLS] and flood_fill(geometry, scratch, labels, cell, 1) != passable:
            return False
    return True


@kernel
def write_best_claim_values(geometry: Table, state: Words, scratch: Words, claims: Words) -> None:
    """Write what the best region that each seat could claim now is worth, in cells and rings (R140-R145)."""
    for seat in range(4):
        claims[seat] = 0
    ring_owners = count_ring_owners(state)
    labels = geometry[at.CELLS] + 1
    for colour in range(state[at.SEATS] + 1):
        if colour > 0 and state[at.MARKERS + colour] == 0:
            continue
        passable = mark_passable_cells(geometry, state, scratch, labels, colour if colour > 0 else at.NONE)
        for cell in range(geometry[at.CELLS]):
            if scratch[labels + cell] != UNSEEN:
                continue
            size = flood_fill(geometry, scratch, labels, cell, 1)
            if size == passable:
                break
            update_best_claims(geometry, state, scratch, size, ring_owners, colour == 0, claims)


@kernel
def count_ring_owners(state: Words) -> int:
    """Players who own a ring on the board."""
    ring_owners = 0
    for seat in range(1, state[at.SEATS] + 1):
        if state[at.RINGS + seat] > 0:
            ring_owners += 1
    return ring_owners


@kernel
def update_best_claims(
    geometry: Table, state: Words, scratch: Words, size: int, ring_owners: int, borderless: bool, claims: Words
) -> None:
    """Raise `claims` to the queued region's value for each seat that may claim it (R142) and can pay (R145)."""
    packed_stacks, controllers, rings = count_stacks_in_region(geometry, state, scratch, size)
    if controllers >= ring_owners or (borderless and controllers != 1):
        return
    for seat in range(1, state[at.SEATS] + 1):
        if state[at.STACKS + seat] > (packed_stacks >> BITS_PER_SEAT * seat) & SEAT_MASK:
            claims[seat - 1] = max(claims[seat - 1], size + rings)


@kernel
def count_stacks_in_region(geometry: Table, state: Words, scratch: Words, size: int) -> tuple[int, int, int]:
    """Return the queued region's stack counts (packed by seat), number of controlling players, and number of rings."""
    packed_stacks = 0
    rings = 0
    for i in range(size):
        code = state[at.CODE + scratch[i]]
        if at.STACK < code <= at.STACK_LAST:
            packed_stacks += 1 << BITS_PER_SEAT * (code - at.STACK)
            rings += height(geometry, state, scratch[i])
    controllers = 0
    for seat in range(1, state[at.SEATS] + 1):
        if (packed_stacks >> BITS_PER_SEAT * seat) & SEAT_MASK > 0:
            controllers += 1
    return packed_stacks, controllers, rings


@kernel
def claim_value_after_move(geometry: Table, state: Words, scratch: Words, cell: int) -> int:
    """Return the cells plus rings of the best region that the mover cuts off by leaving a marker on `cell`.

    The stack that moves away is assumed to land outside the region.
    """
    seat = state[at.PLAYER]
    if count_open_neighbour_groups(geometry, open_direction_mask(geometry, state, cell, seat)) < 2:
        return 0

    ring_owners = count_ring_owners(state)
    labels = geometry[at.CELLS] + 1
    passable = mark_passable_cells(geometry, state, scratch, labels, seat) - 1
    scratch[labels + cell] = BLOCKED
    best = 0
    for side in range(geometry[at.SIDES]):
        start = geometry[geometry[at.SIDE] + cell * geometry[at.SIDES] + side]
        if scratch[labels + start] != UNSEEN:
            continue
        size = flood_fill(geometry, scratch, labels, start, 1)
        if size == passable:
            return 0
        _, controllers, rings = count_stacks_in_region(geometry, state, scratch, size)
        if controllers < ring_owners:
            best = max(best, size + rings)
    return best


@kernel
def largest_region(geometry: Table, state: Words, scratch: Words, out: Words, count: int) -> int:
    """The listed REGION id with the most cells, the first of equal ones."""
    best_action = out[0]
    best_size = 0
    for i in range(count):
        if out[i] >= geometry[at.SPECIAL_ID]:
            break
        index = out[i] - geometry[at.REGION_ID]
        size = queue_region_cells(
            geometry, state, scratch, geometry[at.CELLS] + 1, index // at.REGION_COLOURS, index % at.REGION_COLOURS
        )
        if size > best_size:
            best_size = size
            best_action = out[i]
    return best_action


@kernel
def may_cut_region(geometry: Table, state: Words, action: int) -> bool:
    """True when a decision just played may have cut a region off a board that was whole."""
    if action < geometry[at.RAY_ID] or action >= geometry[at.ELIM_ID]:
        return action >= geometry[at.REGION_ID] and action < geometry[at.SPECIAL_ID]
    if action >= geometry[at.LINE_ALL_ID]:
        return True

    # A move creates barriers only on its source and on the cells that it passes.
    ray = action - geometry[at.RAY_ID]
    source = geometry[geometry[at.RAY_FROM] + ray]
    if is_choke_point(geometry, state, source):
        return True
    start = geometry[geometry[at.RAY_START] + source * geometry[at.DIRS] + geometry[geometry[at.RAY_DIR] + ray]]
    for pos in range(start, ray):
        if is_choke_point(geometry, state, geometry[geometry[at.RAY_TO] + pos]):
            return True
    return False


@kernel
def is_choke_point(geometry: Table, state: Words, cell: int) -> bool:
    """True when the marker or territory on `cell` lies between open cells that do not touch each other around it."""
    code = state[at.CODE + cell]
    if code > at.COLLAPSED:  # territory is a barrier for every border colour
        for marker in range(state[at.SEATS] + 1):
            mask = open_direction_mask(geometry, state, cell, marker if marker > 0 else at.NONE)
            if count_open_neighbour_groups(geometry, mask) > 1:
                return True
        return False
    is_marker = at.EMPTY < code <= at.MARKER_LAST
    return is_marker and count_open_neighbour_groups(geometry, open_direction_mask(geometry, state, cell, code)) > 1


@kernel
def open_direction_mask(geometry: Table, state: Words, cell: int, marker: int) -> int:
    """The ray directions, as bits, whose next cell is open for one border colour."""
    dirs = geometry[at.DIRS]
    slot = geometry[at.RAY_START] + cell * dirs
    mask = 0
    for direction in range(dirs):
        start = geometry[slot + direction]
        if start < geometry[slot + direction + 1]:
            code = state[at.CODE + geometry[geometry[at.RAY_TO] + start]]
            if code != marker and code <= at.STACK_LAST:
                mask |= 1 << direction
    return mask


@kernel
def count_open_neighbour_groups(geometry: Table, mask: int) -> int:
    """Count the separate groups of open neighbours around a cell, given its `open_direction_mask`.

    Ray directions go around the cell; on square boards every second one is a diagonal, which joins its two neighbours
    but opens nothing by itself.
    """
    dirs = geometry[at.DIRS]
    full = (1 << dirs) - 1
    if mask == full:
        return 0

    # A group ends at an open direction whose successor is closed. Rotating the mask gives the successors.
    next_open = (mask >> 1) | ((mask & 1) << (dirs - 1))
    group_ends = mask & ~next_open
    if dirs != geometry[at.SIDES]:
        second_open = (next_open >> 1) | ((next_open & 1) << (dirs - 1))
        group_ends = mask & ~(next_open & second_open) & EVEN_DIRECTIONS

    groups = 0
    while group_ends != 0:
        group_ends &= group_ends - 1
        groups += 1
    return groups
