"""Ring placement and its alternatives (R080-R082), and what counts as a real action (R172)."""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import Table, Words, kernel
from ringrift_core.game.rules.movement import can_move_or_capture, has_movable_stack
from ringrift_core.game.rules.recovery import can_recover
from ringrift_core.game.rules.stack_operations import cap_height, height, push_ring


@kernel
def can_place_ring(geometry: Table, state: Words, cell: int, seat: int) -> bool:
    """True when one ring of `seat` may be put on `cell`, so that the resulting stack can move or capture (R081)."""
    code = state[at.CODE + cell]
    if code == at.EMPTY:
        return can_move_or_capture(geometry, state, cell, 1, 1)
    if code <= at.MARKER_LAST or code > at.STACK_LAST:
        return False
    cap = cap_height(geometry, state, cell) + 1 if code == at.STACK + seat else 1
    return can_move_or_capture(geometry, state, cell, height(geometry, state, cell) + 1, cap)


@kernel
def has_placement(geometry: Table, state: Words, seat: int) -> bool:
    """True when `seat` has a ring in hand and a legal placement of a single one."""
    if state[at.HAND + seat] == 0:
        return False
    for cell in range(geometry[at.CELLS]):
        if can_place_ring(geometry, state, cell, seat):
            return True
    return False


@kernel
def can_place_move_or_capture(geometry: Table, state: Words, seat: int) -> bool:
    """True when `seat` has a real action: a placement of a single ring, a move or a capture (R172)."""
    return has_movable_stack(geometry, state, seat) or has_placement(geometry, state, seat)


@kernel
def row_length(geometry: Table, first: int) -> int:
    """Number of cells from `first` on with the same x; they have consecutive numbers."""
    towards_higher_y = 5 if geometry[at.DIRS] == 6 else 2  # the direction's number on hex and square boards
    slot = geometry[at.RAY_START] + first * geometry[at.DIRS] + towards_higher_y
    return geometry[slot + 1] - geometry[slot] + 1


@kernel
def row_y_offset(geometry: Table, first: int) -> int:
    """Lowest y of the row that begins at `first`, above the lowest y of the board."""
    middle = geometry[at.CELLS] // 2
    if geometry[at.DIRS] == 6 and first < middle:
        return 2 * row_length(geometry, middle) - 1 - row_length(geometry, first)
    return 0


@kernel
def passable_row_mask(geometry: Table, state: Words, first: int) -> int:
    """Bits of the cells of a row that can be passed, by y."""
    free = 0
    for i in range(row_length(geometry, first)):
        free |= int(state[at.CODE + first + i] <= at.MARKER_LAST) << i
    return free << row_y_offset(geometry, first)


@kernel
def open_ray_masks(
    hexagonal: bool, up: tuple[int, int, int], row: int, down: tuple[int, int, int]
) -> tuple[int, int, int]:
    """Return three masks of a row: the cells from which some ray begins with one, two and three free cells.

    The arguments are masks of free cells, indexed by y. `up` and `down` are the rows with lower and higher x, the
    nearest first.
    """
    one = row >> 1 | row << 1 | up[0] | down[0] | up[0] >> 1 | down[0] << 1
    two = (row >> 1 & row >> 2) | (row << 1 & row << 2) | (up[0] & up[1]) | (down[0] & down[1])
    two |= (up[0] >> 1 & up[1] >> 2) | (down[0] << 1 & down[1] << 2)
    three = (row >> 1 & row >> 2 & row >> 3) | (row << 1 & row << 2 & row << 3)
    three |= (up[0] & up[1] & up[2]) | (down[0] & down[1] & down[2])
    three |= (up[0] >> 1 & up[1] >> 2 & up[2] >> 3) | (down[0] << 1 & down[1] << 2 & down[2] << 3)
    if not hexagonal:
        # Square boards have a second diagonal.
        one |= up[0] << 1 | down[0] >> 1
        two |= (up[0] << 1 & up[1] << 2) | (down[0] >> 1 & down[1] >> 2)
        three |= (up[0] << 1 & up[1] << 2 & up[2] << 3) | (down[0] >> 1 & down[1] >> 2 & down[2] >> 3)
    return one, two, three


@kernel
def list_row_placements(
    geometry: Table, state: Words, first: int, free: tuple[int, int, int], out: Words, listed: int
) -> int:
    """Append a row's placements; return the new count. free[i] has the bits of cells where i + 1 rings can move."""
    seat = state[at.PLAYER]
    rings_max = min(state[at.HAND + seat], at.PLACE_MAX)
    for i in range(row_length(geometry, first)):
        cell = first + i
        code = state[at.CODE + cell]
        if code == at.EMPTY and (free[2] >> i) & 1 == 0:
            for count in range(rings_max):  # each count is tested by itself
                if (free[count] >> i) & 1 == 1 or can_move_or_capture(geometry, state, cell, count + 1, count + 1):
                    out[listed] = cell * at.PLACE_MAX + count
                    listed += 1
        elif at.STACK < code <= at.STACK_LAST:
            if can_place_ring(geometry, state, cell, seat):
                out[listed] = cell * at.PLACE_MAX
                listed += 1
        else:  # Always write the ids, and count them only for an empty cell: that is faster than a branch.
            for count in range(at.PLACE_MAX):
                out[listed + count] = cell * at.PLACE_MAX + count
            listed += rings_max if code == at.EMPTY else 0
    return listed


@kernel
def list_ring_placements(geometry: Table, state: Words, out: Words) -> int:
    """Write the placements of one to three rings; return how many."""
    listed = 0
    first = 0
    next_row_start = 0  # first cell of the next row to read, three rows further on
    up = (0, 0, 0)
    row = 0
    down = (0, 0, 0)
    rows_read = 0

    # Slide a window of seven rows over the board. The middle row is listed once the three after it are read.
    while first < geometry[at.CELLS]:
        up = (row, up[0], up[1])
        row = down[0]
        newest_row = 0
        if next_row_start < geometry[at.CELLS]:
            newest_row = passable_row_mask(geometry, state, next_row_start)
            next_row_start += row_length(geometry, next_row_start)
        down = (down[1], down[2], newest_row)
        rows_read += 1
        if rows_read > at.PLACE_MAX:
            one, two, three = open_ray_masks(geometry[at.DIRS] == 6, up, row, down)
            shift = row_y_offset(geometry, first)
            free = (one >> shift, two >> shift, three >> shift)
            listed = list_row_placements(geometry, state, first, free, out, listed)
            first += row_length(geometry, first)
    return listed


@kernel
def list_placement_actions(geometry: Table, state: Words, out: Words) -> int:
    """Write all decisions of the ring_placement phase; return how many."""
    seat = state[at.PLAYER]
    hand = state[at.HAND + seat]
    listed = 0
    if hand > 0:
        listed = list_ring_placements(geometry, state, out)
    special = geometry[at.SPECIAL_ID]
    if hand > 0 and (has_movable_stack(geometry, state, seat) or can_recover(state)):
        out[listed] = special + at.SKIP_PLACEMENT
        listed += 1
    if state[at.SWAP_OPEN] == 1 and seat == 2:
        out[listed] = special + at.SWAP_SIDES
        listed += 1
    if listed == 0:
        out[listed] = special + at.NO_ACTION
        listed += 1
    return listed


@kernel
def place_rings(geometry: Table, state: Words, cell: int, count: int) -> None:
    """Put `count` rings of the mover on `cell`; it becomes the must-move stack."""
    seat = state[at.PLAYER]
    for _ in range(count):
        push_ring(geometry, state, cell, seat)
    state[at.HAND + seat] -= count
    state[at.MUST_MOVE] = cell
