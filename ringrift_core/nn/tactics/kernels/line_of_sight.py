"""What each cell sees in each direction, up to the first stack, collapsed cell or edge.

One sweep per direction extends the view of a cell's neighbour by that neighbour. A view packs five counters of a byte
each into one integer, so that a sweep has no branches. Direction 2 * axis leads to higher cells, the next one back.
"""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import Rows, Table, Words, kernel
from ringrift_core.nn.tactics.kernels import cell_flags as f

BYTE = 0xFF
FREE = 1  # cells without a stack that are not collapsed
OWN, FOREIGN = 1 << 8, 1 << 16  # markers among them, except on the last one, which no move can pass
MOVER_RUN, NEXT_RUN = 1 << 24, 1 << 32  # adjacent markers in a row
MARKERS = OWN + FOREIGN
RUNS = MOVER_RUN + NEXT_RUN
CARRY = 128  # adding CARRY - n to a counter sets this bit if the counter is at least n


@kernel
def step_table_offset(g: Table, direction: int) -> int:
    """Where the next cells in a direction begin in `g`; they lie g[AXES] apart."""
    return g[at.AXIS_NEXT + (direction & 1)] + (direction >> 1)


@kernel
def compute_ray_views(g: Table, s: Words, views: Rows, keep: Words, add: Words) -> None:
    """Write views[direction][cell]; `keep` and `add` are scratch."""
    cells = g[at.CELLS]
    axes = g[at.AXES]
    mover = s[at.PLAYER]
    following = mover % s[at.SEATS] + 1
    for cell in range(cells + 1):
        code = s[at.CODE + cell]
        is_free = code <= at.MARKER_LAST
        run = MOVER_RUN * (code == mover) + NEXT_RUN * (code == following)
        keep[cell] = is_free * BYTE * (FREE + MARKERS + run)
        add[cell] = is_free * (FREE + run + (code != at.EMPTY) * (OWN if code == mover else FOREIGN))
    for axis in range(axes):
        forward = views[2 * axis]
        backward = views[2 * axis + 1]
        ahead = step_table_offset(g, 2 * axis)
        behind = step_table_offset(g, 2 * axis + 1)
        for low in range(cells):
            high = cells - 1 - low
            after = g[ahead + high * axes]
            before = g[behind + low * axes]
            forward[high] = extend_ray_view(forward[after] & keep[after], add[after])
            backward[low] = extend_ray_view(backward[before] & keep[before], add[before])


@kernel
def extend_ray_view(view: int, counts: int) -> int:
    """A cell's view with the cell itself in front."""
    is_last = (view - 1) >> 63  # all bits or none
    return view + (counts & ~(is_last & MARKERS))


@kernel
def flag_sight_and_lines(g: Table, s: Words, views: Rows, low: Words, high: Words, out: Words) -> None:
    """Write the fields SIGHT and LINE; `low` and `high` are scratch for the carries of two thresholds per counter."""
    cells = g[at.CELLS]
    length = s[at.LINE_LENGTH]
    mover = s[at.PLAYER]
    following = mover % s[at.SEATS] + 1
    low_bias = (CARRY - 3) * FREE + (CARRY - 1) * MARKERS + (CARRY - length + 2) * RUNS
    high_bias = (CARRY - 5) * FREE + (CARRY - 2) * MARKERS + (CARRY - length + 1) * RUNS
    for cell in range(cells):
        low[cell] = high[cell] = 0
    for axis in range(g[at.AXES]):
        forward = views[2 * axis]
        backward = views[2 * axis + 1]
        for cell in range(cells):
            back = backward[cell]
            joined = forward[cell] + (back & BYTE * RUNS)
            low[cell] |= (joined + low_bias) | (back + low_bias)
            high[cell] |= (joined + high_bias) | (back + high_bias)
    sight = out[f.SIGHT * cells :]
    line = out[f.LINE * cells :]
    for cell in range(cells):
        code = s[at.CODE + cell]
        counters = FREE + MARKERS + MOVER_RUN * (code != mover) + NEXT_RUN * (code != following)
        counters *= code <= at.STACK_LAST
        few = low[cell] // CARRY & counters
        many = high[cell] // CARRY & counters
        sight[cell] = (
            f.OWN_MARKER * (few & OWN != 0)
            | f.OWN_MARKERS * (many & OWN != 0)
            | f.FOREIGN_MARKER * (few & FOREIGN != 0)
            | f.FOREIGN_MARKERS * (many & FOREIGN != 0)
            | f.THREE_FREE * (few & FREE)
            | f.FIVE_FREE * (many & FREE)
        )
        runs = f.COMPLETES * many | f.PREPARES * few
        line[cell] = (runs // MOVER_RUN | runs // NEXT_RUN << 1) & BYTE
