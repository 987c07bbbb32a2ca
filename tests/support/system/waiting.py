"""Waiting for a condition that nothing announces, with a deadline: `wait_until` blocks, `until` is awaited."""

import asyncio
import subprocess
import time
from collections.abc import Callable
from typing import Any

DEADLINE_S = 120.0  # for whatever must happen: only a failing test waits so long
POLL_S = 0.1
POLL_S_MAX = 0.4


def poll_interval(waited_s: float) -> float:
    """Long waits poll less often: asking three nodes for their status every POLL_S takes a seventh of a core."""
    return min(POLL_S_MAX, max(POLL_S, waited_s / 10))


def wait_until[T](
    holds: Callable[[], T],
    what: str | Callable[[], object] = "the condition",
    *,
    limit_s: float = DEADLINE_S,
    poll_s: float | None = None,
    process: "subprocess.Popen[Any] | None" = None,
) -> T:
    """The first true result of `holds`. Fails with `what` at the deadline, or as soon as `process` has ended."""
    start = time.monotonic()
    while not (found := holds()):
        assert process is None or process.poll() is None, f"the process has ended: {what() if callable(what) else what}"
        waited_s = time.monotonic() - start
        assert waited_s < limit_s, f"timed out after {limit_s:g} s: {what() if callable(what) else what}"
        time.sleep(poll_interval(waited_s) if poll_s is None else poll_s)
    return found


async def until[T](holds: Callable[[], T], *, limit_s: float = DEADLINE_S, poll_s: float = 0.01) -> T:
    """The first true result of `holds`; TimeoutError at the deadline."""
    async with asyncio.timeout(limit_s):
        while not (found := holds()):  # noqa: ASYNC110 - there is no event to wait for
            await asyncio.sleep(poll_s)
        return found
