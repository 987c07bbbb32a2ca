"""BandwidthLimiter: limits the speed of all downloads that share it, together."""

import asyncio
import math

MBIT_BYTES = 125_000
MIN_BYTES_S = 1_000_000  # a slower download would exceed the time limits for a holder
BURST_S = 1.0


class BandwidthLimiter:
    """Called with the number of bytes received; returns when more may come. At 0 bytes a second there is no limit."""

    def __init__(self, bytes_s: float) -> None:
        self._bytes_s = max(bytes_s, MIN_BYTES_S) if bytes_s > 0 else 0.0
        self._free_at = -math.inf  # time from which the bytes received so far fit the limit

    async def __call__(self, size: int) -> None:
        """Wait as long as this many bytes take."""
        wait_s = self.reserve_delay_s(size, asyncio.get_running_loop().time())
        if wait_s > 0:
            await asyncio.sleep(wait_s)

    def reserve_delay_s(self, size: int, now: float) -> float:
        """Return how long to wait after this many bytes."""
        if self._bytes_s == 0:
            return 0.0
        self._free_at = max(self._free_at, now - BURST_S) + size / self._bytes_s
        return max(0.0, self._free_at - now)
