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
    """value % MODULUS without a division, for 0 <= value < 2^31 * FACTOR_A: 2^31 is 1 there."""
    value = (value & MODULUS) + (value >> LANE_BITS)
    return value - MODULUS if value >= MODULUS else value


@kernel
def mix_word(a: int, b: int, word: int) -> tuple[int, int]:
    """Append one word (0 <= word < 2^31 - 1) to both lanes."""
    return mod_mersenne(a * FACTOR_A + word + 1), mod_mersenne(b * FACTOR_B + word + 1)


@kernel
def mix_header_fields(s: Words, a: int, b: int) -> tuple[int, int]:
    """Append the header: phase machine, open decisions, last-player tracking, seats."""
    for field in range(at.PLAYER, at.PHASE + 1):
        a, b = mix_word(a, b, s[field])
    for field in range(at.REASON, at.RING_COUNT):
        a, b = mix_word(a, b, s[field] + 1)
    for seat in range(1, s[at.SEATS] + 1):
        a, b = mix_word(a, b, s[at.HAND + seat])
        a, b = mix_word(a, b, s[at.ELIMINATED + seat])
        a, b = mix_word(a, b, s[at.LPS_ACTION + seat])
        a, b = mix_word(a, b, s[at.OUT_TURN + seat] + 1)
        a, b = mix_word(a, b, s[at.AGENT + seat])
    return a, b


@kernel
def mix_rings(g: Table, s: Words, cell: int, a: int, b: int) -> tuple[int, int]:
    """Append the rings of a stack, top to bottom, as base-5 numbers with a leading 1."""
    word = 1
    ring = top_ring_index(g, s, cell)
    while ring != at.NONE:
        word = word * COLOUR_BASE + ring_owner(g, s, ring)
        ring = ring_below(g, s, ring)
        if word >= COLOURS_PER_WORD:
            a, b = mix_word(a, b, word)
            word = 1
    return mix_word(a, b, word)


@kernel
def occupied_mask(g: Table, s: Words, first: int) -> int:
    """Bits of the cells that are not empty among BLOCK cells from `first` on."""
    mask = 0
    for i in range(min(BLOCK, g[at.CELLS] - first)):
        mask |= int(s[at.CODE + first + i] != at.EMPTY) << i
    return mask


@kernel
def bit_index(bit: int) -> int:
    """Number of the only bit that is set, 0 .. 31."""
    number = int(bit & 0xAAAAAAAA != 0) + 2 * int(bit & 0xCCCCCCCC != 0) + 4 * int(bit & 0xF0F0F0F0 != 0)
    return number + 8 * int(bit & 0xFF00FF00 != 0) + 16 * int(bit & 0xFFFF0000 != 0)


@kernel
def state_hash(g: Table, s: Words) -> int:
    """Hash of one state, 0 <= hash < 2^62."""
    a, b = mix_word(0, 0, g[at.CELLS])
    a, b = mix_word(a, b, s[at.SEATS] * 8 + s[at.LINE_LENGTH])
    a, b = mix_header_fields(s, a, b)
    for first in range(0, g[at.CELLS], BLOCK):
        cells = occupied_mask(g, s, first)  # a branch for each cell would take longer, because nothing could predict it
        while cells != 0:
            cell = first + bit_index(cells & -cells)
            cells &= cells - 1
            code = s[at.CODE + cell]
            a, b = mix_word(a, b, cell * 16 + code)
            if at.STACK < code <= at.STACK_LAST:
                a, b = mix_rings(g, s, cell, a, b)
    return a << LANE_BITS | b
