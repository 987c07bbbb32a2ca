"""The random numbers of a game: a hash of its seed, the number of the choice, and what the number is for.

There is no generator with a state. So a game is the same in any slot and on any device, and also after it is resumed.
"""

from ringrift_core.game.rules.jit import kernel
from ringrift_core.game.rules.playout import LEHMER_MODULUS
from ringrift_core.selfplay.slots.kernels.game_arrays import DRAW_BITS

MASK = (1 << DRAW_BITS) - 1

# ---- purposes ----
OPPONENT = 0
LEARNER_AGENT = 1
OPENING_LENGTH = 2
OPENING_DECISION = 3
PLAYOUT_CAP = 4
SEARCH_SEED = 5
PURPOSES = 6


@kernel
def mix_bits(value: int) -> int:
    """A permutation of 32-bit numbers in which each bit changes all others. No product exceeds 63 bits."""
    value = (value ^ value >> 16) * 0x21F0AAAD & MASK
    value = (value ^ value >> 15) * 0x735A2D97 & MASK
    return value ^ value >> 15


@kernel
def draw_bits(seed: int, choice: int, purpose: int) -> int:
    """A uniform number of DRAW_BITS bits."""
    value = mix_bits(choice * PURPOSES + purpose)
    value = mix_bits(value ^ seed & MASK)
    return mix_bits(value ^ seed >> DRAW_BITS & MASK)


@kernel
def draw_below(seed: int, choice: int, purpose: int, limit: int) -> int:
    """A uniform number from 0 to limit - 1, for a limit below 2^31."""
    return draw_bits(seed, choice, purpose) * limit >> DRAW_BITS


@kernel
def draw_search_seed(seed: int, choice: int) -> int:
    """The seed of the search for a choice."""
    return 1 + draw_below(seed, choice, SEARCH_SEED, LEHMER_MODULUS - 1)
