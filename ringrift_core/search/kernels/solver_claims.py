"""The end of a turn on bitboards: tries all orders of lines, regions and payments, depth first (R120-R145).

Frames that wait form a stack behind the queue of solver_moves.py. Functions that push take and return
its end, `top`.
"""

from ringrift_core.game.rules.jit import Words, kernel
from ringrift_core.search.kernels import bitboard as bb
from ringrift_core.search.kernels import solver_frames as tf
from ringrift_core.search.kernels.bitboard import bit, lowest_bit, lowest_connected_component, popcount
from ringrift_core.search.kernels.solver_frames import CLAIMED, COLLAPSED, CURRENT, MARKERS, STACKS

PENDING_MAX = 512  # frames on the stack


@kernel
def has_line_or_region(tables: Words, f: Words, frame: int, new_markers: int) -> bool:
    """Whether, with these additional markers, the mover has a line or some border cuts the board apart."""
    own = f[frame + MARKERS] | new_markers
    if popcount(own) >= f[tf.LINE_LENGTH] and bb.longest_run(tables, own) >= f[tf.LINE_LENGTH]:
        return True
    uncollapsed = tables[bb.BOARD] & ~f[frame + COLLAPSED]
    for border in range(f[tf.PLAYERS]):
        passable = uncollapsed & ~(own if border == 0 else f[frame + MARKERS + border])
        if lowest_connected_component(tables, passable) != passable:
            return True
    return lowest_connected_component(tables, uncollapsed) != uncollapsed


@kernel
def push_frame_after_payment(f: Words, top: int, payer: int, rings: int) -> int:
    """Push the frame CLAIMED, after the stack in its word `payer` has paid with so many rings."""
    if top >= f[tf.QUEUE_END] + PENDING_MAX * f[tf.FRAME_WORDS]:
        f[tf.IS_INCOMPLETE] = 1
        return top
    tf.copy_frame(f, CLAIMED, top)
    if rings > 0:
        tf.remove_rings(f, top, payer, rings)
        f[top + tf.RINGS_NEEDED] -= rings
    return top + f[tf.FRAME_WORDS]


@kernel
def push_payment_options(f: Words, top: int) -> int:
    """Push CLAIMED once for each stack that can pay: a ring for a line, its cap for a region (R122, R145)."""
    first = top
    for stack in range(STACKS, f[tf.FRAME_WORDS]):
        rings = f[CLAIMED + stack] >> tf.CELL_BITS
        if rings & tf.MOVER != 0:
            top = push_frame_after_payment(
                f, top, stack, tf.cap_height(rings) if f[CLAIMED + tf.LINES_DONE] == 1 else 1
            )
    return top if top > first else push_frame_after_payment(f, top, 0, 0)


@kernel
def collapse_cells(f: Words, cells: int) -> None:
    """Make CLAIMED the frame CURRENT with these cells collapsed, and the stacks on them eliminated."""
    tf.copy_frame(f, CURRENT, CLAIMED)
    f[CLAIMED + COLLAPSED] |= cells
    tf.remove_markers(f, CLAIMED, cells)
    if f[CLAIMED + tf.OCCUPIED] & cells != 0:
        f[CLAIMED + tf.OCCUPIED] &= ~cells
        for stack in range(CLAIMED + STACKS, CLAIMED + f[tf.FRAME_WORDS]):
            if bit(f[stack] & tf.CELL_MASK) & cells != 0:
                f[CLAIMED + tf.RINGS_NEEDED] -= popcount(f[stack] >> tf.CELL_BITS)
                f[stack] = 0


@kernel
def push_line_options(tables: Words, f: Words, top: int) -> int:
    """Push each way to process a line of CURRENT: all of it for a ring, or part of a longer one for free (R122)."""
    markers = remaining = f[CURRENT + MARKERS]
    length = f[tf.LINE_LENGTH]
    while remaining != 0:
        cell = lowest_bit(remaining)
        remaining ^= bit(cell)
        for ray in range(cell * bb.DIRECTIONS, (cell + 1) * bb.DIRECTIONS):
            run = bit(cell) | bb.clip_ascending_ray(tables[bb.RAY_UP + ray], ~markers)
            if popcount(run) < length:
                continue
            is_whole = bb.clip_descending_ray(tables[bb.RAY_DOWN + ray], ~markers) == 0
            if is_whole:
                collapse_cells(f, run)
                top = push_payment_options(f, top)
            if popcount(run) > length or not is_whole:
                collapse_cells(f, run & ~tables[bb.DISTANT + cell * bb.HEIGHTS + length])
                top = push_frame_after_payment(f, top, 0, 0)
    return top


@kernel
def controlling_colours(f: Words, cells: int) -> int:
    """The bits of the colours that control a stack of CURRENT on these cells."""
    colours = 0
    for stack in range(CURRENT + STACKS, CURRENT + f[tf.FRAME_WORDS]):
        colours |= f[stack] & -((cells >> (f[stack] & tf.CELL_MASK)) & 1)
    return (colours >> tf.CELL_BITS) & tf.RING_MASK


@kernel
def own_cells_and_colours(f: Words) -> tuple[int, int]:
    """The cells of the mover's stacks in CURRENT, and the bits of the colours that have a ring on its board."""
    own = rings = 0
    for stack in range(CURRENT + STACKS, CURRENT + f[tf.FRAME_WORDS]):
        rings |= f[stack] >> tf.CELL_BITS
        own |= bit(f[stack] & tf.CELL_MASK) & -((f[stack] >> tf.CELL_BITS) & tf.MOVER)
    rings |= rings >> 32
    rings |= rings >> 16
    rings |= rings >> 8
    return own, (rings | rings >> 4) & tf.RING_MASK


@kernel
def push_region_options(tables: Words, f: Words, top: int, own: int, present: int) -> int:
    """Push each way to claim and pay for a region of CURRENT (R141-R145); arguments from `own_cells_and_colours`."""
    pushed = 0  # cells of regions that are the same for every border colour
    for border in range(f[tf.PLAYERS] + 1):
        is_borderless = border == f[tf.PLAYERS]
        markers = 0 if is_borderless else f[CURRENT + MARKERS + border]
        if markers == 0 and not is_borderless:
            continue
        remaining = tables[bb.BOARD] & ~f[CURRENT + COLLAPSED] & ~markers
        while remaining != 0:
            region = lowest_connected_component(tables, remaining)
            remaining ^= region
            if own & ~region == 0 or region & pushed != 0:
                continue
            controllers = popcount(controlling_colours(f, region))
            if controllers >= popcount(present) or (is_borderless and controllers != 1):
                continue
            outside = tf.all_markers(f, CURRENT) & ~region
            adjacent = bb.neighbours(tables, bb.SIDE_STEP, region) & outside
            if adjacent == 0 and outside == tf.all_markers(f, CURRENT):
                pushed |= region
            collapse_cells(f, region | bb.flood_fill(tables, bb.BORDER_STEP, adjacent, outside))
            top = push_payment_options(f, top)
    return top


@kernel
def wins_by_ending_turn(tables: Words, f: Words, own: int, present: int) -> bool:
    """Whether the mover wins as the last player or in a stalemate, if the turn ends in CURRENT (R172, R173)."""
    is_alone = f[tf.OTHER_HANDS] == 0 and present & ~tf.MOVER == 0
    if f[CURRENT + tf.OCCUPIED] != 0:
        return is_alone and own != 0
    lead = popcount(f[CURRENT + COLLAPSED]) - f[tf.COLLAPSED_TO_TIE]
    if f[tf.OWN_HAND] + f[tf.OTHER_HANDS] == 0 and lead != 0:
        return lead > 0
    uncollapsed = tables[bb.BOARD] & ~f[CURRENT + COLLAPSED]
    placeable = bb.neighbours(tables, bb.SIDE_STEP, uncollapsed) & uncollapsed & ~tf.all_markers(f, CURRENT)
    if is_alone or placeable == 0:
        f[tf.NEEDS_RULES] = 1
    return False


@kernel
def wins_by_lines_or_regions(tables: Words, f: Words, frame: int) -> bool:
    """Whether the mover can win from a frame in which its movement is over."""
    bottom = top = f[tf.QUEUE_END] + f[tf.FRAME_WORDS]
    while not tf.has_won(f, frame):
        if f[tf.CLAIMS_LEFT] == 0:
            f[tf.IS_INCOMPLETE] = 1
            return False
        f[tf.CLAIMS_LEFT] -= 1
        tf.copy_frame(f, frame, CURRENT)
        if f[CURRENT + tf.LINES_DONE] == 0 and bb.longest_run(tables, f[CURRENT + MARKERS]) >= f[tf.LINE_LENGTH]:
            top = push_line_options(tables, f, top)
        else:
            f[CURRENT + tf.LINES_DONE] = 1
            own, present = own_cells_and_colours(f)
            if wins_by_ending_turn(tables, f, own, present):
                return True
            if own != 0:
                top = push_region_options(tables, f, top, own, present)
        if top == bottom:
            return False
        top -= f[tf.FRAME_WORDS]
        frame = top
    return True
