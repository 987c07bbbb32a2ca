"""SingleFlightCache: clients that make the same request at about the same time share one response.

Fifty people who watch one game cost about as much as one.
"""

import asyncio
from collections.abc import Callable, Coroutine, Hashable
from typing import Any


class SingleFlightCache[ResultT]:
    """Shares results that are being computed, and those of the last `ttl_s` seconds. Errors are shared as well."""

    def __init__(self, ttl_s: float) -> None:
        self._ttl_s = ttl_s
        self._tasks: dict[Hashable, asyncio.Task[ResultT]] = {}

    async def get_or_compute(self, key: Hashable, make: Callable[[], Coroutine[Any, Any, ResultT]]) -> ResultT:
        """Return the result for a key. `make` computes it, unless it is in flight or cached."""
        task = self._tasks.get(key)
        if task is None:
            task = asyncio.create_task(make())
            self._tasks[key] = task
            task.add_done_callback(lambda finished_task: self._schedule_expiry(key, finished_task))
        return await asyncio.shield(task)  # others still wait for it if this client disconnects

    def _schedule_expiry(self, key: Hashable, task: asyncio.Task[ResultT]) -> None:
        if not task.cancelled():
            task.exception()  # marks it as retrieved, in case all callers are gone
        asyncio.get_running_loop().call_later(self._ttl_s, self._tasks.pop, key, None)
