"""Ring placement and its alternatives (R080-R082), and what counts as a real action (R172)."""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import Table, Words, kernel
from ringrift_core.game.rules.movement import can_move_or_capture, has_movable_stack
from ringrift_core.game.rules.recovery import can_recover
from ringrift_core.game.rules.stack_operations import cap_height, height, push_ring


@kernel
def can_place_ring(g: Table, s: Words, cell: int, seat: int) -> bool:
    """True when one ring of `seat` may be put on `cell` and is not dead there (R081)."""
    code = s[at.CODE + cell]
    if code == at.EMPTY:
        return can_move_or_capture(g, s, cell, 1, 1)
    if code <= at.MARKER_LAST or code > at.STACK_LAST:
        return False
    capped = cap_height(g, s, cell) + 1 if code == at.STACK + seat else 1
    return can_move_or_capture(g, s, cell, height(g, s, cell) + 1, capped)


@kernel
def has_placement(g: Table, s: Words, seat: int) -> bool:
    """True when `seat` has a ring in hand and a legal placement of a single one."""
    if s[at.HAND + seat] == 0:
        return False
    for cell in range(g[at.CELLS]):
        if can_place_ring(g, s, cell, seat):
            return True
    return False


@kernel
def can_place_move_or_capture(g: Table, s: Words, seat: int) -> bool:
    """R172: a legal placement of a single ring, a legal move or a legal capture."""
    return has_movable_stack(g, s, seat) or has_placement(g, s, seat)


@kernel
def row_length(g: Table, first: int) -> int:
    """Number of cells from `first` on with the same x; they have consecutive numbers."""
    slot = g[at.RAY_START] + first * g[at.DIRS] + (5 if g[at.DIRS] == 6 else 2)  # towards higher y
    return g[slot + 1] - g[slot] + 1


@kernel
def row_y_offset(g: Table, first: int) -> int:
    """Lowest y of the row that begins at `first`, above the lowest y of the board."""
    middle = g[at.CELLS] // 2
    if g[at.DIRS] == 6 and first < middle:
        return 2 * row_length(g, middle) - 1 - row_length(g, first)
    return 0


@kernel
def passable_row_mask(g: Table, s: Words, first: int) -> int:
    """Bits of the cells of a row that can be passed, by y."""
    free = 0
    for i in range(row_length(g, first)):
        free |= int(s[at.CODE + first + i] <= at.MARKER_LAST) << i
    return free << row_y_offset(g, first)


@kernel
def open_ray_masks(
    hexagonal: bool, up: tuple[int, int, int], row: int, down: tuple[int, int, int]
) -> tuple[int, int, int]:
    """Bits of the cells of a row from which some ray begins with one, two and three free cells, by y.

    Takes the free cells of the row and of those with lower and higher x, the nearest first.
    """
    one = row >> 1 | row << 1 | up[0] | down[0] | up[0] >> 1 | down[0] << 1
    two = (row >> 1 & row >> 2) | (row << 1 & row << 2) | (up[0] & up[1]) | (down[0] & down[1])
    two |= (up[0] >> 1 & up[1] >> 2) | (down[0] << 1 & down[1] << 2)
    three = (row >> 1 & row >> 2 & row >> 3) | (row << 1 & row << 2 & row << 3)
    three |= (up[0] & up[1] & up[2]) | (down[0] & down[1] & down[2])
    three |= (up[0] >> 1 & up[1] >> 2 & up[2] >> 3) | (down[0] << 1 & down[1] << 2 & down[2] << 3)
    if not hexagonal:
        one |= up[0] << 1 | down[0] >> 1
        two |= (up[0] << 1 & up[1] << 2) | (down[0] >> 1 & down[1] >> 2)
        three |= (up[0] << 1 & up[1] << 2 & up[2] << 3) | (down[0] >> 1 & down[1] >> 2 & down[2] >> 3)
    return one, two, three


@kernel
def list_row_placements(g: Table, s: Words, first: int, free: tuple[int, int, int], out: Words, k: int) -> int:
    """Append a row's placements; return the new count. free[i] has the bits of cells where i + 1 rings can move."""
    seat = s[at.PLAYER]
    most = min(s[at.HAND + seat], at.PLACE_MAX)
    for i in range(row_length(g, first)):
        cell = first + i
        code = s[at.CODE + cell]
        if code == at.EMPTY and (free[2] >> i) & 1 == 0:
            for count in range(most):  # each count is tested by itself
                if (free[count] >> i) & 1 == 1 or can_move_or_capture(g, s, cell, count + 1, count + 1):
                    out[k] = cell * at.PLACE_MAX + count
                    k += 1
        elif at.STACK < code <= at.STACK_LAST:
            if can_place_ring(g, s, cell, seat):
                out[k] = cell * at.PLACE_MAX
                k += 1
        else:  # written even where it does not count: that is faster than a branch
            for count in range(at.PLACE_MAX):
                out[k + count] = cell * at.PLACE_MAX + count
            k += most if code == at.EMPTY else 0
    return k


@kernel
def list_ring_placements(g: Table, s: Words, out: Words) -> int:
    """Write the placements of one to three rings; return how many."""
    k = 0
    first = 0
    read = 0  # first cell of the next row to read, three rows further on
    up = (0, 0, 0)
    row = 0
    down = (0, 0, 0)
    rows = 0
    while first < g[at.CELLS]:
        up = (row, up[0], up[1])
        row = down[0]
        last = 0
        if read < g[at.CELLS]:
            last = passable_row_mask(g, s, read)
            read += row_length(g, read)
        down = (down[1], down[2], last)
        rows += 1
        if rows > at.PLACE_MAX:
            one, two, three = open_ray_masks(g[at.DIRS] == 6, up, row, down)
            shift = row_y_offset(g, first)
            k = list_row_placements(g, s, first, (one >> shift, two >> shift, three >> shift), out, k)
            first += row_length(g, first)
    return k


@kernel
def list_placement_actions(g: Table, s: Words, out: Words) -> int:
    """Write all decisions of the ring_placement phase; return how many."""
    seat = s[at.PLAYER]
    hand = s[at.HAND + seat]
    k = 0
    if hand > 0:
        k = list_ring_placements(g, s, out)
    special = g[at.SPECIAL_ID]
    if hand > 0 and (has_movable_stack(g, s, seat) or can_recover(s)):
        out[k] = special + at.SKIP_PLACEMENT
        k += 1
    if s[at.SWAP_OPEN] == 1 and seat == 2:
        out[k] = special + at.SWAP_SIDES
        k += 1
    if k == 0:
        out[k] = special + at.NO_ACTION
        k += 1
    return k


@kernel
def place_rings(g: Table, s: Words, cell: int, count: int) -> None:
    """Put `count` rings of the mover on `cell`; it becomes the must-move stack."""
    seat = s[at.PLAYER]
    for _ in range(count):
        push_ring(g, s, cell, seat)
    s[at.HAND + seat] -= count
    s[at.MUST_MOVE] = cell
