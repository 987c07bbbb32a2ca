"""The end of a turn on bitboards: tries all orders of lines, regions and payments, depth first (R120-R145).

Frames that wait form a stack behind the queue of solver_moves.py. Functions that push take and return
its end, `top`.
"""

from ringrift_core.game.rules.jit import Words, kernel
from ringrift_core.search.kernels import bitboard as bb
from ringrift_core.search.kernels import solver_frames as fr
from ringrift_core.search.kernels.bitboard import bit, lowest_bit, lowest_connected_component, popcount
from ringrift_core.search.kernels.solver_frames import CLAIMED, COLLAPSED, CURRENT, MARKERS, STACKS

PENDING_MAX = 512  # most frames that may wait on the stack


@kernel
def has_line_or_region(tables: Words, frames: Words, frame: int, new_markers: int) -> bool:
    """Whether, with these additional markers, the mover has a line or some border cuts the board apart."""
    own_markers = frames[frame + MARKERS] | new_markers
    line_length = frames[fr.LINE_LENGTH]
    if popcount(own_markers) >= line_length and bb.longest_run(tables, own_markers) >= line_length:
        return True
    uncollapsed = tables[bb.BOARD] & ~frames[frame + COLLAPSED]
    for border in range(frames[fr.PLAYERS]):
        passable = uncollapsed & ~(own_markers if border == 0 else frames[frame + MARKERS + border])
        if lowest_connected_component(tables, passable) != passable:
            return True
    return lowest_connected_component(tables, uncollapsed) != uncollapsed


@kernel
def push_frame_after_payment(frames: Words, top: int, payer: int, rings: int) -> int:
    """Push a copy of the frame CLAIMED in which the stack in word `payer` has lost `rings` rings."""
    if top >= frames[fr.QUEUE_END] + PENDING_MAX * frames[fr.FRAME_WORDS]:
        frames[fr.IS_INCOMPLETE] = 1
        return top
    fr.copy_frame(frames, CLAIMED, top)
    if rings > 0:
        fr.remove_rings(frames, top, payer, rings)
        frames[top + fr.RINGS_NEEDED] -= rings
    return top + frames[fr.FRAME_WORDS]


@kernel
def push_payment_options(frames: Words, top: int) -> int:
    """Push CLAIMED once for each stack that can pay: a ring for a line, its cap for a region (R122, R145)."""
    first = top
    for stack in range(STACKS, frames[fr.FRAME_WORDS]):
        rings = frames[CLAIMED + stack] >> fr.CELL_BITS
        if rings & fr.MOVER != 0:
            cost = fr.cap_height(rings) if frames[CLAIMED + fr.LINES_DONE] == 1 else 1
            top = push_frame_after_payment(frames, top, stack, cost)
    # A mover without a stack pays nothing.
    return top if top > first else push_frame_after_payment(frames, top, 0, 0)


@kernel
def collapse_cells(frames: Words, cells: int) -> None:
    """Copy the frame CURRENT to CLAIMED, collapse these cells there, and eliminate the stacks on them."""
    fr.copy_frame(frames, CURRENT, CLAIMED)
    frames[CLAIMED + COLLAPSED] |= cells
    fr.remove_markers(frames, CLAIMED, cells)
    if frames[CLAIMED + fr.OCCUPIED] & cells != 0:
        frames[CLAIMED + fr.OCCUPIED] &= ~cells
        for stack in range(CLAIMED + STACKS, CLAIMED + frames[fr.FRAME_WORDS]):
            if bit(frames[stack] & fr.CELL_MASK) & cells != 0:
                frames[CLAIMED + fr.RINGS_NEEDED] -= popcount(frames[stack] >> fr.CELL_BITS)
                frames[stack] = 0


@kernel
def push_line_options(tables: Words, frames: Words, top: int) -> int:
    """Push each way to process a line of CURRENT: all of it for a ring, or part of a longer one for free (R122)."""
    markers = remaining = frames[CURRENT + MARKERS]
    length = frames[fr.LINE_LENGTH]
    while remaining != 0:
        cell = lowest_bit(remaining)
        remaining ^= bit(cell)
        for ray in range(cell * bb.DIRECTIONS, (cell + 1) * bb.DIRECTIONS):
            run = bit(cell) | bb.clip_ascending_ray(tables[bb.RAY_UP + ray], ~markers)
            if popcount(run) < length:
                continue
            is_whole = bb.clip_descending_ray(tables[bb.RAY_DOWN + ray], ~markers) == 0
            if is_whole:
                collapse_cells(frames, run)
                top = push_payment_options(frames, top)
            if popcount(run) > length or not is_whole:
                collapse_cells(frames, run & ~tables[bb.DISTANT + cell * bb.HEIGHTS + length])
                top = push_frame_after_payment(frames, top, 0, 0)
    return top


@kernel
def controlling_colours(frames: Words, cells: int) -> int:
    """The bits of the colours that control a stack of CURRENT on these cells."""
    colours = 0
    for stack in range(CURRENT + STACKS, CURRENT + frames[fr.FRAME_WORDS]):
        is_inside = (cells >> (frames[stack] & fr.CELL_MASK)) & 1
        colours |= frames[stack] & -is_inside  # -1 has all bits set
    return (colours >> fr.CELL_BITS) & fr.RING_MASK


@kernel
def own_cells_and_colours(frames: Words) -> tuple[int, int]:
    """The cells of the mover's stacks in CURRENT, and the bits of the colours that have a ring on its board."""
    own_cells = rings = 0
    for stack in range(CURRENT + STACKS, CURRENT + frames[fr.FRAME_WORDS]):
        rings |= frames[stack] >> fr.CELL_BITS
        own_cells |= bit(frames[stack] & fr.CELL_MASK) & -((frames[stack] >> fr.CELL_BITS) & fr.MOVER)

    # Fold the four bits of every ring onto the lowest four.
    rings |= rings >> 32
    rings |= rings >> 16
    rings |= rings >> 8
    return own_cells, (rings | rings >> 4) & fr.RING_MASK


@kernel
def push_region_options(tables: Words, frames: Words, top: int, own_cells: int, colours_on_board: int) -> int:
    """Push each way to claim and pay for a region of CURRENT (R141-R145)."""
    pushed_cells = 0  # cells of regions that are the same for every border colour
    for border in range(frames[fr.PLAYERS] + 1):
        is_borderless = border == frames[fr.PLAYERS]
        markers = 0 if is_borderless else frames[CURRENT + MARKERS + border]
        if markers == 0 and not is_borderless:
            continue
        remaining = tables[bb.BOARD] & ~frames[CURRENT + COLLAPSED] & ~markers
        while remaining != 0:
            region = lowest_connected_component(tables, remaining)
            remaining ^= region
            if own_cells & ~region == 0 or region & pushed_cells != 0:  # no stack outside can pay, or a duplicate
                continue
            # The colour test (R142): some player with a ring on the board must control no stack in the region.
            controllers = popcount(controlling_colours(frames, region))
            if controllers >= popcount(colours_on_board) or (is_borderless and controllers != 1):
                continue

            # The region collapses together with its border markers (R145).
            outside_markers = fr.all_markers(frames, CURRENT) & ~region
            border_markers = bb.neighbours(tables, bb.SIDE_STEP, region) & outside_markers
            if border_markers == 0 and outside_markers == fr.all_markers(frames, CURRENT):
                pushed_cells |= region
            border_cells = bb.flood_fill(tables, bb.BORDER_STEP, border_markers, outside_markers)
            collapse_cells(frames, region | border_cells)
            top = push_payment_options(frames, top)
    return top


@kernel
def wins_by_ending_turn(tables: Words, frames: Words, own_cells: int, colours_on_board: int) -> bool:
    """Whether the mover wins as the last player or in a stalemate, if the turn ends in CURRENT (R172, R173)."""
    is_alone = frames[fr.OTHER_HANDS] == 0 and colours_on_board & ~fr.MOVER == 0
    if frames[CURRENT + fr.OCCUPIED] != 0:
        return is_alone and own_cells != 0

    # No stack is left. With empty hands that is a stalemate, whose first tiebreak is territory.
    lead = popcount(frames[CURRENT + COLLAPSED]) - frames[fr.COLLAPSED_TO_TIE]
    if frames[fr.OWN_HAND] + frames[fr.OTHER_HANDS] == 0 and lead != 0:
        return lead > 0

    # The game goes on if somebody can place a ring. The full rules decide the other cases.
    uncollapsed = tables[bb.BOARD] & ~frames[CURRENT + COLLAPSED]
    placeable = bb.neighbours(tables, bb.SIDE_STEP, uncollapsed) & uncollapsed & ~fr.all_markers(frames, CURRENT)
    if is_alone or placeable == 0:
        frames[fr.NEEDS_RULES] = 1
    return False


@kernel
def wins_by_lines_or_regions(tables: Words, frames: Words, frame: int) -> bool:
    """Whether the mover can win from a frame in which its movement is over."""
    bottom = top = frames[fr.QUEUE_END] + frames[fr.FRAME_WORDS]
    while not fr.has_won(frames, frame):
        if frames[fr.CLAIMS_LEFT] == 0:
            frames[fr.IS_INCOMPLETE] = 1
            return False
        frames[fr.CLAIMS_LEFT] -= 1

        # Push the successors of this frame. All lines come before any region.
        fr.copy_frame(frames, frame, CURRENT)
        if (
            frames[CURRENT + fr.LINES_DONE] == 0
            and bb.longest_run(tables, frames[CURRENT + MARKERS]) >= frames[fr.LINE_LENGTH]
        ):
            top = push_line_options(tables, frames, top)
        else:
            frames[CURRENT + fr.LINES_DONE] = 1
            own_cells, colours_on_board = own_cells_and_colours(frames)
            if wins_by_ending_turn(tables, frames, own_cells, colours_on_board):
                return True
            if own_cells != 0:
                top = push_region_options(tables, frames, top, own_cells, colours_on_board)

        # Pop the next frame.
        if top == bottom:
            return False
        top -= frames[fr.FRAME_WORDS]
        frame = top
    return True
