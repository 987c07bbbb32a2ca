"""Runs one part of a node on virtual time, with fakes for its store and its display."""

import asyncio
import time
from contextlib import asynccontextmanager, suppress
from functools import wraps

import pytest

from ringrift_core.errors import StorageError
from tests.support.system.threadless_loop import threadless

START_S = 1000.0  # `time.monotonic()` at the start, so that a duration differs from a reading


def threadless_with_monotonic(test):
    """Like `threadless`, for code that reads `time.monotonic` itself: that follows the virtual time."""

    @threadless
    @wraps(test)
    async def run(**fixtures):
        loop = asyncio.get_running_loop()
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(time, "monotonic", lambda: START_S + loop.time())
            await test(**fixtures)

    return run


def call_later(delay_s, function, *arguments):
    asyncio.get_running_loop().call_later(delay_s, function, *arguments)


@asynccontextmanager
async def run_services(*services):
    """Run services until the block ends, and raise the error of one that has failed."""
    tasks = [asyncio.create_task(service.run(lambda: None)) for service in services]
    try:
        yield
    finally:
        for task in tasks:
            task.cancel()
        for task in tasks:
            with suppress(asyncio.CancelledError):
                await task


class MemoryStore:
    """The facts and records of a StateManager."""

    def __init__(self, **facts):
        self.facts = facts
        self.records = {}
        self.resource_samples = []
        self.writes = 0
        self.is_full = False

    async def load_state(self):
        return dict(self.facts)

    async def save_state(self, facts):
        self.facts = self._write(self.facts, facts)

    async def load_records(self, kind):
        return self.records.get(kind, {})

    async def save_records(self, kind, records):
        self.records[kind] = self._write(self.records.get(kind, {}), records)

    async def samples(self):
        return self.resource_samples

    def _write(self, stored, changes):
        if self.is_full:
            raise StorageError("the disk is full")
        self.writes += 1
        return {name: value for name, value in {**stored, **changes}.items() if value is not None}


class RecordingDisplay:
    def __init__(self, *, live=False):
        self.live = live
        self.messages = []
        self.outcomes = []
        self.statuses = []
        self.show_message = self.messages.append
        self.show_outcome = self.outcomes.append
        self.show_status = self.statuses.append
