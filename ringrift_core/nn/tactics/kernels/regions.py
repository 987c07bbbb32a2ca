"""The regions that one colour's markers enclose, and the cells where one more marker would split a region (R140-R143).

These cells are articulation points, which one depth-first search finds together with the pieces (Hopcroft and Tarjan).
The content of a piece packs its cells, its rings and each seat's stacks into one integer, so that contents add up.
"""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import Rows, Table, Words, kernel
from ringrift_core.game.rules.stack_operations import height
from ringrift_core.nn.tactics.kernels import cell_flags as flag

BITS = 10  # width of a cell number, and of each counter in a content
MASK = (1 << BITS) - 1
WALL = 1 << 2 * BITS  # above the key of every visited cell
LARGE_CELLS = 4

# ---- scratch rows ----
KEY = 0  # the cell's number, and above it the time of its visit: the lowest neighbour is unvisited if any is
LOW = 1  # lowest key next to the cell's subtree
PARENT = 2
CONTENT = 3  # content of the cell's subtree
DETACHED = 4  # content of the cell and of the subtrees that only it connects
ORDER = 5  # cells by the time of their visit
REGION_ROWS = 6


@kernel
def pack_cell_counts(geometry: Table, state: Words, cell: int) -> int:
    """Pack a cell's content: from the lowest bits up, one cell, its rings, and a stack count for each seat."""
    seat = state[at.CODE + cell] - at.STACK
    is_stack = (seat > 0) & (seat <= state[at.SEATS])
    return 1 + is_stack * ((height(geometry, state, cell) << BITS) + (1 << BITS * (1 + seat * is_stack)))


@kernel
def is_region_claimable(state: Words, content: int) -> bool:
    """Whether a seat with rings on the board controls no stack in a piece."""
    is_absent = False
    for seat in range(1, state[at.SEATS] + 1):
        is_absent |= (state[at.RINGS + seat] > 0) & (content >> BITS * (1 + seat) & MASK == 0)
    return is_absent


@kernel
def cut_point_flags(geometry: Table, state: Words, seat: int, content: int) -> int:
    """The flags of a cell that cuts off a piece."""
    if content == 0 or not is_region_claimable(state, content):
        return flag.CUT
    size = content & MASK
    rings = content >> BITS & MASK
    seats = state[at.SEATS]
    # Estimate a win generously: all of the seat's markers collapse too, and the payment eliminates one ring.
    by_territory = state[at.TERRITORY + seat] + state[at.MARKERS + seat] + size >= geometry[at.CELLS] // seats
    by_rings = state[at.ELIMINATED + seat] + rings + 1 >= geometry[at.RINGS_PER_PLAYER] * (seats + 1) // 3
    gain = flag.CUT_LARGE * (size >= LARGE_CELLS) | flag.CUT_RINGS * (rings > 0)
    gain |= flag.CUT_WINS * (by_territory | by_rings)
    return flag.CUT | flag.CUT_CLAIMABLE | gain


@kernel
def find_articulation_points(geometry: Table, root: int, scratch: Rows) -> int:
    """Search the region of `root` depth first, fill the scratch rows for its cells, and return its size."""
    key = scratch[KEY]
    low = scratch[LOW]
    parent = scratch[PARENT]
    content = scratch[CONTENT]
    detached = scratch[DETACHED]
    order = scratch[ORDER]
    sides = geometry[at.SIDES]
    table = geometry[at.SIDE]

    cell = root
    size = 1
    key[root] = root + (1 << BITS)
    order[0] = root
    while True:
        first = table + cell * sides
        last = first + sides - 1  # three from each end cover four or six neighbours without a loop
        lowest = min(key[geometry[first]], key[geometry[first + 1]], key[geometry[first + 2]])
        lowest = min(lowest, key[geometry[last]], key[geometry[last - 1]], key[geometry[last - 2]])
        if lowest <= MASK:  # descend to an unvisited neighbour
            parent[lowest] = cell
            order[size] = lowest
            cell = lowest
            size += 1
            key[cell] = cell + (size << BITS)
        elif cell == root:
            return size
        else:  # return to the parent, which cuts this subtree off unless the subtree touches an earlier cell
            parent_cell = parent[cell]
            lowest = min(lowest, low[cell])
            low[cell] = lowest
            low[parent_cell] = min(lowest, low[parent_cell])
            content[parent_cell] += content[cell]
            detached[parent_cell] += content[cell] * (lowest >= key[parent_cell])
            cell = parent_cell


@kernel
def flag_regions(geometry: Table, state: Words, seat: int, scratch: Rows, out: Words) -> None:
    """Write the region flags for the markers of a seat to out[cell]."""
    key = scratch[KEY]
    low = scratch[LOW]
    content = scratch[CONTENT]
    detached = scratch[DETACHED]
    cells = geometry[at.CELLS]

    key[cells] = WALL
    open_cells = 0
    for cell in range(cells):
        is_wall = (state[at.CODE + cell] == seat) | (state[at.CODE + cell] > at.STACK_LAST)
        key[cell] = cell + WALL * is_wall
        low[cell] = WALL
        content[cell] = detached[cell] = pack_cell_counts(geometry, state, cell)
        open_cells += 1 - is_wall

    for root in range(cells):
        if key[root] > MASK:  # a wall, or visited already
            continue
        size = find_articulation_points(geometry, root, scratch)
        flags = flag.ENCLOSED * (2 * size <= open_cells) | flag.CLAIMABLE * is_region_claimable(state, content[root])
        out[root] = flags
        for visit in range(1, size):
            cell = scratch[ORDER][visit]
            parent_cell = scratch[PARENT][cell]
            out[cell] = flags
            # The parent is an articulation point if it cuts off this subtree and some other cell remains.
            if low[cell] >= key[parent_cell] and content[cell] & MASK < size - 1:
                remainder = content[root] - detached[parent_cell]
                out[parent_cell] |= cut_point_flags(geometry, state, seat, content[cell])
                out[parent_cell] |= cut_point_flags(geometry, state, seat, remainder)
