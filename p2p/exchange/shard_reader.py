"""ShardReaderProcess: checks shards in a child process, so that the node itself never loads the game or a net.

The process starts with the first query, and stops after IDLE_S without one.
"""

import asyncio
import sys
from collections.abc import Callable
from contextlib import suppress
from subprocess import DEVNULL, PIPE

from pydantic import ValidationError

from managers.jobs.local.environment import DEVICES_VAR
from managers.runtime.child_processes import kill_child, start_child_async
from managers.runtime.service import Beat, Service
from ringrift_core.audit.reader_messages import ShardCheckRequest, ShardCheckResponse
from ringrift_core.config.environment import SPARE_CORES
from ringrift_core.errors import StorageError
from ringrift_core.storage import UnreadableError

COMMAND = (sys.executable, "-P", "-m", "ringrift_core.audit.reader")
RESPONSE_S = 500.0  # timeout of a query; allows for a busy machine, and for compiling the rules the first time
IDLE_S = 60.0  # outlasts the gaps between the shards of guests, but not the minutes between merged shards


class ShardReaderProcess:
    """Sends one query at a time; `close` or the end of its service ends the process."""

    def __init__(self, count_threads: Callable[[], int] = lambda: 1) -> None:
        """`count_threads` returns on how many threads a new process evaluates nets."""
        self._count_threads = count_threads
        self._lock = asyncio.Lock()
        self._process: asyncio.subprocess.Process | None = None
        self._queried = asyncio.Event()
        self.service = Service(name="SHARD_READER", run=self._stop_when_idle)

    async def query(self, query: ShardCheckRequest) -> ShardCheckResponse:
        """Have the child process check a shard.

        Raises StorageError if the process or the disk fails, which says nothing about the shard's validity.
        """
        async with self._lock:
            self._queried.set()
            try:
                async with asyncio.timeout(RESPONSE_S):
                    return await self._send_query(query)
            except (OSError, TimeoutError, ValidationError, ValueError) as error:
                await self._kill_process()
                raise StorageError(f"cannot read games right now: {str(error)[:200] or 'no answer'}") from error
            except asyncio.CancelledError:  # its response would be mistaken for that to the next query
                await self._kill_process()
                raise

    async def close(self) -> None:
        """End the process."""
        async with self._lock:
            await self._kill_process()

    async def _stop_when_idle(self, _beat: Beat) -> None:
        try:
            while True:
                await self._queried.wait()
                self._queried.clear()
                with suppress(TimeoutError):
                    async with asyncio.timeout(IDLE_S):
                        await self._queried.wait()
                        continue
                await self.close()
        finally:
            await self._kill_process()

    async def _send_query(self, query: ShardCheckRequest) -> ShardCheckResponse:
        if self._process is None:
            self._process = await self._start_process()
        process = self._process
        assert process.stdin is not None, "it has pipes"
        assert process.stdout is not None, "it has pipes"
        process.stdin.write(query.model_dump_json().encode() + b"\n")
        await process.stdin.drain()
        response = ShardCheckResponse.model_validate_json(await process.stdout.readline())
        if response.is_unreadable:
            raise UnreadableError(response.problem)
        return response

    async def _start_process(self) -> asyncio.subprocess.Process:
        variables = {DEVICES_VAR: "", SPARE_CORES: str(self._count_threads())}  # the GPUs belong to the node's jobs
        return await start_child_async(
            COMMAND, is_worker=True, variables=variables, stdin=PIPE, stdout=PIPE, stderr=DEVNULL
        )

    async def _kill_process(self) -> None:
        process = self._process
        self._process = None
        if process is not None:
            await kill_child(process)
