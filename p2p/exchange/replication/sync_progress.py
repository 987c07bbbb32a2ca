"""The progress of a service that fetches files: its passes, and the files that it plans to fetch."""

import asyncio
from dataclasses import dataclass, field

PROBLEMS_MAX = 20


@dataclass(slots=True)
class SyncPassTracker:
    """The passes of one service."""

    wake: asyncio.Event = field(default_factory=asyncio.Event)  # requests a pass
    started: int = 0
    ended: int = 0  # the number of the latest pass that has ended
    fetched: int = 0  # files fetched in all passes
    problems: tuple[str, ...] = ()  # what went wrong in the latest pass
    _over: asyncio.Event = field(default_factory=asyncio.Event)  # set at the end of the present or the next pass

    def start_pass(self) -> None:
        """Record the start of a pass."""
        self.started += 1
        self.problems = ()

    def record_problem(self, problem: str) -> None:
        """Record a problem in the present pass."""
        self.problems = (*self.problems, problem)[-PROBLEMS_MAX:]

    def finish_pass(self, fetched: int) -> int:
        """Record the end of a pass and the number of files it fetched, and return that number."""
        self.ended = self.started  # passes that were cancelled have ended too
        self.fetched += fetched
        self._over.set()
        self._over = asyncio.Event()
        return fetched

    async def trigger_and_await_pass(self, timeout_s: float) -> bool:
        """Request a pass and wait for the end of one that began after this call. Returns False when it takes longer."""
        awaited_pass = self.started + 1
        self.wake.set()
        try:
            async with asyncio.timeout(timeout_s):
                while self.ended < awaited_pass:
                    await self._over.wait()
        except TimeoutError:
            return False
        return True
