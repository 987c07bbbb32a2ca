"""Leaves an asyncio.TaskGroup from within another object's `__aexit__`."""

import asyncio


async def exit_task_group(group: asyncio.TaskGroup, error: BaseException | None) -> None:
    """Wait for the group's tasks. Of the errors of the `async with` body only a cancellation is passed to the group.

    `asyncio.TaskGroup` would wrap any other error of the body into an ExceptionGroup. Errors of tasks are still raised
    as an ExceptionGroup.
    """
    cancelled = error if isinstance(error, asyncio.CancelledError) else None
    await group.__aexit__(None if cancelled is None else type(cancelled), cancelled, None)
