"""Splits the caches and the scratch memory of a search among the threads that run at the same time.

Each such array is allocated once, as many times longer as there are workspaces. A CPU thread has one workspace for all
its slots, and on a GPU each slot has its own.
"""

from typing import Any

import numba

from ringrift_core.game.rules.jit import kernel
from ringrift_core.search.kernels.evaluation_cache import EvaluationCache


@numba.njit(inline="always")  # type: ignore[untyped-decorator] # a kernel cannot return a view
def get_part(array: Any, slot: int, workspaces: int) -> Any:  # noqa: ANN401 - any kernel array
    """The part of an array that belongs to the workspace of a slot."""
    length = len(array) // workspaces
    first = slot % workspaces * length
    return array[first : first + length]


@kernel
def get_cache_part(cache: EvaluationCache, slot: int, workspaces: int) -> EvaluationCache:
    """The cache of the workspace of a slot."""
    return EvaluationCache(
        get_part(cache.keys, slot, workspaces),
        get_part(cache.places, slot, workspaces),
        get_part(cache.values, slot, workspaces),
        get_part(cache.logits, slot, workspaces),
        get_part(cache.head, slot, workspaces),
    )
