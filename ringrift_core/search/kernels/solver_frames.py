"""The positions of the bitboard solver, called frames, and the facts that hold for a whole turn.

`f` is one flat int64 array: a header, then frames of f[FRAME_WORDS] words each, which are addressed by their offsets.
Colours are relative to the mover, who is 0. A stack is one word: its cell in the low byte, then four bits for each
ring from the top, of which the bit of its colour is set. The first stack of a frame is the one that moves.
"""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import Table, Words, kernel
from ringrift_core.game.rules.stack_operations import height, ring_below, ring_owner, top_ring_index
from ringrift_core.game.rules.victory import rings_to_win, territory_to_win
from ringrift_core.search.kernels.bitboard import CELLS, bit, lowest_bit, popcount

CELL_BITS = 8
CELL_MASK = 255
RING_BITS = 4
RING_MASK = 15
MOVER = 1  # a ring of the mover
EACH_RING = 0x1111111111111
HEIGHT_MAX = 11  # leaves space in the word for a placed and a captured ring; play reaches 9

# ---- words of a frame ----
MARKERS = 0  # [4] by colour
COLLAPSED = 4
OCCUPIED = 5
RINGS_NEEDED = 6  # eliminations that the mover lacks for a win
LINES_DONE = 7  # 1: only regions remain to be processed
STACKS = 8
FRAME_WORDS_MAX = STACKS + 1 + CELLS

# ---- the header ----
FRAME_WORDS = 0
PLAYERS = 1
LINE_LENGTH = 2
COLLAPSED_TO_WIN = 3  # collapsed cells on the board with which the mover wins by territory
COLLAPSED_TO_TIE = 4  # the same, with which it has as much territory as the best opponent
OWN_HAND = 5  # after the placement
OTHER_HANDS = 6
QUEUE_END = 7  # offset of the next free frame
QUEUE_LIMIT = 8  # frames from this offset on are not queued
CLAIMS_LEFT = 9  # frames with lines or regions that may still be processed for this stack
QUIET_LANDINGS = 10  # where a move from the starting cell is known to lead to no line and no region
HAS_MOVED = 11  # 1: the mover has a legal move or capture
IS_INCOMPLETE = 12  # 1: a limit has left frames unexamined
NEEDS_RULES = 13  # 1: a rare ending came up that only the full rules decide
LAST_WINNING_CELL = 14  # tried first: similar positions have similar wins
START = 16  # the frame of the given position
CURRENT = START + FRAME_WORDS_MAX  # scratch frames of solver_claims.py
CLAIMED = CURRENT + FRAME_WORDS_MAX
QUEUE = CLAIMED + FRAME_WORDS_MAX


@kernel
def cap_height(rings: int) -> int:
    """The number of equal rings at the top of a stack that is not empty."""
    return lowest_bit(rings ^ ((rings & RING_MASK) * EACH_RING | 1 << 52)) >> 2


@kernel
def copy_frame(f: Words, source: int, target: int) -> None:
    """Copy a frame."""
    for word in range(f[FRAME_WORDS]):
        f[target + word] = f[source + word]


@kernel
def all_markers(f: Words, frame: int) -> int:
    """The markers of all colours."""
    return f[frame + MARKERS] | f[frame + MARKERS + 1] | f[frame + MARKERS + 2] | f[frame + MARKERS + 3]


@kernel
def remove_markers(f: Words, frame: int, cells: int) -> None:
    """Remove the markers of all colours from some cells."""
    for owner in range(4):
        f[frame + MARKERS + owner] &= ~cells


@kernel
def remove_rings(f: Words, frame: int, stack: int, count: int) -> None:
    """Take rings from the top of the stack in word `stack` of a frame."""
    cell = f[frame + stack] & CELL_MASK
    rings = f[frame + stack] >> (CELL_BITS + RING_BITS * count)
    f[frame + stack] = rings << CELL_BITS | cell
    if rings == 0:
        f[frame + OCCUPIED] &= ~bit(cell)


@kernel
def has_won(f: Words, frame: int) -> bool:
    """Whether the mover has enough rings or territory; the rest of the turn cannot take them away (R170, R171)."""
    return f[frame + RINGS_NEEDED] <= 0 or popcount(f[frame + COLLAPSED]) >= f[COLLAPSED_TO_WIN]


@kernel
def load_win_conditions(g: Table, s: Words, f: Words) -> None:
    """Write the header for a state."""
    other_territory = best_territory = other_hands = other_rings = 0
    for seat in range(1, s[at.SEATS] + 1):
        if seat != s[at.PLAYER]:
            other_territory += s[at.TERRITORY + seat]
            best_territory = max(best_territory, s[at.TERRITORY + seat])
            other_hands += s[at.HAND + seat]
            other_rings += s[at.RINGS + seat]
    f[PLAYERS] = s[at.SEATS]
    f[LINE_LENGTH] = s[at.LINE_LENGTH]
    f[COLLAPSED_TO_WIN] = other_territory + max(territory_to_win(g, s), other_territory + 1)
    f[COLLAPSED_TO_TIE] = other_territory + best_territory
    f[OWN_HAND] = s[at.HAND + s[at.PLAYER]]
    f[OTHER_HANDS] = other_hands
    f[HAS_MOVED] = 0
    f[IS_INCOMPLETE] = 0
    f[NEEDS_RULES] = int(other_hands + other_rings == 0)


@kernel
def load_position(g: Table, s: Words, f: Words) -> None:
    """Write the header and the frame START for a state; no stack is the moving one yet."""
    load_win_conditions(g, s, f)
    seats = s[at.SEATS]
    shift = seats - s[at.PLAYER]
    words = STACKS + 1
    for word in range(words):
        f[START + word] = 0
    f[START + RINGS_NEEDED] = rings_to_win(g, s) - s[at.ELIMINATED + s[at.PLAYER]]
    for cell in range(g[at.CELLS]):
        code = s[at.CODE + cell]
        if code > at.COLLAPSED:
            f[START + COLLAPSED] |= bit(cell)
        elif code > at.STACK:
            f[NEEDS_RULES] |= int(height(g, s, cell) > HEIGHT_MAX)
            f[START + OCCUPIED] |= bit(cell)
            f[START + words] = cell
            ring = top_ring_index(g, s, cell)
            for depth in range(min(height(g, s, cell), HEIGHT_MAX)):
                f[START + words] |= bit(CELL_BITS + RING_BITS * depth + (ring_owner(g, s, ring) + shift) % seats)
                ring = ring_below(g, s, ring)
            words += 1
        elif code != at.EMPTY:
            f[START + MARKERS + (code + shift) % seats] |= bit(cell)
    f[FRAME_WORDS] = words
