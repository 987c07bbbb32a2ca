"""The regions that one colour's markers enclose, and the cells where one more marker would split a region (R140-R143).

These cells are articulation points, which one depth-first search finds together with the pieces (Hopcroft and Tarjan).
The content of a piece packs its cells, its rings and each seat's stacks into one integer, so that contents add up.
"""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import Rows, Table, Words, kernel
from ringrift_core.game.rules.stack_operations import height
from ringrift_core.nn.tactics.kernels import cell_flags as f

BITS = 10  # of a cell number, and of each counter in a content
MASK = (1 << BITS) - 1
WALL = 1 << 2 * BITS  # above the key of every visited cell
LARGE_CELLS = 4

# ---- scratch rows ----
KEY = 0  # the cell's number, and above it the time of its visit: the lowest neighbour is unvisited if any is
LOW = 1  # lowest key next to the cell's subtree
PARENT = 2
CONTENT = 3  # of the cell's subtree
DETACHED = 4  # content of the cell and of the subtrees that only it connects
ORDER = 5  # cells by the time of their visit
REGION_ROWS = 6


@kernel
def pack_cell_counts(g: Table, s: Words, cell: int) -> int:
    """The content of a cell."""
    seat = s[at.CODE + cell] - at.STACK
    is_stack = (seat > 0) & (seat <= s[at.SEATS])
    return 1 + is_stack * ((height(g, s, cell) << BITS) + (1 << BITS * (1 + seat * is_stack)))


@kernel
def is_region_claimable(s: Words, content: int) -> bool:
    """Whether a seat with rings on the board controls no stack in a piece."""
    is_absent = False
    for seat in range(1, s[at.SEATS] + 1):
        is_absent |= (s[at.RINGS + seat] > 0) & (content >> BITS * (1 + seat) & MASK == 0)
    return is_absent


@kernel
def cut_point_flags(g: Table, s: Words, seat: int, content: int) -> int:
    """The flags of a cell that cuts off a piece."""
    if content == 0 or not is_region_claimable(s, content):
        return f.CUT
    size = content & MASK
    rings = content >> BITS & MASK
    seats = s[at.SEATS]
    by_territory = s[at.TERRITORY + seat] + s[at.MARKERS + seat] + size >= g[at.CELLS] // seats
    by_rings = s[at.ELIMINATED + seat] + rings + 1 >= g[at.RINGS_PER_PLAYER] * (seats + 1) // 3
    gain = f.CUT_LARGE * (size >= LARGE_CELLS) | f.CUT_RINGS * (rings > 0) | f.CUT_WINS * (by_territory | by_rings)
    return f.CUT | f.CUT_CLAIMABLE | gain


@kernel
def find_articulation_points(g: Table, root: int, w: Rows) -> int:
    """Fill the scratch rows for the region of a cell; returns its size."""
    key = w[KEY]
    low = w[LOW]
    parent = w[PARENT]
    content = w[CONTENT]
    detached = w[DETACHED]
    order = w[ORDER]
    sides = g[at.SIDES]
    table = g[at.SIDE]
    cell = root
    size = 1
    key[root] = root + (1 << BITS)
    order[0] = root
    while True:
        first = table + cell * sides
        last = first + sides - 1  # three from each end cover four or six neighbours without a loop
        lowest = min(key[g[first]], key[g[first + 1]], key[g[first + 2]])
        lowest = min(lowest, key[g[last]], key[g[last - 1]], key[g[last - 2]])
        if lowest <= MASK:
            parent[lowest] = cell
            order[size] = lowest
            cell = lowest
            size = size + 1
            key[cell] = cell + (size << BITS)
        elif cell == root:
            return size
        else:
            above = parent[cell]
            lowest = min(lowest, low[cell])
            low[cell], low[above] = lowest, min(lowest, low[above])
            content[above] += content[cell]
            detached[above] += content[cell] * (lowest >= key[above])
            cell = above


@kernel
def flag_regions(g: Table, s: Words, seat: int, w: Rows, out: Words) -> None:
    """Write the region flags for the markers of a seat to out[cell]."""
    key = w[KEY]
    low = w[LOW]
    content = w[CONTENT]
    detached = w[DETACHED]
    cells = g[at.CELLS]
    key[cells] = WALL
    open_cells = 0
    for cell in range(cells):
        is_wall = (s[at.CODE + cell] == seat) | (s[at.CODE + cell] > at.STACK_LAST)
        key[cell] = cell + WALL * is_wall
        low[cell] = WALL
        content[cell] = detached[cell] = pack_cell_counts(g, s, cell)
        open_cells += 1 - is_wall
    for root in range(cells):
        if key[root] > MASK:
            continue
        size = find_articulation_points(g, root, w)
        flags = f.ENCLOSED * (2 * size <= open_cells) | f.CLAIMABLE * is_region_claimable(s, content[root])
        out[root] = flags
        for visit in range(1, size):
            cell = w[ORDER][visit]
            above = w[PARENT][cell]
            out[cell] = flags
            if low[cell] >= key[above] and content[cell] & MASK < size - 1:
                rest = content[root] - detached[above]
                out[above] |= cut_point_flags(g, s, seat, content[cell]) | cut_point_flags(g, s, seat, rest)
