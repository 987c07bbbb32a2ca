"""Cancellation in asyncio: waits that give up early, steps that must finish, and leaving a task group."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from typing import TypeVar

PATIENCE_S = 1.0  # before the first check: the work may still succeed, because `why_impossible` may be outdated
CHECK_S = 0.1  # between further checks
T = TypeVar("T")
R = TypeVar("R")


async def await_unless_impossible(
    work: Coroutine[None, None, T], why_impossible: Callable[[], str], limit_s: float
) -> T:
    """Return the result of `work`, or cancel it and raise a TimeoutError that says why.

    It is cancelled after `limit_s`, or, once PATIENCE_S have passed, as soon as `why_impossible` returns a reason.
    """
    working = asyncio.ensure_future(work)
    loop = asyncio.get_running_loop()
    end_s = loop.time() + limit_s
    pause_s = PATIENCE_S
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


async def exit_task_group(group: asyncio.TaskGroup, error: BaseException | None) -> None:
    """Wait for the group's tasks. Of the errors of the `async with` body only a cancellation is passed to the group.

    `asyncio.TaskGroup` would wrap any other error of the body into an ExceptionGroup. Errors of tasks are still raised
    as an ExceptionGroup.
    """
    cancelled = error if isinstance(error, asyncio.CancelledError) else None
    await group.__aexit__(None if cancelled is None else type(cancelled), cancelled, None)


async def run_shielded(step: Awaitable[R]) -> R:
    """Return the result of `step`. A cancellation that arrives meanwhile is raised when the step has ended.

    For short steps that must not be left half done, such as starting or reaping a child process.
    """
    running = asyncio.ensure_future(step)
    cancelled: asyncio.CancelledError | None = None
    while not running.done():
        try:
            await asyncio.wait({running})
        except asyncio.CancelledError as error:
            cancelled = error
    try:
        return running.result()
    finally:
        if cancelled is not None:
            raise cancelled
