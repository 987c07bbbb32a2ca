"""Placements, moves and chains of captures on bitboards, in search of a win within the turn (R080-R103).

Each stack that can start the turn is followed breadth first, so a limited search has tried the shortest chains.
`effort` is the number of positions from which each such stack may move or capture.
A move is *quiet* if it leads to no line and no region.
"""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import Words, kernel
from ringrift_core.search.kernels import bitboard as bb
from ringrift_core.search.kernels import solver_frames as fr
from ringrift_core.search.kernels.bitboard import bit, lowest_bit, popcount
from ringrift_core.search.kernels.solver_claims import PENDING_MAX, has_line_or_region, wins_by_lines_or_regions
from ringrift_core.search.kernels.solver_frames import (
    CELL_BITS,
    CELL_MASK,
    COLLAPSED,
    OCCUPIED,
    QUEUE,
    STACKS,
    START,
)

CLAIMS_PER_EFFORT = 8
ALL_CELLS = -1


@kernel
def capture_landings(tables: Words, cell: int, rings: int, target: int, blocked: int) -> int:
    """Where a stack with these rings on `cell` may land if it captures from the stack `target` (R101)."""
    pair = cell * bb.CELLS + (target & CELL_MASK)
    ray = tables[bb.BEYOND + pair]
    # The target must share a ray with the cell, still have a ring, and be in sight.
    if ray == 0 or target <= CELL_MASK or tables[bb.BETWEEN + pair] & blocked != 0:
        return 0
    if fr.cap_height(target >> CELL_BITS) > fr.cap_height(rings):
        return 0
    free = bb.clip_ascending_ray(ray, blocked) if target & CELL_MASK > cell else bb.clip_descending_ray(ray, blocked)
    return free & tables[bb.DISTANT + cell * bb.HEIGHTS + popcount(rings)]


@kernel
def can_capture(tables: Words, frames: Words, frame: int, cell: int, rings: int) -> bool:
    """Whether the mover would have a capture with these rings on `cell`."""
    if rings & fr.MOVER == 0:
        return False
    blocked = frames[frame + OCCUPIED] | frames[frame + COLLAPSED]
    for target in range(frame + STACKS + 1, frame + frames[fr.FRAME_WORDS]):
        if capture_landings(tables, cell, rings, frames[target], blocked) != 0:
            return True
    return False


@kernel
def move_stack(frames: Words, frame: int, path: int, landing: int, target: int) -> None:
    """Move a frame's moving stack over `path`; it captures from the stack in word `target`, unless that is STACKS."""
    source = bit(frames[frame + STACKS] & CELL_MASK)
    rings = frames[frame + STACKS] >> CELL_BITS
    markers = fr.all_markers(frames, frame)
    own_markers = frames[frame + fr.MARKERS]

    # Passed markers of the mover collapse, those of opponents flip, and the source gets a marker (R092).
    frames[frame + COLLAPSED] |= path & own_markers
    fr.remove_markers(frames, frame, path | bit(landing))
    frames[frame + fr.MARKERS] |= source | (path & markers & ~own_markers)
    frames[frame + OCCUPIED] ^= source | bit(landing)

    # A captured ring goes to the bottom of the stack (R102).
    if target != STACKS:
        captured_ring = (frames[frame + target] >> CELL_BITS) & fr.RING_MASK
        rings |= captured_ring << (fr.RING_BITS * popcount(rings))
        fr.remove_rings(frames, frame, target, 1)
    frames[frame + STACKS] = rings << CELL_BITS | landing

    # Landing on a marker eliminates the top ring.
    if markers & bit(landing) != 0:
        fr.remove_rings(frames, frame, STACKS, 1)
        frames[frame + fr.RINGS_NEEDED] -= 1


@kernel
def wins_at_any_landing(tables: Words, frames: Words, frame: int, target: int, landings: int) -> bool:
    """Return whether a move or capture to one of the landings wins, and queue the frames that can capture next."""
    cell = frames[frame + STACKS] & CELL_MASK
    is_move = target == STACKS
    while landings != 0:
        landing = lowest_bit(landings)
        landings ^= bit(landing)
        child = frames[fr.QUEUE_END]
        is_quiet = is_move and frames[fr.QUIET_LANDINGS] & bit(landing) != 0
        if is_quiet and child >= frames[fr.QUEUE_LIMIT]:
            frames[fr.IS_INCOMPLETE] = 1
            continue

        # Play the move in the first free frame of the queue.
        fr.copy_frame(frames, frame, child)
        move_stack(frames, child, tables[bb.BETWEEN + cell * bb.CELLS + landing], landing, target)
        if fr.has_won(frames, child):
            return True

        # Try to end the movement here.
        can_continue = can_capture(tables, frames, child, landing, frames[child + STACKS] >> CELL_BITS)
        if not is_quiet and (is_move or not can_continue):  # a chain of captures must be completed (R103)
            if frames[child + OCCUPIED] == 0 or has_line_or_region(tables, frames, child, 0):
                if wins_by_lines_or_regions(tables, frames, child):
                    return True
            elif is_move:
                frames[fr.QUIET_LANDINGS] |= bit(landing)

        # Keep the frame if the stack can go on capturing.
        if can_continue and child < frames[fr.QUEUE_LIMIT]:
            frames[fr.QUEUE_END] += frames[fr.FRAME_WORDS]
        elif can_continue:
            frames[fr.IS_INCOMPLETE] = 1
    return False


@kernel
def queue_starting_stack(frames: Words, cell: int, placed: int, effort: int) -> int:
    """Restart the queue with the stack on `cell` as the moving one, after placing `placed` rings. Return its rings."""
    fr.copy_frame(frames, START, QUEUE)
    rings = 0
    if frames[QUEUE + OCCUPIED] & bit(cell) != 0:
        # Stacks are stored in the order of their cells, so the occupied cells below this one give its index.
        stack = QUEUE + STACKS + 1 + popcount(frames[QUEUE + OCCUPIED] & ~(-1 << cell))
        rings = frames[stack] >> CELL_BITS
        frames[stack] = 0
    for _ in range(placed):
        rings = rings << fr.RING_BITS | fr.MOVER
    frames[QUEUE + STACKS] = rings << CELL_BITS | cell
    frames[QUEUE + OCCUPIED] |= bit(cell)

    frames[fr.QUEUE_END] = QUEUE + frames[fr.FRAME_WORDS]
    # On a GPU, `frames` may be too short for the longest queue, behind which the claims need their space.
    longest_queue = (len(frames) - QUEUE) // frames[fr.FRAME_WORDS] - PENDING_MAX - 1
    frames[fr.QUEUE_LIMIT] = QUEUE + min(effort, longest_queue) * frames[fr.FRAME_WORDS]
    frames[fr.CLAIMS_LEFT] = CLAIMS_PER_EFFORT * (effort + 1)
    return rings


@kernel
def queued_stack_can_win(tables: Words, frames: Words, moves: int) -> bool:
    """Whether the queued stack wins after a capture, or after a move to one of the cells `moves`."""
    frame = QUEUE
    while frame < frames[fr.QUEUE_END]:
        blocked = frames[frame + OCCUPIED] | frames[frame + COLLAPSED]
        cell = frames[frame + STACKS] & CELL_MASK
        rings = frames[frame + STACKS] >> CELL_BITS
        # Every other stack is a possible target. The moving stack's own word, STACKS, stands for a plain move.
        for target in range(frames[fr.FRAME_WORDS] - 1, STACKS - 1, -1):
            if target == STACKS:
                landings = moves
            else:
                landings = capture_landings(tables, cell, rings, frames[frame + target], blocked)
            if landings != 0:
                frames[fr.HAS_MOVED] = 1
                if wins_at_any_landing(tables, frames, frame, target, landings):
                    return True
        moves = 0  # after the first frame, only captures are legal
        frame += frames[fr.FRAME_WORDS]
    return False


@kernel
def cells_that_can_capture(tables: Words, frames: Words, height: int) -> int:
    """The cells of START from which a new stack of this height could capture."""
    rings = fr.EACH_RING & ~(-1 << (fr.RING_BITS * height))
    blocked = frames[START + OCCUPIED] | frames[START + COLLAPSED]
    cells = 0
    for target in range(START + STACKS + 1, START + frames[fr.FRAME_WORDS]):
        remaining = bb.reachable_cells(tables, frames[target] & CELL_MASK, blocked) & ~cells
        while remaining != 0:
            cell = lowest_bit(remaining)
            remaining ^= bit(cell)
            if capture_landings(tables, cell, rings, frames[target], blocked) != 0:
                cells |= bit(cell)
    return cells


@kernel
def wins_from_cell(
    state: Words, tables: Words, frames: Words, cell: int, attacks: tuple[int, int, int], effort: int
) -> bool:
    """Return whether the mover can win by moving from `cell`, with or without placing rings there.

    attacks[i] holds the cells from which a new stack of i + 1 rings could capture.
    """
    hand = state[at.HAND + state[at.PLAYER]]
    is_empty = state[at.CODE + cell] == at.EMPTY
    placed_min = 0 if state[at.CODE + cell] == at.STACK + state[at.PLAYER] else 1
    placed_max = min(hand, at.PLACE_MAX if is_empty else 1) if state[at.PHASE] == at.PLACEMENT else 0
    if placed_min > placed_max:
        return False

    # If the marker left on the cell makes no line or region, every move that touches no marker is quiet.
    blocked = frames[START + OCCUPIED] | frames[START + COLLAPSED]
    markers = fr.all_markers(frames, START)
    reach = bb.reachable_cells(tables, cell, blocked)
    is_quiet = not (fr.has_won(frames, START) or has_line_or_region(tables, frames, START, bit(cell)))
    frames[fr.QUIET_LANDINGS] = bb.reachable_cells(tables, cell, blocked | markers) if is_quiet else 0

    for placed in range(placed_min, placed_max + 1):
        frames[fr.OWN_HAND] = hand - placed
        rings = queue_starting_stack(frames, cell, placed, effort)
        moves = reach & tables[bb.DISTANT + cell * bb.HEIGHTS + popcount(rings)]
        frames[fr.HAS_MOVED] |= int(moves != 0)
        if is_empty:
            # A quiet move is worth trying only if a capture can follow. Landing on a marker costs a ring.
            attacking_cells = attacks[placed - 1] & ~markers
            if placed > 1:
                attacking_cells |= attacks[placed - 2] & markers
            moves &= attacking_cells | ~frames[fr.QUIET_LANDINGS]
        if queued_stack_can_win(tables, frames, moves):
            return True
    return False


@kernel
def wins_by_moving(state: Words, tables: Words, frames: Words, effort: int) -> bool:
    """Whether a win was found for the loaded state, whose phase is placement, movement, capture or chain capture."""
    if state[at.PHASE] >= at.CAPTURE:
        queue_starting_stack(frames, state[at.ACTIVE], 0, effort)
        can_skip_capture = state[at.PHASE] == at.CAPTURE
        if can_skip_capture and wins_by_lines_or_regions(tables, frames, QUEUE):
            return True
        return queued_stack_can_win(tables, frames, 0)

    # Find the cells from which the movement can start.
    cells = frames[START + OCCUPIED]
    attacks = (ALL_CELLS, ALL_CELLS, ALL_CELLS)
    if state[at.PHASE] == at.MOVEMENT and state[at.MUST_MOVE] != at.NONE:
        cells = bit(state[at.MUST_MOVE])
    elif state[at.PHASE] == at.PLACEMENT and frames[fr.OWN_HAND] > 0:
        cells = tables[bb.BOARD] & ~frames[START + COLLAPSED] & ~fr.all_markers(frames, START)
        if effort > 1:
            attacks = (
                cells_that_can_capture(tables, frames, 1),
                cells_that_can_capture(tables, frames, 2),
                cells_that_can_capture(tables, frames, 3),
            )

    while cells != 0:
        last_winning_cell = frames[fr.LAST_WINNING_CELL]
        cell = last_winning_cell if cells & bit(last_winning_cell) != 0 else lowest_bit(cells)
        cells ^= bit(cell)
        if wins_from_cell(state, tables, frames, cell, attacks, effort):
            frames[fr.LAST_WINNING_CELL] = cell
            return True
    return False
