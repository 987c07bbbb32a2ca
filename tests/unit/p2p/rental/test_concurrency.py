"""Calls for many machines share a few workers and a time limit."""

import asyncio

from p2p.rental.concurrency import run_concurrently
from tests.support.system.threadless_loop import threadless


@threadless
async def test_only_so_many_calls_run_at_once_and_none_starts_after_the_limit():
    started_at = {}

    async def call(item):
        started_at[item] = asyncio.get_running_loop().time()
        await asyncio.sleep(10)

    await run_concurrently("abcdef", call, workers=2, limit_s=15)
    assert started_at == {"a": 0, "b": 0, "c": 10, "d": 10}
