"""Runs one call for each of many machines, a few at a time."""

import asyncio
import math
from collections.abc import Awaitable, Callable, Sequence


async def run_concurrently[Item](
    items: Sequence[Item], action: Callable[[Item], Awaitable[None]], workers: int, limit_s: float = math.inf
) -> None:
    """Run `action` on the items in order; those whose turn has not come after `limit_s` are skipped."""
    time = asyncio.get_running_loop().time
    pending = iter(items)
    deadline = time() + limit_s

    async def work() -> None:
        for item in pending:
            await action(item)
            if time() >= deadline:
                return

    async with asyncio.TaskGroup() as tasks:
        for _ in range(min(workers, len(items))):
            tasks.create_task(work())
