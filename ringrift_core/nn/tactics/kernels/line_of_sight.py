"""What each cell sees in each direction, up to the first stack, collapsed cell or edge.

One sweep per direction extends the view of a cell's neighbour by that neighbour. A view packs five counters of a byte
each into one integer, so that a sweep has no branches. Direction 2 * axis leads to higher cells, the next one back.
"""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import Rows, Table, Words, kernel
from ringrift_core.nn.tactics.kernels import cell_flags as flag

BYTE = 0xFF
# One unit of each counter of a view. Markers on the last free cell do not count, because no move can pass them.
FREE = 1  # cells without a stack that are not collapsed
OWN = 1 << 8  # markers of the mover
FOREIGN = 1 << 16  # markers of opponents
MOVER_RUN = 1 << 24  # length of the adjacent run of the mover's markers
NEXT_RUN = 1 << 32  # length of the adjacent run of the next seat's markers
MARKERS = OWN + FOREIGN
RUNS = MOVER_RUN + NEXT_RUN
CARRY = 128  # adding CARRY - n to a counter sets this bit if the counter is at least n


@kernel
def step_table_offset(geometry: Table, direction: int) -> int:
    """Return the offset in `geometry` of the table of next cells in a direction. Its stride is the number of axes."""
    return geometry[at.AXIS_NEXT + (direction & 1)] + (direction >> 1)


@kernel
def compute_ray_views(geometry: Table, state: Words, views: Rows, keep_masks: Words, increments: Words) -> None:
    """Write views[direction][cell]; `keep_masks` and `increments` are scratch."""
    cells = geometry[at.CELLS]
    axes = geometry[at.AXES]
    mover = state[at.PLAYER]
    next_seat = mover % state[at.SEATS] + 1

    # For each cell, find the counters that continue through it, and what it adds to them.
    for cell in range(cells + 1):
        code = state[at.CODE + cell]
        is_free = code <= at.MARKER_LAST
        run = MOVER_RUN * (code == mover) + NEXT_RUN * (code == next_seat)
        keep_masks[cell] = is_free * BYTE * (FREE + MARKERS + run)
        increments[cell] = is_free * (FREE + run + (code != at.EMPTY) * (OWN if code == mover else FOREIGN))

    # Sweep each axis from both ends, so that a neighbour's view is complete before it is read.
    for axis in range(axes):
        forward = views[2 * axis]
        backward = views[2 * axis + 1]
        ahead = step_table_offset(geometry, 2 * axis)
        behind = step_table_offset(geometry, 2 * axis + 1)
        for low in range(cells):
            high = cells - 1 - low
            after = geometry[ahead + high * axes]
            before = geometry[behind + low * axes]
            forward[high] = extend_ray_view(forward[after] & keep_masks[after], increments[after])
            backward[low] = extend_ray_view(backward[before] & keep_masks[before], increments[before])


@kernel
def extend_ray_view(view: int, counts: int) -> int:
    """Add a cell's own `counts` to its view, which gives the view of the cell before it."""
    is_last = (view - 1) >> 63  # all bits are set if the view is empty, and otherwise none
    return view + (counts & ~(is_last & MARKERS))


@kernel
def flag_sight_and_lines(geometry: Table, state: Words, views: Rows, low: Words, high: Words, out: Words) -> None:
    """Write the fields SIGHT and LINE; `low` and `high` are scratch for the carries of two thresholds per counter."""
    cells = geometry[at.CELLS]
    length = state[at.LINE_LENGTH]
    mover = state[at.PLAYER]
    next_seat = mover % state[at.SEATS] + 1

    # Each counter has a low and a high threshold: 3 and 5 free cells, 1 and 2 markers, and a run that is 2 and 1 short
    # of a line. Adding a bias compares all counters at once.
    low_bias = (CARRY - 3) * FREE + (CARRY - 1) * MARKERS + (CARRY - length + 2) * RUNS
    high_bias = (CARRY - 5) * FREE + (CARRY - 2) * MARKERS + (CARRY - length + 1) * RUNS
    for cell in range(cells):
        low[cell] = high[cell] = 0
    for axis in range(geometry[at.AXES]):
        forward = views[2 * axis]
        backward = views[2 * axis + 1]
        for cell in range(cells):
            back = backward[cell]
            joined = forward[cell] + (back & BYTE * RUNS)  # a marker here would join the runs on both sides
            low[cell] |= (joined + low_bias) | (back + low_bias)
            high[cell] |= (joined + high_bias) | (back + high_bias)

    # Turn the carry bits into flags.
    sight = out[flag.SIGHT * cells :]
    line = out[flag.LINE * cells :]
    for cell in range(cells):
        code = state[at.CODE + cell]
        counters = FREE + MARKERS + MOVER_RUN * (code != mover) + NEXT_RUN * (code != next_seat)
        counters *= code <= at.STACK_LAST
        reaches_low = low[cell] // CARRY & counters
        reaches_high = high[cell] // CARRY & counters
        sight[cell] = (
            flag.OWN_MARKER * (reaches_low & OWN != 0)
            | flag.OWN_MARKERS * (reaches_high & OWN != 0)
            | flag.FOREIGN_MARKER * (reaches_low & FOREIGN != 0)
            | flag.FOREIGN_MARKERS * (reaches_high & FOREIGN != 0)
            | flag.THREE_FREE * (reaches_low & FREE)
            | flag.FIVE_FREE * (reaches_high & FREE)
        )
        runs = flag.COMPLETES * reaches_high | flag.PREPARES * reaches_low
        line[cell] = (runs // MOVER_RUN | runs // NEXT_RUN << 1) & BYTE
