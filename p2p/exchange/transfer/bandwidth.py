"""Shares a node's bandwidth among transfers: a rate limit, slots by priority, and the measured upload speed.

Nets are the most urgent, because nodes play with old ones until a new one is here. Results come next, since decisions
wait for them, and so do the weights of a shared run. Shards and copies of training runs come last.
"""

import asyncio
import heapq
import math
from collections import Counter, deque
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress

from managers.files.file_ref import FileKind
from p2p.exchange.transfer.relay_chain import DEFAULT_MBIT

MBIT_BYTES = 125_000
MIN_BYTES_S = 1_000_000  # a slower download would exceed the time limits for a holder
BURST_S = 1.0
MEASURED_BYTES_MIN = 4 << 20  # smaller transfers fit into the socket buffers, so they seem to take no time
MBIT_MAX = 1 << 20
MEASUREMENTS_MAX = 8  # how many recent measurements are kept
# Lower numbers are more urgent.
URGENCY: dict[FileKind, int] = {"net": 0, "gauntlet": 1, "part": 1, "match": 2, "weights": 2, "shard": 3, "run": 3}
YIELD_S = 0.5  # longest pause after each piece of data, while a more urgent file is fetched


class BandwidthLimiter:
    """A rate limit that downloads share. Each calls it with the bytes that it receives. A rate of 0 is unlimited."""

    def __init__(self, bytes_s: float) -> None:
        self._bytes_s = max(bytes_s, MIN_BYTES_S) if bytes_s > 0 else 0.0
        self._free_at = -math.inf  # time from which the bytes received so far fit the limit

    async def __call__(self, size: int) -> None:
        """Wait until receiving `size` more bytes is within the rate limit."""
        wait_s = self.reserve_delay_s(size, asyncio.get_running_loop().time())
        if wait_s > 0:
            await asyncio.sleep(wait_s)

    def reserve_delay_s(self, size: int, now: float) -> float:
        """Return how long to wait after this many bytes."""
        if self._bytes_s == 0:
            return 0.0
        self._free_at = max(self._free_at, now - BURST_S) + size / self._bytes_s
        return max(0.0, self._free_at - now)


class UploadSpeedMeter:
    """The speed of the latest transfers; the fastest counts, because another one may have had a slow receiver."""

    def __init__(self) -> None:
        self._measured: deque[int] = deque(maxlen=MEASUREMENTS_MAX)

    def record_transfer(self, size_bytes: int, writing_s: float) -> None:
        """Record an upload. `writing_s` is the time spent waiting for the connection to accept data."""
        if size_bytes >= MEASURED_BYTES_MIN:
            mbit_s = int(size_bytes * 8 / 1e6 / max(writing_s, 1e-6))
            self._measured.append(max(1, min(MBIT_MAX, mbit_s)))

    @property
    def peak_mbit_s(self) -> int:
        """The fastest recent upload speed, in megabits per second."""
        return max(self._measured, default=DEFAULT_MBIT)


class TransferSlots:
    """Limits the number of concurrent transfers, and starts the most urgent first. Use it only on the event loop."""

    def __init__(self, count: int) -> None:
        self._free = count
        self._waiting: list[tuple[int, int, asyncio.Future[None]]] = []
        self._number = 0  # numbers the waiters, so that equally urgent ones start in order of arrival
        self._active: Counter[int] = Counter()  # transfers by urgency
        self._changed = asyncio.Event()  # set when the next transfer ends

    @asynccontextmanager
    async def acquire(self, kind: FileKind) -> AsyncIterator[None]:
        """Wait for a slot, and hold it within the block."""
        urgency = URGENCY[kind]
        if self._free:
            self._free -= 1
        else:
            await self._wait_for_slot(urgency)
        try:
            with self.hold_back_less_urgent(kind):
                yield
        finally:
            self._release()

    @contextmanager
    def hold_back_less_urgent(self, kind: FileKind) -> Iterator[None]:
        """Make less urgent transfers give way within the block, without taking a slot."""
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
            if turn.done() and not turn.cancelled():  # the slot was granted just before the cancellation
                self._release()
            raise

    def _release(self) -> None:
        """Give a freed slot to the most urgent transfer that waits."""
        while self._waiting:
            _, _, turn = heapq.heappop(self._waiting)
            if not turn.done():
                turn.set_result(None)
                return
        self._free += 1
