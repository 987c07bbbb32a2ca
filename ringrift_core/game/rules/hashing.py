"""The state hash: 62 bits over the logical state, the same on every machine and in every version.

Two lanes of a polynomial modulo 2^31 - 1 over a fixed sequence of words (docs/formats/state-hash.md lists it); a
change of the memory layout must not change the sequence. The clocks TURN and PLY are left out, so that two paths to
one position have one hash.
"""

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules.jit import Table, Words, kernel
from ringrift_core.game.rules.stack_operations import ring_below, ring_owner, top_ring_index

MODULUS = 2147483647
FACTOR_A = 48271 * 36643
FACTOR_B = 39373 * 53197
LANE_BITS = 31
COLOUR_BASE = 5
BLOCK = 32  # cells that are scanned together
COLOURS_PER_WORD = 5**12  # a word of ring colours is closed when it reaches this


@kernel
def mod_mersenne(value: int) -> int:
    """Return value % MODULUS for 0 <= value < 2^31 * FACTOR_A."""
    # 2^31 is congruent to 1, so adding the high bits to the low ones replaces a division.
    value = (value & MODULUS) + (value >> LANE_BITS)
    return value - MODULUS if value >= MODULUS else value


@kernel
def mix_word(lane_a: int, lane_b: int, word: int) -> tuple[int, int]:
    """Append one word (0 <= word < 2^31 - 1) to both lanes."""
    return mod_mersenne(lane_a * FACTOR_A + word + 1), mod_mersenne(lane_b * FACTOR_B + word + 1)


@kernel
def mix_header_fields(state: Words, lane_a: int, lane_b: int) -> tuple[int, int]:
    """Append the header: phase machine, open decisions, last-player tracking, seats."""
    for field in range(at.PLAYER, at.PHASE + 1):
        lane_a, lane_b = mix_word(lane_a, lane_b, state[field])
    for field in range(at.REASON, at.RING_COUNT):
        lane_a, lane_b = mix_word(lane_a, lane_b, state[field] + 1)
    for seat in range(1, state[at.SEATS] + 1):
        lane_a, lane_b = mix_word(lane_a, lane_b, state[at.HAND + seat])
        lane_a, lane_b = mix_word(lane_a, lane_b, state[at.ELIMINATED + seat])
        lane_a, lane_b = mix_word(lane_a, lane_b, state[at.LPS_ACTION + seat])
        lane_a, lane_b = mix_word(lane_a, lane_b, state[at.OUT_TURN + seat] + 1)
        lane_a, lane_b = mix_word(lane_a, lane_b, state[at.AGENT + seat])
    return lane_a, lane_b


@kernel
def mix_rings(geometry: Table, state: Words, cell: int, lane_a: int, lane_b: int) -> tuple[int, int]:
    """Append the rings of a stack, top to bottom, as base-5 numbers with a leading 1."""
    word = 1
    ring = top_ring_index(geometry, state, cell)
    while ring != at.NONE:
        word = word * COLOUR_BASE + ring_owner(geometry, state, ring)
        ring = ring_below(geometry, state, ring)
        if word >= COLOURS_PER_WORD:
            lane_a, lane_b = mix_word(lane_a, lane_b, word)
            word = 1
    return mix_word(lane_a, lane_b, word)


@kernel
def occupied_mask(geometry: Table, state: Words, first: int) -> int:
    """Bits of the cells that are not empty among BLOCK cells from `first` on."""
    mask = 0
    for i in range(min(BLOCK, geometry[at.CELLS] - first)):
        mask |= int(state[at.CODE + first + i] != at.EMPTY) << i
    return mask


@kernel
def bit_index(bit: int) -> int:
    """Number of the only bit that is set, 0 .. 31."""
    number = int(bit & 0xAAAAAAAA != 0) + 2 * int(bit & 0xCCCCCCCC != 0) + 4 * int(bit & 0xF0F0F0F0 != 0)
    return number + 8 * int(bit & 0xFF00FF00 != 0) + 16 * int(bit & 0xFFFF0000 != 0)


@kernel
def state_hash(geometry: Table, state: Words) -> int:
    """Hash of one state, 0 <= hash < 2^62."""
    lane_a, lane_b = mix_word(0, 0, geometry[at.CELLS])
    lane_a, lane_b = mix_word(lane_a, lane_b, state[at.SEATS] * 8 + state[at.LINE_LENGTH])
    lane_a, lane_b = mix_header_fields(state, lane_a, lane_b)
    for first in range(0, geometry[at.CELLS], BLOCK):
        # A branch per cell would be slower, because the CPU cannot predict it.
        cells = occupied_mask(geometry, state, first)
        while cells != 0:
            cell = first + bit_index(cells & -cells)
            cells &= cells - 1
            code = state[at.CODE + cell]
            lane_a, lane_b = mix_word(lane_a, lane_b, cell * 16 + code)
            if at.STACK < code <= at.STACK_LAST:
                lane_a, lane_b = mix_rings(geometry, state, cell, lane_a, lane_b)
    return lane_a << LANE_BITS | lane_b
