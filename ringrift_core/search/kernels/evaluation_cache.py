"""A cache of evaluations: state hash and evaluator number -> logits of the legal ids, values by seat.

Direct-mapped; the logits lie in a ring buffer, so an entry whose logits were overwritten is detected by its offset. The
state hash leaves the clocks out, so transpositions, other games' openings and the last search's subtree are found.
"""

from collections.abc import MutableSequence, Sequence
from typing import NamedTuple

from numba import types

from ringrift_core.game.rules.jit import ARGUMENTS, Rows, Words, kernel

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


ARGUMENTS["cache"] = types.NamedTuple(
    tuple(ARGUMENTS[name] for name in ("longs", "longs_rows", "floats_rows", "floats", "longs")), EvaluationCache
)


@kernel
def cache_key(state_hash: int, evaluator: int) -> int:
    """State hash and evaluator number in one number, 0 <= key < 2^62."""
    return state_hash ^ (evaluator * KEY_MULTIPLIER & KEY_MAX)


@kernel
def find_evaluation(cache: EvaluationCache, key: int, count: int) -> int:
    """Entry of a key with `count` legal decisions, -1 if it is not cached."""
    entry = key % len(cache.keys)
    if cache.keys[entry] != key + 1 or cache.places[entry][1] != count:
        return -1
    if cache.head[0] - cache.places[entry][0] > len(cache.logits):
        return -1
    return entry


@kernel
def logits_offset(cache: EvaluationCache, entry: int) -> int:
    """Offset of the entry's first logit in the ring buffer."""
    return cache.places[entry][0] % len(cache.logits)


@kernel
def store_evaluation(cache: EvaluationCache, key: int, logits: Floats, first: int, count: int, values: Floats) -> None:
    """Store an evaluation, in place of whatever had its entry."""
    capacity = len(cache.logits)
    if count > capacity:
        return
    place = cache.head[0]
    if place % capacity + count > capacity:  # logits of one entry stay together
        place += capacity - place % capacity
    cache.head[0] = place + count
    entry = key % len(cache.keys)
    cache.keys[entry] = key + 1
    cache.places[entry][0] = place
    cache.places[entry][1] = count
    for i in range(count):
        cache.logits[place % capacity + i] = logits[first + i]
    for seat in range(len(values)):
        cache.values[entry][seat] = values[seat]
