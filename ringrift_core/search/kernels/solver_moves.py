"""Placements, moves and chains of captures on bitboards, in search of a win within the turn (R080-R103).

Each stack that can start the turn is followed breadth first, so a limited search has tried the shortest chains.
`effort` is the number of positions from which each such stack may move or capture.
"""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import Words, kernel
from ringrift_core.search.kernels import bitboard as bb
from ringrift_core.search.kernels import solver_frames as tf
from ringrift_core.search.kernels.bitboard import bit, lowest_bit, popcount
from ringrift_core.search.kernels.solver_claims import has_line_or_region, wins_by_lines_or_regions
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
    if ray == 0 or target <= CELL_MASK or tables[bb.BETWEEN + pair] & blocked != 0:
        return 0
    if tf.cap_height(target >> CELL_BITS) > tf.cap_height(rings):
        return 0
    free = bb.clip_ascending_ray(ray, blocked) if target & CELL_MASK > cell else bb.clip_descending_ray(ray, blocked)
    return free & tables[bb.DISTANT + cell * bb.HEIGHTS + popcount(rings)]


@kernel
def can_capture(tables: Words, f: Words, frame: int, cell: int, rings: int) -> bool:
    """Whether the mover would have a capture with these rings on `cell`."""
    if rings & tf.MOVER == 0:
        return False
    blocked = f[frame + OCCUPIED] | f[frame + COLLAPSED]
    for target in range(frame + STACKS + 1, frame + f[tf.FRAME_WORDS]):
        if capture_landings(tables, cell, rings, f[target], blocked) != 0:
            return True
    return False


@kernel
def move_stack(f: Words, frame: int, path: int, landing: int, target: int) -> None:
    """Move a frame's moving stack over `path`; it captures from the stack in word `target`, unless that is STACKS."""
    source = bit(f[frame + STACKS] & CELL_MASK)
    rings = f[frame + STACKS] >> CELL_BITS
    markers = tf.all_markers(f, frame)
    own = f[frame + tf.MARKERS]
    f[frame + COLLAPSED] |= path & own
    tf.remove_markers(f, frame, path | bit(landing))
    f[frame + tf.MARKERS] |= source | (path & markers & ~own)
    f[frame + OCCUPIED] ^= source | bit(landing)
    if target != STACKS:
        rings |= ((f[frame + target] >> CELL_BITS) & tf.RING_MASK) << (tf.RING_BITS * popcount(rings))
        tf.remove_rings(f, frame, target, 1)
    f[frame + STACKS] = rings << CELL_BITS | landing
    if markers & bit(landing) != 0:
        tf.remove_rings(f, frame, STACKS, 1)
        f[frame + tf.RINGS_NEEDED] -= 1


@kernel
def wins_at_any_landing(tables: Words, f: Words, frame: int, target: int, landings: int) -> bool:
    """Whether a move or capture to one of the landings wins; queues those after which the stack can capture."""
    cell = f[frame + STACKS] & CELL_MASK
    is_move = target == STACKS
    while landings != 0:
        landing = lowest_bit(landings)
        landings ^= bit(landing)
        child = f[tf.QUEUE_END]
        is_quiet = is_move and f[tf.QUIET_LANDINGS] & bit(landing) != 0
        if is_quiet and child >= f[tf.QUEUE_LIMIT]:
            f[tf.IS_INCOMPLETE] = 1
            continue
        tf.copy_frame(f, frame, child)
        move_stack(f, child, tables[bb.BETWEEN + cell * bb.CELLS + landing], landing, target)
        if tf.has_won(f, child):
            return True
        continues = can_capture(tables, f, child, landing, f[child + STACKS] >> CELL_BITS)
        if not is_quiet and (is_move or not continues):  # a chain of captures must be completed (R103)
            if f[child + OCCUPIED] == 0 or has_line_or_region(tables, f, child, 0):
                if wins_by_lines_or_regions(tables, f, child):
                    return True
            elif is_move:
                f[tf.QUIET_LANDINGS] |= bit(landing)
        if continues and child < f[tf.QUEUE_LIMIT]:
            f[tf.QUEUE_END] += f[tf.FRAME_WORDS]
        elif continues:
            f[tf.IS_INCOMPLETE] = 1
    return False


@kernel
def queue_starting_stack(f: Words, cell: int, placed: int, effort: int) -> int:
    """Queue the frame in which the stack on `cell` moves, with so many new rings on top; return its rings."""
    tf.copy_frame(f, START, QUEUE)
    rings = 0
    if f[QUEUE + OCCUPIED] & bit(cell) != 0:
        stack = QUEUE + STACKS + 1 + popcount(f[QUEUE + OCCUPIED] & ~(-1 << cell))
        rings = f[stack] >> CELL_BITS
        f[stack] = 0
    for _ in range(placed):
        rings = rings << tf.RING_BITS | tf.MOVER
    f[QUEUE + STACKS] = rings << CELL_BITS | cell
    f[QUEUE + OCCUPIED] |= bit(cell)
    f[tf.QUEUE_END] = QUEUE + f[tf.FRAME_WORDS]
    f[tf.QUEUE_LIMIT] = QUEUE + effort * f[tf.FRAME_WORDS]
    f[tf.CLAIMS_LEFT] = CLAIMS_PER_EFFORT * (effort + 1)
    return rings


@kernel
def queued_stack_can_win(tables: Words, f: Words, moves: int) -> bool:
    """Whether the queued stack wins after a capture, or after a move to one of the cells `moves`."""
    frame = QUEUE
    while frame < f[tf.QUEUE_END]:
        blocked = f[frame + OCCUPIED] | f[frame + COLLAPSED]
        cell = f[frame + STACKS] & CELL_MASK
        rings = f[frame + STACKS] >> CELL_BITS
        for target in range(f[tf.FRAME_WORDS] - 1, STACKS - 1, -1):
            landings = moves if target == STACKS else capture_landings(tables, cell, rings, f[frame + target], blocked)
            if landings != 0:
                f[tf.HAS_MOVED] = 1
                if wins_at_any_landing(tables, f, frame, target, landings):
                    return True
        moves = 0
        frame += f[tf.FRAME_WORDS]
    return False


@kernel
def cells_that_can_capture(tables: Words, f: Words, height: int) -> int:
    """The cells of START from which a new stack of this height could capture."""
    rings = tf.EACH_RING & ~(-1 << (tf.RING_BITS * height))
    blocked = f[START + OCCUPIED] | f[START + COLLAPSED]
    cells = 0
    for target in range(START + STACKS + 1, START + f[tf.FRAME_WORDS]):
        remaining = bb.reachable_cells(tables, f[target] & CELL_MASK, blocked) & ~cells
        while remaining != 0:
            cell = lowest_bit(remaining)
            remaining ^= bit(cell)
            if capture_landings(tables, cell, rings, f[target], blocked) != 0:
                cells |= bit(cell)
    return cells


@kernel
def wins_from_cell(s: Words, tables: Words, f: Words, cell: int, attacks: tuple[int, int, int], effort: int) -> bool:
    """Whether a turn that starts on a cell wins. `attacks`: `cells_that_can_capture` for stacks of 1 to 3 rings."""
    hand = s[at.HAND + s[at.PLAYER]]
    is_empty = s[at.CODE + cell] == at.EMPTY
    fewest = 0 if s[at.CODE + cell] == at.STACK + s[at.PLAYER] else 1
    most = min(hand, at.PLACE_MAX if is_empty else 1) if s[at.PHASE] == at.PLACEMENT else 0
    if fewest > most:
        return False
    blocked = f[START + OCCUPIED] | f[START + COLLAPSED]
    markers = tf.all_markers(f, START)
    reach = bb.reachable_cells(tables, cell, blocked)
    is_quiet = not (tf.has_won(f, START) or has_line_or_region(tables, f, START, bit(cell)))
    f[tf.QUIET_LANDINGS] = bb.reachable_cells(tables, cell, blocked | markers) if is_quiet else 0
    for placed in range(fewest, most + 1):
        f[tf.OWN_HAND] = hand - placed
        moves = reach & tables[bb.DISTANT + cell * bb.HEIGHTS + popcount(queue_starting_stack(f, cell, placed, effort))]
        f[tf.HAS_MOVED] |= int(moves != 0)
        if is_empty:  # a stack that lands on a marker loses a ring
            attacking = attacks[placed - 1] & ~markers | (attacks[placed - 2] & markers if placed > 1 else 0)
            moves &= attacking | ~f[tf.QUIET_LANDINGS]
        if queued_stack_can_win(tables, f, moves):
            return True
    return False


@kernel
def wins_by_moving(s: Words, tables: Words, f: Words, effort: int) -> bool:
    """Whether a win was found for the loaded state, whose phase is placement, movement, capture or chain capture."""
    if s[at.PHASE] >= at.CAPTURE:
        queue_starting_stack(f, s[at.ACTIVE], 0, effort)
        return (s[at.PHASE] == at.CAPTURE and wins_by_lines_or_regions(tables, f, QUEUE)) or queued_stack_can_win(
            tables, f, 0
        )
    cells = f[START + OCCUPIED]
    attacks = (ALL_CELLS, ALL_CELLS, ALL_CELLS)
    if s[at.PHASE] == at.MOVEMENT and s[at.MUST_MOVE] != at.NONE:
        cells = bit(s[at.MUST_MOVE])
    elif s[at.PHASE] == at.PLACEMENT and f[tf.OWN_HAND] > 0:
        cells = tables[bb.BOARD] & ~f[START + COLLAPSED] & ~tf.all_markers(f, START)
        if effort > 1:
            attacks = (
                cells_that_can_capture(tables, f, 1),
                cells_that_can_capture(tables, f, 2),
                cells_that_can_capture(tables, f, 3),
            )
    while cells != 0:
        cell = f[tf.LAST_WINNING_CELL] if cells & bit(f[tf.LAST_WINNING_CELL]) != 0 else lowest_bit(cells)
        cells ^= bit(cell)
        if wins_from_cell(s, tables, f, cell, attacks, effort):
            f[tf.LAST_WINNING_CELL] = cell
            return True
    return False
