"""A cache of evaluations: state hash and evaluator number -> logits of the legal ids, values by seat.

Direct-mapped; the logits lie in a ring buffer, so an entry whose logits were overwritten is detected by its offset. The
state hash leaves the clocks out, so transpositions, other games' openings and the last search's subtree are found.
"""

from collections.abc import MutableSequence, Sequence
from typing import NamedTuple

from ringrift_core.game.rules.jit import Rows, Words, kernel, register_named_tuple

Floats = MutableSequence[float]

KEY_MULTIPLIER = 1181783497276652981  # odd, spreads evaluator numbers over all bits
KEY_MAX = (1 << 62) - 1


class EvaluationCache(NamedTuple):
    """The arrays of the cache."""

    keys: Words  # int64 [entries] key + 1, 0 = empty
    places: Rows  # int64 [entries, 2] absolute offset of the logits, their number
    values: Sequence[Floats]  # float32 [entries, AGENTS_MAX] by seat
    logits: Floats  # float32 [capacity] a ring buffer
    head: Words  # int64 [1] absolute offset of the next logit


register_named_tuple(
    "cache", EvaluationCache, keys="longs", places="longs_rows", values="floats_rows", logits="floats", head="longs"
)


@kernel
def cache_key(state_hash: int, evaluator: int) -> int:
    """Combine a state hash and an evaluator number into a key, 0 <= key < 2^62."""
    return state_hash ^ (evaluator * KEY_MULTIPLIER & KEY_MAX)


@kernel
def find_evaluation(cache: EvaluationCache, key: int, count: int) -> int:
    """Return the entry of a position with this key and `count` legal decisions, or -1 if it is not cached."""
    entry = key % len(cache.keys)
    if cache.keys[entry] != key + 1 or cache.places[entry][1] != count:
        return -1
    if cache.head[0] - cache.places[entry][0] > len(cache.logits):  # the ring buffer has overwritten the logits
        return -1
    return entry


@kernel
def logits_offset(cache: EvaluationCache, entry: int) -> int:
    """Offset of the entry's first logit in the ring buffer."""
    return cache.places[entry][0] % len(cache.logits)


@kernel
def store_evaluation(cache: EvaluationCache, key: int, logits: Floats, first: int, count: int, values: Floats) -> None:
    """Store logits[first : first + count] and the values, evicting the entry's previous position."""
    capacity = len(cache.logits)
    if count > capacity:
        return

    offset = cache.head[0]
    if offset % capacity + count > capacity:  # logits of one entry stay together
        offset += capacity - offset % capacity
    cache.head[0] = offset + count

    entry = key % len(cache.keys)
    cache.keys[entry] = key + 1
    cache.places[entry][0] = offset
    cache.places[entry][1] = count
    for i in range(count):
        cache.logits[offset % capacity + i] = logits[first + i]
    for seat in range(len(values)):
        cache.values[entry][seat] = values[seat]
