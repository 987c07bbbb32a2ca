"""Finds and claims regions (R140-R145).

For each border colour (and once for none) the passable cells fall into components. `scratch` consists of blocks of
CELLS + 1 words, so that the outside has a place too. The first block is a queue of cells. Then comes one block of
labels for each border colour relative to the mover, none last. A label is BLOCKED, UNSEEN or the number of a component.
The parameter `labels` is the offset of one of these blocks.
"""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import Table, Words, kernel
from ringrift_core.game.rules.stack_operations import collapse_cell, eliminate_stack, has_buried_ring

BLOCKED = -1
UNSEEN = 0
REGION = 1  # label of the claimed region while it is collapsed
BORDER = 2  # label of its border markers
DIAGONAL_SIDES = 0b10101010  # the diagonal ones among the eight neighbours of a square


@kernel
def border_marker_code(state: Words, relative: int) -> int:
    """Marker code of a border colour given relative to the mover; NONE for the borderless graph."""
    if relative == at.REGION_COLOURS - 1:
        return at.NONE
    return (state[at.PLAYER] - 1 + relative) % state[at.SEATS] + 1


@kernel
def mark_passable_cells(geometry: Table, state: Words, scratch: Words, labels: int, marker: int) -> int:
    """Mark each cell UNSEEN or BLOCKED for one border colour; return the number of passable cells."""
    passable = 0
    for cell in range(geometry[at.CELLS]):
        code = state[at.CODE + cell]
        if code == marker or code > at.COLLAPSED:
            scratch[labels + cell] = BLOCKED
        else:
            scratch[labels + cell] = UNSEEN
            passable += 1
    scratch[labels + geometry[at.CELLS]] = BLOCKED
    return passable


@kernel
def flood_fill(geometry: Table, scratch: Words, labels: int, start: int, label: int) -> int:
    """Label the component of `start` and leave its cells in the queue; return its size."""
    sides = geometry[at.SIDES]
    scratch[labels + start] = label
    scratch[0] = start
    size = 1
    head = 0
    while head < size:
        base = geometry[at.SIDE] + scratch[head] * sides
        head += 1
        for side in range(sides):
            cell = geometry[base + side]
            if scratch[labels + cell] == UNSEEN:
                scratch[labels + cell] = label
                scratch[size] = cell
                size += 1
    return size


@kernel
def count_payable_in_region(geometry: Table, state: Words, scratch: Words, size: int) -> int:
    """Stacks among the first `size` cells of the queue that could pay for another region (R145)."""
    seat = state[at.PLAYER]
    count = 0
    for i in range(size):
        code = state[at.CODE + scratch[i]]
        if at.STACK < code <= at.STACK_LAST:
            if state[at.RECOVERY_TURN] == 1:
                if has_buried_ring(geometry, state, scratch[i], seat):
                    count += 1
            elif code == at.STACK + seat:
                count += 1
    return count


@kernel
def count_payable_stacks(geometry: Table, state: Words, scratch: Words) -> int:
    """Stacks on the whole board that could pay for a region."""
    if state[at.RECOVERY_TURN] == 0:
        return state[at.STACKS + state[at.PLAYER]]
    for cell in range(geometry[at.CELLS]):
        scratch[cell] = cell
    return count_payable_in_region(geometry, state, scratch, geometry[at.CELLS])


@kernel
def count_players_in_region(state: Words, scratch: Words, size: int) -> int:
    """Number of players who control stacks among the first `size` cells of the queue."""
    seen_codes = 0
    count = 0
    for i in range(size):
        code = state[at.CODE + scratch[i]]
        if at.STACK < code <= at.STACK_LAST and (seen_codes >> code) & 1 == 0:
            seen_codes |= 1 << code
            count += 1
    return count


@kernel
def is_duplicate_region(
    geometry: Table, scratch: Words, relative: int, size: int, out: Words, first: int, count: int
) -> bool:
    """True when the component in the queue equals one already listed under another border colour."""
    block_size = geometry[at.CELLS] + 1
    for i in range(first, count):
        index = out[i] - geometry[at.REGION_ID]
        cell = index // at.REGION_COLOURS
        other_colour = index % at.REGION_COLOURS
        if other_colour == relative or cell != scratch[0]:
            continue
        labels = block_size * (1 + other_colour)
        label = scratch[labels + cell]
        shared_cells = 0
        for j in range(size):
            if scratch[labels + scratch[j]] == label:
                shared_cells += 1
        if shared_cells == size and count_labelled_cells(geometry, scratch, labels, label) == size:
            return True
    return False


@kernel
def count_labelled_cells(geometry: Table, scratch: Words, labels: int, label: int) -> int:
    """Number of cells with a label."""
    count = 0
    for cell in range(geometry[at.CELLS]):
        if scratch[labels + cell] == label:
            count += 1
    return count


@kernel
def list_regions_by_border(
    geometry: Table,
    state: Words,
    scratch: Words,
    relative: int,
    payable_stacks: int,
    out: Words,
    first: int,
    count: int,
) -> int:
    """Append the claimable regions of one border colour to `out`, and return the new count."""
    labels = (geometry[at.CELLS] + 1) * (1 + relative)
    marker = border_marker_code(state, relative)
    ring_owners = 0
    for seat in range(1, state[at.SEATS] + 1):
        if state[at.RINGS + seat] > 0:
            ring_owners += 1

    passable = mark_passable_cells(geometry, state, scratch, labels, marker)
    label = 0
    for cell in range(geometry[at.CELLS]):
        if scratch[labels + cell] != UNSEEN:
            continue
        label += 1
        size = flood_fill(geometry, scratch, labels, cell, label)
        if size == passable:  # the board is not cut, so no stack is left outside to pay
            return count
        controllers = count_players_in_region(state, scratch, size)
        if controllers >= ring_owners or (marker == at.NONE and controllers != 1):  # R142, colour test
            continue
        # R145: the paying stack must be outside.
        if count_payable_in_region(geometry, state, scratch, size) == payable_stacks:
            continue
        if not is_duplicate_region(geometry, scratch, relative, size, out, first, count):
            out[count] = geometry[at.REGION_ID] + cell * at.REGION_COLOURS + relative
            count += 1
    return count


@kernel
def find_root_label(scratch: Words, labels: int, label: int) -> int:
    """Return the representative label of a connected piece of barrier (the "find" of union-find)."""
    while scratch[labels + label - 1] != label:
        label = scratch[labels + label - 1]
    return label


@kernel
def labelled_neighbour_mask(
    geometry: Table, scratch: Words, labels: int, neighbours: int, sides: int
) -> tuple[int, int]:
    """Return a mask of the sides with a labelled neighbour, and the largest of their labels (0 if there is none)."""
    barrier_sides = 0
    own_label = 0
    for side in range(sides):
        label = scratch[labels + geometry[neighbours + side]]
        barrier_sides |= int(label != 0) << side
        own_label = max(own_label, label)
    return barrier_sides, own_label


@kernel
def label_barrier_cell(geometry: Table, scratch: Words, labels: int, cell: int) -> int:
    """Label a new barrier cell like its labelled neighbours; return how many pieces it adds to the rest of the board.

    The neighbours are scanned in a circle: passable cells split them into arcs. The new cell cuts a piece off between
    two arcs that were connected by another path, and ends a piece of one cell when all neighbours are in the barrier.
    """
    sides = 6 if geometry[at.SIDES] == 6 else 8
    neighbours = geometry[at.SIDE if sides == 6 else at.KING] + cell * sides
    if sides == 6:
        barrier_sides, own_label = labelled_neighbour_mask(geometry, scratch, labels, neighbours, 6)
    else:
        barrier_sides, own_label = labelled_neighbour_mask(geometry, scratch, labels, neighbours, 8)
    if barrier_sides == 0:
        own_label = cell + 1
    if sides == 8:  # on squares the odd sides are diagonal, and nothing passes between the neighbours beside a corner
        barrier_sides |= (barrier_sides << 1) & (barrier_sides >> 1 | barrier_sides << 7) & DIAGONAL_SIDES

    pieces = -1 if barrier_sides == (1 << sides) - 1 else 0
    arc_starts = barrier_sides & ~(barrier_sides << 1 | barrier_sides >> (sides - 1))
    if arc_starts & (arc_starts - 1) != 0:  # several arcs
        own_label = 0
        for side in range(sides):
            if (arc_starts >> side) & 1 == 1:
                root = find_root_label(scratch, labels, scratch[labels + geometry[neighbours + side]])
                if root == own_label:
                    pieces += 1
                elif own_label == 0:
                    own_label = root
                else:
                    scratch[labels + root - 1] = own_label
    scratch[labels + cell] = own_label
    return pieces


@kernel
def count_cut_components(geometry: Table, state: Words, scratch: Words, labels: int, marker: int) -> int:
    """Extend a labelled barrier, and return how many more pieces the board falls into.

    The new barrier cells are the markers with the code `marker`, or all territory if that is NONE.
    """
    lowest = marker if marker != at.NONE else at.COLLAPSED + 1
    highest = marker if marker != at.NONE else at.OUTSIDE
    size = 0
    for cell in range(geometry[at.CELLS]):  # queue the cells without a branch, which the CPU could not predict
        scratch[size] = cell
        size += int(lowest <= state[at.CODE + cell] <= highest)
    pieces = 0
    for i in range(size):
        pieces += label_barrier_cell(geometry, scratch, labels, scratch[i])
    return pieces


@kernel
def separating_colour_mask(geometry: Table, state: Words, scratch: Words) -> int:
    """Return a mask of the border colours (relative to the mover, none last) that cut the passable cells apart.

    A barrier consists of the outside, all territory and the markers of one colour. The labels form a union-find
    structure: a barrier cell's label is 1 + the number of a barrier cell that it is connected with.
    """
    block_size = geometry[at.CELLS] + 1
    borderless_labels = block_size * at.REGION_COLOURS  # the last block
    for cell in range(block_size):
        scratch[borderless_labels + cell] = 0
    scratch[borderless_labels + block_size - 1] = block_size
    pieces = count_cut_components(geometry, state, scratch, borderless_labels, at.NONE)
    colours = int(pieces > 0) << (at.REGION_COLOURS - 1)

    # Each colour adds its markers to a copy of the barrier of territory.
    for relative in range(state[at.SEATS]):
        marker = border_marker_code(state, relative)
        if state[at.MARKERS + marker] > 0:
            labels = block_size * (1 + relative)
            for cell in range(block_size):
                scratch[labels + cell] = scratch[borderless_labels + cell]
            colours |= int(pieces + count_cut_components(geometry, state, scratch, labels, marker) > 0) << relative
    return colours


@kernel
def list_regions(geometry: Table, state: Words, scratch: Words, out: Words) -> int:
    """Write a REGION id for every region that the mover may claim, ascending; return how many (R141-R144)."""
    payable_stacks = count_payable_stacks(geometry, state, scratch)
    if payable_stacks == 0:
        return 0
    colours = separating_colour_mask(geometry, state, scratch)
    count = 0
    for relative in range(at.REGION_COLOURS):
        if (colours >> relative) & 1 == 1:
            count = list_regions_by_border(geometry, state, scratch, relative, payable_stacks, out, 0, count)

    # Insertion sort: the ids are ascending only within each colour.
    for i in range(1, count):
        value = out[i]
        j = i
        while j > 0 and out[j - 1] > value:
            out[j] = out[j - 1]
            j -= 1
        out[j] = value
    return count


@kernel
def queue_region_cells(geometry: Table, state: Words, scratch: Words, labels: int, cell: int, relative: int) -> int:
    """Put the cells of one region into the queue; return its size."""
    mark_passable_cells(geometry, state, scratch, labels, border_marker_code(state, relative))
    return flood_fill(geometry, scratch, labels, cell, REGION)


@kernel
def claim_region(geometry: Table, state: Words, scratch: Words, cell: int, relative: int) -> None:
    """Eliminate the stacks in the region, collapse it and its border markers to the mover (R145)."""
    labels = geometry[at.CELLS] + 1
    size = queue_region_cells(geometry, state, scratch, labels, cell, relative)
    claim_queued_cells(geometry, state, scratch, labels, size)


@kernel
def claim_queued_cells(geometry: Table, state: Words, scratch: Words, labels: int, size: int) -> None:
    """Claim the first `size` cells of the queue, which must be labelled REGION, and their border markers."""
    for i in range(size):
        if at.STACK < state[at.CODE + scratch[i]] <= at.STACK_LAST:
            eliminate_stack(geometry, state, scratch[i])
        collapse_cell(state, scratch[i], state[at.PLAYER])
    end = queue_border_markers(geometry, state, scratch, labels, size)
    for i in range(size, end):
        collapse_cell(state, scratch[i], state[at.PLAYER])


@kernel
def queue_border_markers(geometry: Table, state: Words, scratch: Words, labels: int, size: int) -> int:
    """Append the border markers of the region in the queue; return the queue's new end."""
    end = size
    for i in range(size):
        for side in range(geometry[at.SIDES]):
            neighbour = geometry[geometry[at.SIDE] + scratch[i] * geometry[at.SIDES] + side]
            end = queue_marker(state, scratch, labels, neighbour, end)
    if geometry[at.BORDER_GROWS] == 1:
        i = size
        while i < end:
            for direction in range(8):
                neighbour = geometry[geometry[at.KING] + scratch[i] * 8 + direction]
                end = queue_marker(state, scratch, labels, neighbour, end)
            i += 1
    return end


@kernel
def queue_marker(state: Words, scratch: Words, labels: int, cell: int, end: int) -> int:
    """Append `cell` to the queue if it holds a marker that is not in it yet; return the queue's new end."""
    code = state[at.CODE + cell]
    if at.EMPTY < code <= at.MARKER_LAST and scratch[labels + cell] != BORDER:
        scratch[labels + cell] = BORDER
        scratch[end] = cell
        end += 1
    return end
