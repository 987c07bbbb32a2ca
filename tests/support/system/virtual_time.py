"""An event loop whose time passes only when nothing is left to do: waits of hours take no time, in a fixed order.

Everything that waits through the loop (sleep, timeout, wait) is on that time. Threads are not: while one works, the
loop sees nothing to do, and its time jumps to the next timeout.
"""

import asyncio
import selectors
from collections.abc import Coroutine
from typing import Any


class _VirtualTimeSelector(selectors.DefaultSelector):
    """A selector that takes what is there; where the loop would wait, it moves the loop's time."""

    def __init__(self) -> None:
        super().__init__()
        self.now = 0.0

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        found = super().select(0)
        if found or timeout == 0:
            return found
        if timeout is None:
            return super().select(None)  # only a thread can wake the loop now
        self.now += timeout
        return []


class VirtualLoop(asyncio.SelectorEventLoop):
    """A loop that starts at time 0."""

    def __init__(self) -> None:
        self._jumping = _VirtualTimeSelector()
        super().__init__(self._jumping)

    def time(self) -> float:
        return self._jumping.now

    async def shutdown_default_executor(self, timeout: float | None = None) -> None:  # noqa: ASYNC109
        """Wait without the timeout, to which the time would jump at once."""
        await super().shutdown_default_executor()


def run_virtual[Result](main: Coroutine[Any, Any, Result]) -> Result:
    """Run to the end, as `asyncio.run`, on virtual time."""
    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        return runner.run(main)
