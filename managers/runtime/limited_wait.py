"""Waits for work on behalf of a person, and stops early when it cannot succeed."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import TypeVar

PATIENCE_S = 1.0  # before the first check: the work may still succeed, because `in_vain` may be outdated
CHECK_S = 0.1  # between further checks

T = TypeVar("T")


async def wait_while_possible(work: Coroutine[None, None, T], why_impossible: Callable[[], str], limit_s: float) -> T:
    """Return the result of `work`, or cancel it and raise a TimeoutError that says why.

    It is cancelled after `limit_s`, or, once PATIENCE_S have passed, as soon as `why_impossible` returns a reason.
    """
    working = asyncio.ensure_future(work)
    loop = asyncio.get_running_loop()
    end_s, pause_s = loop.time() + limit_s, PATIENCE_S
    try:
        while True:
            left_s = end_s - loop.time()
            await asyncio.wait({working}, timeout=min(pause_s, max(0.0, left_s)))
            if working.done():
                return working.result()
            if (reason := why_impossible()) or loop.time() >= end_s:
                raise TimeoutError(reason or f"no answer in {limit_s:g} s")
            pause_s = CHECK_S
    finally:
        working.cancel()
        await asyncio.wait({working})
