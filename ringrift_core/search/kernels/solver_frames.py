"""The positions of the bitboard solver, called frames, and the facts that hold for a whole turn.

`frames` is one flat int64 array: a header, then frames of frames[FRAME_WORDS] words each, addressed by their offsets.
Colours are relative to the mover, who is 0. A stack is one word: its cell in the low byte, then four bits for each
ring from the top, of which the bit of its colour is set. The first stack of a frame is the one that moves.
Kernels import this module as `fr`.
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
EACH_RING = 0x1111111111111  # multiplying a ring by this repeats it 13 times
END_OF_RINGS = 1 << 52  # the first bit after those 13 rings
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
COLLAPSED_TO_TIE = 4  # collapsed cells with which the mover has as much territory as the best opponent
OWN_HAND = 5  # rings in the mover's hand after the placement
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
    # The cap ends where the stack first differs from one that has only the top ring's colour.
    uniform_stack = (rings & RING_MASK) * EACH_RING | END_OF_RINGS
    return lowest_bit(rings ^ uniform_stack) >> 2  # four bits per ring


@kernel
def copy_frame(frames: Words, source: int, target: int) -> None:
    """Copy a frame."""
    for word in range(frames[FRAME_WORDS]):
        frames[target + word] = frames[source + word]


@kernel
def all_markers(frames: Words, frame: int) -> int:
    """The markers of all colours."""
    first = frame + MARKERS
    return frames[first] | frames[first + 1] | frames[first + 2] | frames[first + 3]


@kernel
def remove_markers(frames: Words, frame: int, cells: int) -> None:
    """Remove the markers of all colours from some cells."""
    for owner in range(4):
        frames[frame + MARKERS + owner] &= ~cells


@kernel
def remove_rings(frames: Words, frame: int, stack: int, count: int) -> None:
    """Take rings from the top of the stack in word `stack` of a frame."""
    cell = frames[frame + stack] & CELL_MASK
    rings = frames[frame + stack] >> (CELL_BITS + RING_BITS * count)
    frames[frame + stack] = rings << CELL_BITS | cell
    if rings == 0:
        frames[frame + OCCUPIED] &= ~bit(cell)


@kernel
def has_won(frames: Words, frame: int) -> bool:
    """Whether the mover has enough rings or territory; the rest of the turn cannot take them away (R170, R171)."""
    return frames[frame + RINGS_NEEDED] <= 0 or popcount(frames[frame + COLLAPSED]) >= frames[COLLAPSED_TO_WIN]


@kernel
def load_win_conditions(geometry: Table, state: Words, frames: Words) -> None:
    """Write the header for a state."""
    other_territory = best_territory = other_hands = other_rings = 0
    for seat in range(1, state[at.SEATS] + 1):
        if seat != state[at.PLAYER]:
            other_territory += state[at.TERRITORY + seat]
            best_territory = max(best_territory, state[at.TERRITORY + seat])
            other_hands += state[at.HAND + seat]
            other_rings += state[at.RINGS + seat]

    frames[PLAYERS] = state[at.SEATS]
    frames[LINE_LENGTH] = state[at.LINE_LENGTH]
    # Only the mover gains territory in its turn. It needs the minimum, and more than all opponents together (R171).
    frames[COLLAPSED_TO_WIN] = other_territory + max(territory_to_win(geometry, state), other_territory + 1)
    frames[COLLAPSED_TO_TIE] = other_territory + best_territory
    frames[OWN_HAND] = state[at.HAND + state[at.PLAYER]]
    frames[OTHER_HANDS] = other_hands
    frames[HAS_MOVED] = 0
    frames[IS_INCOMPLETE] = 0
    frames[NEEDS_RULES] = int(other_hands + other_rings == 0)


@kernel
def load_position(geometry: Table, state: Words, frames: Words) -> None:
    """Write the header and the frame START for a state; no stack is the moving one yet."""
    load_win_conditions(geometry, state, frames)
    seats = state[at.SEATS]
    shift = seats - state[at.PLAYER]  # (seat + shift) % seats is the colour relative to the mover
    words = STACKS + 1
    for word in range(words):
        frames[START + word] = 0
    frames[START + RINGS_NEEDED] = rings_to_win(geometry, state) - state[at.ELIMINATED + state[at.PLAYER]]

    for cell in range(geometry[at.CELLS]):
        code = state[at.CODE + cell]
        if code > at.COLLAPSED:
            frames[START + COLLAPSED] |= bit(cell)
        elif code > at.STACK:
            frames[NEEDS_RULES] |= int(height(geometry, state, cell) > HEIGHT_MAX)
            frames[START + OCCUPIED] |= bit(cell)
            frames[START + words] = cell
            ring = top_ring_index(geometry, state, cell)
            for depth in range(min(height(geometry, state, cell), HEIGHT_MAX)):
                colour = (ring_owner(geometry, state, ring) + shift) % seats
                frames[START + words] |= bit(CELL_BITS + RING_BITS * depth + colour)
                ring = ring_below(geometry, state, ring)
            words += 1
        elif code != at.EMPTY:
            frames[START + MARKERS + (code + shift) % seats] |= bit(cell)
    frames[FRAME_WORDS] = words
