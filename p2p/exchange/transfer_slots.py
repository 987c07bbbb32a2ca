"""TransferSlots: decides which files are fetched first, and lets urgent ones have the network.

Nets are the most urgent, because nodes play with old ones until a new one is here. Results come next, since decisions
wait for them, and so do the weights of a shared run. Shards and copies of training runs come last.
"""

import asyncio
import heapq
from collections import Counter
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress

from managers.files.file_ref import FileKind

# The lowest comes first.
URGENCY: dict[FileKind, int] = {"net": 0, "gauntlet": 1, "part": 1, "match": 2, "weights": 2, "shard": 3, "run": 3}
YIELD_S = 0.5  # longest pause after each piece of data, while a more urgent file is fetched


class TransferSlots:
    """Places for a number of transfers at once; for the event loop's thread."""

    def __init__(self, count: int) -> None:
        self._free = count
        self._waiting: list[tuple[int, int, asyncio.Future[None]]] = []
        self._number = 0
        self._active: Counter[int] = Counter()  # transfers by urgency
        self._changed = asyncio.Event()  # set when the next transfer ends

    @asynccontextmanager
    async def acquire(self, kind: FileKind) -> AsyncIterator[None]:
        """Wait for a place, and hold it within the block."""
        urgency = URGENCY[kind]
        if self._free:
            self._free -= 1
        else:
            await self._wait_for_slot(urgency)
        try:
            with self.prioritize(kind):
                yield
        finally:
            self._release()

    @contextmanager
    def prioritize(self, kind: FileKind) -> Iterator[None]:
        """Make less urgent transfers give way within the block, without taking a place."""
        urgency = URGENCY[kind]
        self._active[urgency] += 1
        try:
            yield
        finally:
            self._active[urgency] -= 1
            self._changed.set()
            self._changed = asyncio.Event()

    async def yield_to_urgent(self, kind: FileKind) -> None:
        """Pause briefly while a more urgent file is fetched."""
        if any(count and urgency < URGENCY[kind] for urgency, count in self._active.items()):
            with suppress(TimeoutError):
                async with asyncio.timeout(YIELD_S):
                    await self._changed.wait()

    async def _wait_for_slot(self, urgency: int) -> None:
        self._number += 1
        turn = asyncio.get_running_loop().create_future()
        heapq.heappush(self._waiting, (urgency, self._number, turn))
        try:
            await turn
        except asyncio.CancelledError:
            if turn.done() and not turn.cancelled():  # it got the place in the same moment
                self._release()
            raise

    def _release(self) -> None:
        """Give a place that has become free to the most urgent transfer that waits."""
        while self._waiting:
            _, _, turn = heapq.heappop(self._waiting)
            if not turn.done():
                turn.set_result(None)
                return
        self._free += 1
