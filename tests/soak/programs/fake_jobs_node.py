"""A node as `python -m p2p` whose jobs compute nothing, so that a hundred of them fit on one machine.

Each process of a job is a task that writes a shard of random bytes every SHARD_S, and reports as selfplay does. It
begins when the file GO exists in the working folder, because one machine cannot start many nodes while they work.
"""

import asyncio
import json
import os
import secrets
from collections.abc import AsyncIterator
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Self

from managers.state.ports import ExitCause, JobExit, JobMessage, JobUsage, LaunchRequest, LeftoverJob
from p2p.cli.node import main
from p2p.node import orchestrator
from tests.support.nodes.file_holder import NOON, write_fake_shard

GO = "go"
SHARD_S = 8  # four such jobs write as many files as a machine with a GPU
SHARD_BYTES = 4000
SHARD_GAMES = 2  # as `write_fake_shard` says


class FakeJobProcess:
    """In place of the process of a job."""

    def __init__(self, order: LaunchRequest) -> None:
        self.name, self.pid = order.name, os.getpid()
        self._out = Path(json.loads(order.spec)["out"]) if order.kind == "selfplay" else None
        self._stopped = asyncio.Event()

    async def reports(self) -> AsyncIterator[JobMessage]:
        """A report every second, until it is stopped."""
        while not (self._stopped.is_set() or Path(GO).exists()):  # noqa: ASYNC110, ASYNC240 - another process makes it
            await asyncio.sleep(1.0)
        seconds, games = secrets.randbelow(SHARD_S), 0
        while not self._stopped.is_set():
            with suppress(TimeoutError):
                await asyncio.wait_for(self._stopped.wait(), 1.0)
            seconds += 1
            if self._out is not None and seconds % SHARD_S == 0:
                hour = (datetime.now(UTC) - NOON) // timedelta(seconds=1) / 3600
                made = await asyncio.to_thread(write_fake_shard, self._out, os.urandom(SHARD_BYTES), hour=hour)
                games += SHARD_GAMES
                yield {"event": "shard", "name": f"{made.stem}.npz"}
            yield {"event": "progress", "games": games}

    async def wait(self) -> JobExit:
        """It ends only when it is stopped."""
        await self._stopped.wait()
        return JobExit(ExitCause.STOPPED, 0, None, "", 0.0)

    async def stop(self, _grace_s: float) -> None:
        """End at once."""
        self._stopped.set()

    def usage(self) -> JobUsage:
        """Nothing."""
        return JobUsage(0, 0.0, 0.0)


class FakeJobLauncher:
    """In place of LocalLauncher."""

    def __init__(self, *_arguments: object, **_options: object) -> None:
        """Whatever LocalLauncher is given."""

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        """Nothing is left."""

    async def start(self, order: LaunchRequest) -> FakeJobProcess:
        """Start nothing."""
        return FakeJobProcess(order)

    async def sweep(self) -> list[LeftoverJob]:
        """Nothing was left."""
        return []


if __name__ == "__main__":
    setattr(orchestrator, "LocalLauncher", FakeJobLauncher)  # noqa: B010 - mypy refuses to assign to a class
    main()
