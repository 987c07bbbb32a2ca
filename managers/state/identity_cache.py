"""Caches what is computed from a table of the state.

A command replaces the tables that it changes and shares all others with the previous state. So a result stays valid
for as long as its table is the same object. `cached_property` cannot do this, because `model_copy` copies its value.
"""

from collections.abc import Callable
from functools import wraps


def cache_by_identity[TableT, ResultT](
    size_max: int,
) -> Callable[[Callable[[TableT], ResultT]], Callable[[TableT], ResultT]]:
    """Cache a function of one argument that is never modified. The cache is thread-safe, and is emptied when full."""

    def decorate(compute: Callable[[TableT], ResultT]) -> Callable[[TableT], ResultT]:
        # Each entry holds its table, so that no other object can get the same id.
        entries: dict[int, tuple[TableT, ResultT]] = {}

        @wraps(compute)
        def wrapper(table: TableT) -> ResultT:
            entry = entries.get(id(table))
            if entry is None:
                if len(entries) >= size_max:
                    entries.clear()
                entry = (table, compute(table))
                entries[id(table)] = entry
            return entry[1]

        return wrapper

    return decorate
