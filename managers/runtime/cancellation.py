"""Cancellation in asyncio: waits that give up early, steps that must finish, and leaving a task group."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine

PATIENCE_S = 1.0  # the wait before the first check, because `why_impossible` may be outdated
CHECK_S = 0.1  # the time between further checks


async def await_unless_impossible[T](
    work: Coroutine[None, None, T], why_impossible: Callable[[], str], limit_s: float
) -> T:
    """Return the result of `work`, or cancel it and raise a TimeoutError that says why.

    It is cancelled after `limit_s`, or, once PATIENCE_S have passed, as soon as `why_impossible` returns a reason.
    """
    task = asyncio.ensure_future(work)
    loop = asyncio.get_running_loop()
    deadline = loop.time() + limit_s
    pause_s = PATIENCE_S
    try:
        while True:
            left_s = deadline - loop.time()
            await asyncio.wait({task}, timeout=min(pause_s, max(0.0, left_s)))
            if task.done():
                return task.result()
            reason = why_impossible()
            if reason or loop.time() >= deadline:
                raise TimeoutError(reason or f"no answer in {limit_s:g} s")
            pause_s = CHECK_S
    finally:
        task.cancel()
        await asyncio.wait({task})


async def exit_task_group(group: asyncio.TaskGroup, error: BaseException | None) -> None:
    """Wait for the group's tasks. `error`, from the `async with` body, reaches the group only if it is a cancellation.

    `asyncio.TaskGroup` would wrap any other error of the body into an ExceptionGroup. Errors of tasks are still raised
    as an ExceptionGroup.
    """
    if isinstance(error, asyncio.CancelledError):
        await group.__aexit__(type(error), error, None)
    else:
        await group.__aexit__(None, None, None)


async def run_shielded[R](step: Awaitable[R]) -> R:
    """Return the result of `step`. A cancellation that arrives meanwhile is raised when the step has ended.

    For short steps that must not be left half done, such as starting or reaping a child process.
    """
    task = asyncio.ensure_future(step)
    cancellation: asyncio.CancelledError | None = None
    while not task.done():
        try:
            await asyncio.wait({task})
        except asyncio.CancelledError as error:
            cancellation = error
    try:
        return task.result()
    finally:
        if cancellation is not None:
            raise cancellation
