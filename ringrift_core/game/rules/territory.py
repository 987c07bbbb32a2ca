"""Regions: finding them, claiming them (R140-R145).

For each border colour (and once for none) the passable cells fall into components. Scratch layout of `w`, with
n = CELLS + 1 so that the outside has a place too: [0, n) a queue of cells, then one block of n labels for
each border colour relative to the mover, none last. A label is BLOCKED, UNSEEN or the number of the component.
"""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import Table, Words, kernel
from ringrift_core.game.rules.stack_operations import collapse_cell, eliminate_stack, has_buried_ring

BLOCKED = -1
UNSEEN = 0
REGION = 1  # label of the claimed region while it is collapsed
BORDER = 2  # label of its border markers


@kernel
def border_marker_code(s: Words, relative: int) -> int:
    """Marker code of a border colour given relative to the mover; NONE for the borderless graph."""
    if relative == at.REGION_COLOURS - 1:
        return at.NONE
    return (s[at.PLAYER] - 1 + relative) % s[at.SEATS] + 1


@kernel
def mark_passable_cells(g: Table, s: Words, w: Words, labels: int, marker: int) -> int:
    """Mark each cell UNSEEN or BLOCKED for one border colour; return the number of passable cells."""
    passable = 0
    for cell in range(g[at.CELLS]):
        code = s[at.CODE + cell]
        if code == marker or code > at.COLLAPSED:
            w[labels + cell] = BLOCKED
        else:
            w[labels + cell] = UNSEEN
            passable += 1
    w[labels + g[at.CELLS]] = BLOCKED
    return passable


@kernel
def flood_fill(g: Table, w: Words, labels: int, start: int, label: int) -> int:
    """Label the component of `start` and leave its cells in the queue; return its size."""
    sides = g[at.SIDES]
    w[labels + start] = label
    w[0] = start
    size = 1
    done = 0
    while done < size:
        base = g[at.SIDE] + w[done] * sides
        done += 1
        for side in range(sides):
            cell = g[base + side]
            if w[labels + cell] == UNSEEN:
                w[labels + cell] = label
                w[size] = cell
                size += 1
    return size


@kernel
def count_payable_in_region(g: Table, s: Words, w: Words, size: int) -> int:
    """Stacks among the first `size` cells of the queue that could pay for another region (R145)."""
    seat = s[at.PLAYER]
    count = 0
    for i in range(size):
        code = s[at.CODE + w[i]]
        if at.STACK < code <= at.STACK_LAST:
            if s[at.RECOVERY_TURN] == 1:
                if has_buried_ring(g, s, w[i], seat):
                    count += 1
            elif code == at.STACK + seat:
                count += 1
    return count


@kernel
def count_payable_stacks(g: Table, s: Words, w: Words) -> int:
    """Stacks on the whole board that could pay for a region."""
    if s[at.RECOVERY_TURN] == 0:
        return s[at.STACKS + s[at.PLAYER]]
    for cell in range(g[at.CELLS]):
        w[cell] = cell
    return count_payable_in_region(g, s, w, g[at.CELLS])


@kernel
def count_players_in_region(s: Words, w: Words, size: int) -> int:
    """Number of players who control stacks among the first `size` cells of the queue."""
    seen = 0
    count = 0
    for i in range(size):
        code = s[at.CODE + w[i]]
        if at.STACK < code <= at.STACK_LAST and (seen >> code) & 1 == 0:
            seen |= 1 << code
            count += 1
    return count


@kernel
def is_duplicate_region(g: Table, w: Words, relative: int, size: int, out: Words, first: int, k: int) -> bool:
    """True when the component in the queue equals one already listed under another border colour."""
    n = g[at.CELLS] + 1
    for i in range(first, k):
        rest = out[i] - g[at.REGION_ID]
        cell = rest // at.REGION_COLOURS
        other = rest % at.REGION_COLOURS
        if other == relative or cell != w[0]:
            continue
        labels = n * (1 + other)
        label = w[labels + cell]
        shared = 0
        for j in range(size):
            if w[labels + w[j]] == label:
                shared += 1
        if shared == size and count_labelled_cells(g, w, labels, label) == size:
            return True
    return False


@kernel
def count_labelled_cells(g: Table, w: Words, labels: int, label: int) -> int:
    """Number of cells with a label."""
    count = 0
    for cell in range(g[at.CELLS]):
        if w[labels + cell] == label:
            count += 1
    return count


@kernel
def list_regions_by_border(
    g: Table, s: Words, w: Words, relative: int, outside: int, out: Words, first: int, k: int
) -> int:
    """Append the processable regions of one border colour; return the new count. `outside`: stacks that could pay."""
    labels = (g[at.CELLS] + 1) * (1 + relative)
    marker = border_marker_code(s, relative)
    present = 0
    for seat in range(1, s[at.SEATS] + 1):
        if s[at.RINGS + seat] > 0:
            present += 1
    passable = mark_passable_cells(g, s, w, labels, marker)
    label = 0
    for cell in range(g[at.CELLS]):
        if w[labels + cell] != UNSEEN:
            continue
        label += 1
        size = flood_fill(g, w, labels, cell, label)
        if size == passable:  # the whole of it: no stack is left outside to pay
            return k
        here = count_players_in_region(s, w, size)
        if here >= present or (marker == at.NONE and here != 1):  # R142, colour test
            continue
        if count_payable_in_region(g, s, w, size) == outside:
            continue
        if not is_duplicate_region(g, w, relative, size, out, first, k):
            out[k] = g[at.REGION_ID] + cell * at.REGION_COLOURS + relative
            k += 1
    return k


@kernel
def find_root_label(w: Words, labels: int, label: int) -> int:
    """The label that stands for all barrier cells that are connected with a labelled one."""
    while w[labels + label - 1] != label:
        label = w[labels + label - 1]
    return label


@kernel
def labelled_neighbour_mask(g: Table, w: Words, labels: int, ring: int, sides: int) -> tuple[int, int]:
    """Bits of the sides with a labelled neighbour, and one of the labels, 0 without one."""
    near = 0
    own = 0
    for side in range(sides):
        label = w[labels + g[ring + side]]
        near |= int(label != 0) << side
        own = max(own, label)
    return near, own


@kernel
def label_barrier_cell(g: Table, w: Words, labels: int, cell: int) -> int:
    """Label a new barrier cell like its labelled neighbours; return how many pieces it adds to the rest of the board.

    The neighbours are scanned in a circle: passable cells split them into arcs. The new cell cuts a piece off between
    two arcs that were connected by another path, and ends a piece of one cell when all neighbours are in the barrier.
    """
    sides = 6 if g[at.SIDES] == 6 else 8
    ring = g[at.SIDE if sides == 6 else at.KING] + cell * sides
    near, own = (
        labelled_neighbour_mask(g, w, labels, ring, 6) if sides == 6 else labelled_neighbour_mask(g, w, labels, ring, 8)
    )
    if near == 0:
        own = cell + 1
    if sides == 8:  # on squares the odd sides are diagonal, and nothing passes between the neighbours beside a corner
        near |= (near << 1) & (near >> 1 | near << 7) & 0xAA
    pieces = -1 if near == (1 << sides) - 1 else 0
    starts = near & ~(near << 1 | near >> (sides - 1))
    if starts & (starts - 1) != 0:  # several arcs
        own = 0
        for side in range(sides):
            if (starts >> side) & 1 == 1:
                root = find_root_label(w, labels, w[labels + g[ring + side]])
                if root == own:
                    pieces += 1
                elif own == 0:
                    own = root
                else:
                    w[labels + root - 1] = own
    w[labels + cell] = own
    return pieces


@kernel
def count_cut_components(g: Table, s: Words, w: Words, labels: int, marker: int) -> int:
    """Add the markers of a colour, or with NONE the territory, to a labelled barrier; return the pieces that adds."""
    lowest = marker if marker != at.NONE else at.COLLAPSED + 1
    highest = marker if marker != at.NONE else at.OUTSIDE
    size = 0
    for cell in range(g[at.CELLS]):  # without a branch, which nothing could predict
        w[size] = cell
        size += int(lowest <= s[at.CODE + cell] <= highest)
    pieces = 0
    for i in range(size):
        pieces += label_barrier_cell(g, w, labels, w[i])
    return pieces


@kernel
def separating_colour_mask(g: Table, s: Words, w: Words) -> int:
    """Bits of the border colours (relative to the mover, none last) whose barrier cuts the passable cells apart.

    A barrier cell has the number + 1 of a connected one as its label, the outside belongs to each barrier, and each
    begins with the labels of the territory.
    """
    n = g[at.CELLS] + 1
    plain = n * at.REGION_COLOURS  # the last block
    for cell in range(n):
        w[plain + cell] = 0
    w[plain + n - 1] = n
    pieces = count_cut_components(g, s, w, plain, at.NONE)
    colours = int(pieces > 0) << (at.REGION_COLOURS - 1)
    for relative in range(s[at.SEATS]):
        marker = border_marker_code(s, relative)
        if s[at.MARKERS + marker] > 0:
            labels = n * (1 + relative)
            for cell in range(n):
                w[labels + cell] = w[plain + cell]
            colours |= int(pieces + count_cut_components(g, s, w, labels, marker) > 0) << relative
    return colours


@kernel
def list_regions(g: Table, s: Words, w: Words, out: Words) -> int:
    """Write a REGION id for every region that the mover may claim, ascending; return how many (R141-R144)."""
    outside = count_payable_stacks(g, s, w)
    if outside == 0:
        return 0
    colours = separating_colour_mask(g, s, w)
    k = 0
    for relative in range(at.REGION_COLOURS):
        if (colours >> relative) & 1 == 1:
            k = list_regions_by_border(g, s, w, relative, outside, out, 0, k)
    for i in range(1, k):
        value = out[i]
        j = i
        while j > 0 and out[j - 1] > value:
            out[j] = out[j - 1]
            j -= 1
        out[j] = value
    return k


@kernel
def queue_region_cells(g: Table, s: Words, w: Words, labels: int, cell: int, relative: int) -> int:
    """Put the cells of one region into the queue; return its size."""
    mark_passable_cells(g, s, w, labels, border_marker_code(s, relative))
    return flood_fill(g, w, labels, cell, REGION)


@kernel
def claim_region(g: Table, s: Words, w: Words, cell: int, relative: int) -> None:
    """Eliminate the stacks in the region, collapse it and its border markers to the mover (R145)."""
    labels = g[at.CELLS] + 1
    claim_queued_cells(g, s, w, labels, queue_region_cells(g, s, w, labels, cell, relative))


@kernel
def claim_queued_cells(g: Table, s: Words, w: Words, labels: int, size: int) -> None:
    """The same for the `size` cells in the queue, which the label block has as REGION."""
    for i in range(size):
        if at.STACK < s[at.CODE + w[i]] <= at.STACK_LAST:
            eliminate_stack(g, s, w[i])
        collapse_cell(s, w[i], s[at.PLAYER])
    end = queue_border_markers(g, s, w, labels, size)
    for i in range(size, end):
        collapse_cell(s, w[i], s[at.PLAYER])


@kernel
def queue_border_markers(g: Table, s: Words, w: Words, labels: int, size: int) -> int:
    """Append the border markers of the region in the queue; return the queue's new end."""
    end = size
    for i in range(size):
        for side in range(g[at.SIDES]):
            end = queue_marker(s, w, labels, g[g[at.SIDE] + w[i] * g[at.SIDES] + side], end)
    if g[at.BORDER_GROWS] == 1:
        i = size
        while i < end:
            for direction in range(8):
                end = queue_marker(s, w, labels, g[g[at.KING] + w[i] * 8 + direction], end)
            i += 1
    return end


@kernel
def queue_marker(s: Words, w: Words, labels: int, cell: int, end: int) -> int:
    """Append `cell` to the queue if it holds a marker that is not in it yet; return the queue's new end."""
    code = s[at.CODE + cell]
    if at.EMPTY < code <= at.MARKER_LAST and w[labels + cell] != BORDER:
        w[labels + cell] = BORDER
        w[end] = cell
        end += 1
    return end
