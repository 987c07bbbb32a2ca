"""Cells and stacks: reading them, and the few operations that change them (R020-R023).

A stack is a linked list of rings from the pool, top to bottom; a ring's slot never changes once it is placed,
because rings never come back to a hand. Every operation keeps the per-seat counters (stacks, rings on
board, markers, territory) right, so the rules read them in O(1).

After the cell codes, a state has four blocks with a word per cell (height, cap, top ring, bottom ring), and two with
a word per ring of the pool (owner, ring below).
"""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import Table, Words, kernel


@kernel
def height(geometry: Table, state: Words, cell: int) -> int:
    """Number of rings on `cell`."""
    return state[at.CODE + 1 + geometry[at.CELLS] + cell]


@kernel
def cap_height(geometry: Table, state: Words, cell: int) -> int:
    """Cap height: rings of the controller counted from the top."""
    return state[at.CODE + 1 + 2 * geometry[at.CELLS] + cell]


@kernel
def top_ring_index(geometry: Table, state: Words, cell: int) -> int:
    """Pool index of the top ring."""
    return state[at.CODE + 1 + 3 * geometry[at.CELLS] + cell]


@kernel
def bottom_ring_index(geometry: Table, state: Words, cell: int) -> int:
    """Pool index of the bottom ring."""
    return state[at.CODE + 1 + 4 * geometry[at.CELLS] + cell]


@kernel
def ring_owner(geometry: Table, state: Words, ring: int) -> int:
    """Owner of a ring of the pool."""
    return state[at.CODE + 1 + 5 * geometry[at.CELLS] + ring]


@kernel
def ring_below(geometry: Table, state: Words, ring: int) -> int:
    """Pool index of the ring under this one, NONE at the bottom."""
    pool_size = geometry[at.RINGS_PER_PLAYER] * state[at.SEATS]
    return state[at.CODE + 1 + 5 * geometry[at.CELLS] + pool_size + ring]


@kernel
def set_ring_below(geometry: Table, state: Words, ring: int, other: int) -> None:
    """Link `ring` onto `other`."""
    pool_size = geometry[at.RINGS_PER_PLAYER] * state[at.SEATS]
    state[at.CODE + 1 + 5 * geometry[at.CELLS] + pool_size + ring] = other


@kernel
def set_stack(
    geometry: Table, state: Words, cell: int, stack_height: int, cap: int, top_ring: int, bottom_ring: int
) -> None:
    """Write the four stack fields of a cell (the code is set by the caller)."""
    cell_count = geometry[at.CELLS]
    base = at.CODE + 1 + cell
    state[base + cell_count] = stack_height
    state[base + 2 * cell_count] = cap
    state[base + 3 * cell_count] = top_ring
    state[base + 4 * cell_count] = bottom_ring


@kernel
def put_marker(state: Words, cell: int, seat: int) -> None:
    """Put a marker on an empty cell."""
    state[at.CODE + cell] = seat
    state[at.MARKERS + seat] += 1


@kernel
def remove_marker(state: Words, cell: int) -> None:
    """Remove the marker on `cell`; the cell becomes empty."""
    state[at.MARKERS + state[at.CODE + cell]] -= 1
    state[at.CODE + cell] = at.EMPTY


@kernel
def collapse_cell(state: Words, cell: int, seat: int) -> None:
    """Make an empty or marker cell territory of `seat` permanently."""
    if state[at.CODE + cell] != at.EMPTY:
        remove_marker(state, cell)
    state[at.CODE + cell] = at.COLLAPSED + seat
    state[at.TERRITORY + seat] += 1


@kernel
def push_ring(geometry: Table, state: Words, cell: int, seat: int) -> None:
    """Put one new ring of `seat` on an empty cell or on top of a stack. The caller updates the hand."""
    ring = state[at.RING_COUNT]
    state[at.RING_COUNT] = ring + 1
    state[at.CODE + 1 + 5 * geometry[at.CELLS] + ring] = seat
    state[at.RINGS + seat] += 1
    code = state[at.CODE + cell]
    if code == at.EMPTY:
        set_ring_below(geometry, state, ring, at.NONE)
        set_stack(geometry, state, cell, 1, 1, ring, ring)
    else:
        set_ring_below(geometry, state, ring, top_ring_index(geometry, state, cell))
        cap = cap_height(geometry, state, cell) + 1 if code == at.STACK + seat else 1
        bottom = bottom_ring_index(geometry, state, cell)
        set_stack(geometry, state, cell, height(geometry, state, cell) + 1, cap, ring, bottom)
        state[at.STACKS + code - at.STACK] -= 1
    state[at.CODE + cell] = at.STACK + seat
    state[at.STACKS + seat] += 1


@kernel
def pop_top_ring(geometry: Table, state: Words, cell: int) -> int:
    """Take the top ring off a stack and return its pool index; the ring still counts as on the board."""
    ring = top_ring_index(geometry, state, cell)
    owner = state[at.CODE + cell] - at.STACK
    new_top = ring_below(geometry, state, ring)
    if new_top == at.NONE:
        state[at.CODE + cell] = at.EMPTY
        state[at.STACKS + owner] -= 1
        set_stack(geometry, state, cell, 0, 0, 0, 0)
        return ring
    cap = cap_height(geometry, state, cell) - 1
    if cap == 0:  # control passes to the next colour
        state[at.STACKS + owner] -= 1
        owner = ring_owner(geometry, state, new_top)
        state[at.STACKS + owner] += 1
        state[at.CODE + cell] = at.STACK + owner
        cap = count_same_colour_rings(geometry, state, new_top)
    bottom = bottom_ring_index(geometry, state, cell)
    set_stack(geometry, state, cell, height(geometry, state, cell) - 1, cap, new_top, bottom)
    return ring


@kernel
def count_same_colour_rings(geometry: Table, state: Words, ring: int) -> int:
    """Length of the run of equal colours from `ring` downwards."""
    owner = ring_owner(geometry, state, ring)
    count = 0
    while ring != at.NONE and ring_owner(geometry, state, ring) == owner:
        count += 1
        ring = ring_below(geometry, state, ring)
    return count


@kernel
def append_bottom(geometry: Table, state: Words, cell: int, ring: int) -> None:
    """Put a loose ring under a stack (R102)."""
    stack_height = height(geometry, state, cell)
    cap = cap_height(geometry, state, cell)
    if cap == stack_height and state[at.CODE + cell] == at.STACK + ring_owner(geometry, state, ring):
        cap += 1
    set_ring_below(geometry, state, bottom_ring_index(geometry, state, cell), ring)
    set_ring_below(geometry, state, ring, at.NONE)
    set_stack(geometry, state, cell, stack_height + 1, cap, top_ring_index(geometry, state, cell), ring)


@kernel
def move_stack(geometry: Table, state: Words, source: int, landing: int) -> None:
    """Move a whole stack to an empty cell, leaving the source empty."""
    set_stack(
        geometry,
        state,
        landing,
        height(geometry, state, source),
        cap_height(geometry, state, source),
        top_ring_index(geometry, state, source),
        bottom_ring_index(geometry, state, source),
    )
    state[at.CODE + landing] = state[at.CODE + source]
    set_stack(geometry, state, source, 0, 0, 0, 0)
    state[at.CODE + source] = at.EMPTY


@kernel
def eliminate_top(geometry: Table, state: Words, cell: int) -> None:
    """Eliminate the top ring of a stack, credited to the mover (R022)."""
    ring = pop_top_ring(geometry, state, cell)
    state[at.RINGS + ring_owner(geometry, state, ring)] -= 1
    state[at.ELIMINATED + state[at.PLAYER]] += 1


@kernel
def eliminate_cap(geometry: Table, state: Words, cell: int) -> None:
    """Eliminate the whole cap of a stack, credited to the mover."""
    for _ in range(cap_height(geometry, state, cell)):
        eliminate_top(geometry, state, cell)


@kernel
def eliminate_stack(geometry: Table, state: Words, cell: int) -> None:
    """Eliminate every ring on a cell, credited to the mover; the cell becomes empty."""
    state[at.STACKS + state[at.CODE + cell] - at.STACK] -= 1
    ring = top_ring_index(geometry, state, cell)
    while ring != at.NONE:
        state[at.RINGS + ring_owner(geometry, state, ring)] -= 1
        ring = ring_below(geometry, state, ring)
    state[at.ELIMINATED + state[at.PLAYER]] += height(geometry, state, cell)
    set_stack(geometry, state, cell, 0, 0, 0, 0)
    state[at.CODE + cell] = at.EMPTY


@kernel
def has_buried_ring(geometry: Table, state: Words, cell: int, seat: int) -> bool:
    """True when a ring of `seat` other than the top one lies in the stack on `cell`."""
    ring = ring_below(geometry, state, top_ring_index(geometry, state, cell))
    while ring != at.NONE:
        if ring_owner(geometry, state, ring) == seat:
            return True
        ring = ring_below(geometry, state, ring)
    return False


@kernel
def extract_lowest_ring(geometry: Table, state: Words, cell: int) -> None:
    """Eliminate the lowest ring of the mover in a stack, credited to the mover (R113)."""
    seat = state[at.PLAYER]
    lowest = at.NONE
    above_lowest = at.NONE
    previous = at.NONE
    ring = top_ring_index(geometry, state, cell)
    while ring != at.NONE:
        if ring_owner(geometry, state, ring) == seat:
            lowest = ring
            above_lowest = previous
        previous = ring
        ring = ring_below(geometry, state, ring)
    if above_lowest == at.NONE:
        eliminate_top(geometry, state, cell)
        return

    # Unlink the ring. That can join two runs of one colour, so the cap is counted again.
    set_ring_below(geometry, state, above_lowest, ring_below(geometry, state, lowest))
    bottom = bottom_ring_index(geometry, state, cell)
    if bottom == lowest:
        bottom = above_lowest
    top = top_ring_index(geometry, state, cell)
    cap = count_same_colour_rings(geometry, state, top)
    set_stack(geometry, state, cell, height(geometry, state, cell) - 1, cap, top, bottom)
    state[at.RINGS + seat] -= 1
    state[at.ELIMINATED + seat] += 1
