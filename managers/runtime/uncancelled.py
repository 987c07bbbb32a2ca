"""Completes a short step that must not be left half done, such as starting or reaping a child process."""

import asyncio
from collections.abc import Awaitable
from typing import TypeVar

R = TypeVar("R")


async def run_shielded(step: Awaitable[R]) -> R:
    """Return the result of `step`. A cancellation that arrives meanwhile is raised when the step has ended."""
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
