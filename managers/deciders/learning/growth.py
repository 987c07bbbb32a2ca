"""The sizes through which a net grows, and the largest that a game may reach; pure.

A net never shrinks, so it grows only to a size that `serve` can search in time (docs/design/training.md#larger-nets).
"""

from contextlib import suppress
from functools import cache

from managers.state.records.learners import NetRecord
from ringrift_core.config.net_sizes import can_grow, list_larger_sizes, normalize_size
from ringrift_core.errors import InvalidArgumentError
from ringrift_core.nn.net_cost import inference_multiplications
from ringrift_core.serving.web_game.difficulty_ladder import LADDER

FIRST_SIZE = "2x32"
# A net grows to each of these sizes when it and its ancestors have drawn this many samples.
DRAWS_TO_REACH = {
    "nano": 2_000_000,
    "micro": 20_000_000,
    "small": 100_000_000,
    "base": 250_000_000,
    "large": 600_000_000,
    "huge": 1_200_000_000,
}
SERVE_MULTIPLICATIONS_PER_S = 4e10  # one core that searches one game in int8, with only AVX2
# The gate compares nets at equal simulations, but the web game's top difficulty has a fixed time. A net that finishes
# less of that search than this share may be weaker for visitors although it passes.
SERVE_SEARCH_SHARE = 1 / 3


@cache
def next_size(game: str, size: str) -> str | None:
    """Return the size that follows `size`, or None if there is none that can be served."""
    larger_size = next(iter(list_larger_sizes(size)), None)
    return larger_size if larger_size is not None and can_serve(game, larger_size) else None


def can_serve(game: str, size: str) -> bool:
    """Whether one core finishes SERVE_SEARCH_SHARE of the top difficulty's simulations in its search time."""
    tier = LADDER[max(LADDER)]
    search_s = SERVE_SEARCH_SHARE * tier.sims * inference_multiplications(game, size) / SERVE_MULTIPLICATIONS_PER_S
    return search_s <= tier.search_s


def validate_larger_size(game: str, net: NetRecord, wanted: str) -> str:
    """Normalize the size that a person wants a net to grow to. Raise InvalidArgumentError if it is not larger."""
    with suppress(ValueError):
        if can_grow(net.arch, wanted):
            return normalize_size(wanted)
    larger = list_larger_sizes(net.arch)
    options = f"can grow to {', '.join(larger)}" if larger else "has the largest size of those with a name"
    raise InvalidArgumentError(f"cannot grow to that size; the net of {game} is {net.arch}: it {options}")
