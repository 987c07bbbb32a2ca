"""Runs all periodic loops, without drift; missed ticks are skipped.

All periodic loops count their ticks from the same starting time, so an idle process wakes up only once for all work
that is due. A slow run does not shift later ticks, and ticks that pass during it are skipped. Time is that of the
running event loop (tests use a loop with virtual time). Errors propagate to the Supervisor.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable
from typing import NoReturn
from weakref import WeakKeyDictionary

from managers.runtime.service import Beat, Service
from ringrift_core.errors import InvalidArgumentError

# The time from which ticks are counted, for each event loop.
_ORIGINS: WeakKeyDictionary[asyncio.AbstractEventLoop, float] = WeakKeyDictionary()


async def every(
    interval_s: float | Callable[[], float],
    action: Callable[[], Awaitable[object]],
    *,
    timeout_s: float,
    wake: asyncio.Event | None = None,
    min_interval_s: float = 0.0,
    beat: Callable[[], None] | None = None,
) -> NoReturn:
    """Run `action` at once and then at every tick, until cancelled; runs never overlap.

    Setting `wake`, which is cleared before each run, starts the next run early, but not within `min_interval_s` of the
    start of the last one. `beat` is called after each run. A run that takes longer than `timeout_s` is cancelled and
    raises TimeoutError. A callable `interval_s` is read after each run. Invalid intervals raise InvalidArgumentError.
    """
    get_interval_s = interval_s if callable(interval_s) else lambda: interval_s
    _validate_timing(get_interval_s(), min_interval_s)
    time = asyncio.get_running_loop().time
    origin = _tick_origin()
    while True:
        if wake is not None:
            wake.clear()  # before the run, so that a wake during it leads to another run
        started_at = time()
        async with asyncio.timeout(timeout_s):
            await action()
        if beat is not None:
            beat()

        due = next_tick_time(origin, get_interval_s(), time())
        await _sleep_until_due_or_woken(wake, due)
        too_early_s = started_at + min_interval_s - time()
        if too_early_s > 0:
            await asyncio.sleep(too_early_s)


def periodic_service(
    name: str,
    interval_s: float,
    action: Callable[[], Awaitable[object]],
    *,
    timeout_s: float,
    wake: asyncio.Event | None = None,
    min_interval_s: float = 0.0,
) -> Service:
    """Create a service that only runs `action` periodically, as `every` does."""

    async def run(beat: Beat) -> None:
        await every(interval_s, action, timeout_s=timeout_s, wake=wake, min_interval_s=min_interval_s, beat=beat)

    return Service(name=name, run=run, progress_s=interval_s + timeout_s)


async def wait_for_tick(interval_s: float) -> float:
    """Sleep until the next tick of all loops with this interval; return by how many seconds the event loop is late."""
    time = asyncio.get_running_loop().time
    due = next_tick_time(_tick_origin(), interval_s, time())
    await asyncio.sleep(due - time())
    return time() - due


def next_tick_time(origin: float, interval_s: float, now: float) -> float:
    """Return the first time `origin + n * interval_s` that is later than `now`."""
    ticks = math.floor((now - origin) / interval_s) + 1
    due = origin + ticks * interval_s
    return due if due > now else origin + (ticks + 1) * interval_s  # a rounding error may make `due` equal to `now`


def _tick_origin() -> float:
    """Return the time from which this event loop's ticks are counted, which is the time of the first call."""
    loop = asyncio.get_running_loop()
    return _ORIGINS.setdefault(loop, loop.time())


async def _sleep_until_due_or_woken(wake: asyncio.Event | None, due: float) -> None:
    """Wait until `due` or until `wake` is set. Always yield to other tasks at least once."""
    wake = wake or asyncio.Event()
    timer = asyncio.get_running_loop().call_at(due, wake.set)
    try:
        if wake.is_set():
            await asyncio.sleep(0)
        else:
            await wake.wait()
    finally:
        timer.cancel()


def _validate_timing(interval_s: float, min_interval_s: float) -> None:
    if not (0 < interval_s < math.inf and 0 <= min_interval_s <= interval_s):
        raise InvalidArgumentError(
            f"a loop needs 0 <= min_interval_s <= interval_s, not {min_interval_s} and {interval_s}"
        )
