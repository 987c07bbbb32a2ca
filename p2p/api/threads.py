"""Builds responses in threads, from immutable states, so that long lists do not block the event loop."""

import asyncio
from collections.abc import Callable

from aiohttp import web
from pydantic import BaseModel

from p2p.transport.server.json_io import raw_json_response

CACHE_TTL_S = 1.0  # how long a list of nets or ratings is cached
THREAD_S = 30.0  # time limit for a call in a thread, including the wait for a free thread


class ResultCache:
    """Caches results for CACHE_TTL_S seconds; concurrent requests for the same one wait for a single computation."""

    def __init__(self, monotonic: Callable[[], float]) -> None:
        self._monotonic = monotonic
        self._entries: dict[str, tuple[float, object, object]] = {}
        self._locks: dict[str, asyncio.Lock] = {}

    async def get_or_compute[T](self, name: str, make: Callable[[], T], version: object = None) -> T:
        """Return the cached result for `name` if it is fresh and of this `version`, or else call `make` in a thread.

        Entries are never evicted, so use few names.
        """
        async with self._locks.setdefault(name, asyncio.Lock()):
            computed_at, cached_version, result = self._entries.get(name, (-CACHE_TTL_S, None, None))
            if self._monotonic() - computed_at >= CACHE_TTL_S or cached_version != version:
                result = await run_in_thread(make)
                self._entries[name] = (self._monotonic(), version, result)
            return result  # type: ignore[return-value]


async def build_response_in_thread(make: Callable[[], BaseModel]) -> web.Response:
    """Call `make` and serialize its record in a thread, and return the JSON response."""
    return raw_json_response(await run_in_thread(lambda: make().model_dump_json()))


async def run_in_thread[T](make: Callable[[], T]) -> T:
    """Call a function in a thread.

    Raises TimeoutError if it takes more than THREAD_S seconds.
    """
    async with asyncio.timeout(THREAD_S):
        return await asyncio.to_thread(make)
