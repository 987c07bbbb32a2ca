"""MoveWorkerPool: the child processes that handle requests for moves (ringrift_core/serving).

The requests of a game go to the same worker, whose cache has the previous search, unless another one is much less busy.
A request is preceded by its champion's net unless the worker has that already. So a new champion needs no pause, and a
worker that was restarted needs no files. When a worker fails, its open requests are sent again. Nothing here blocks
the event loop.
"""

import asyncio
import itertools
import logging
import sys
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from managers.jobs.local.environment import DEVICES_VAR
from managers.runtime.service import Beat, Service
from managers.serving.play_process import END_S, IDLE_S, WorkerHttpResponse
from managers.serving.socket_process import SocketProcess, open_socket_process
from managers.state.ports import BusyError
from ringrift_core.errors import StorageError
from ringrift_core.serving.move_request import CANCEL, WorkerTask
from ringrift_core.serving.schemas import MS_MAX

COMMAND = (sys.executable, "-P", "-m", "ringrift_core.serving")  # followed by device, niceness and worker index
PENDING_MAX = 512  # limit on open requests per worker
UNEVEN_MAX = 2  # a worker keeps its games while it has at most this many times the open requests of the idlest one
WAIT_S = 30.0  # how long a request waits for a worker that is starting
START_S = 3600.0  # how long a worker may take to start; the first one on a machine compiles the rules
HANG_S = MS_MAX / 1000 + 60.0  # a worker that takes longer for one response is restarted
PAUSE_S = 1.0  # delay before a failed worker is restarted
RETRIES_MAX = 5  # a request may be the reason why its workers die
RETRY_S = MS_MAX / 1000  # no caller waits for an older request
NODE_NICE = 10  # the same niceness as jobs have

logger = logging.getLogger(__name__)


class WorkerLostError(StorageError):
    """The worker of a request has ended before its response."""


@dataclass(frozen=True, slots=True)
class ChampionCheckpoint:
    """The content of a champion's checkpoint."""

    game: str
    sha256: str
    content: bytes = field(repr=False)


@dataclass(frozen=True, slots=True)
class _PendingRequest:
    response: asyncio.Future[WorkerHttpResponse]
    watchdog: asyncio.TimerHandle  # outlives a caller that leaves, so that a hung worker is still replaced


@dataclass(slots=True, eq=False)
class _Worker:
    process: SocketProcess
    pending: dict[int, _PendingRequest] = field(default_factory=dict)  # by number
    champions: dict[str, str] = field(default_factory=dict)  # by game: the digest of the net that it was sent last


class MoveWorkerPool:
    """Passes requests to the workers; its service runs them."""

    def __init__(
        self,
        count: int,
        *,
        device: str = "cpu",
        log: Path | None = None,
        on_demand: bool = False,
        command: Sequence[str] = COMMAND,
    ) -> None:
        """Create a pool of `count` workers. With `on_demand`, they run only while needed, at the priority of jobs."""
        self.count = count
        self._command = (*command, device, str(NODE_NICE if on_demand else 0))
        self._variables = {DEVICES_VAR: ""} if device == "cpu" else {}
        self._log = log
        self._on_demand = on_demand
        self._ready: list[_Worker] = []
        self._wanted = asyncio.Event()  # a request has found no worker
        self._any_ready = asyncio.Event()
        self._numbers = itertools.count(1)
        self.open_requests = 0
        self.failures = 0

    @property
    def service(self) -> Service:
        """The service that runs the workers."""
        return Service(name="MOVES", run=self._supervise_all_workers, stop_timeout_s=3 * END_S)

    @property
    def pids(self) -> list[int]:
        """The process ids of the workers that accept requests now."""
        return [worker.process.pid for worker in self._ready]

    async def wait_until_ready(self) -> None:
        """Wait until a worker takes requests."""
        while not self._ready:
            self._wanted.set()
            await self._any_ready.wait()

    async def request(
        self, task: WorkerTask, content: bytes, champion: ChampionCheckpoint | None = None, game: int = 0
    ) -> WorkerHttpResponse:
        """Send a request to a worker and return its response. Cancelling the call stops the search.

        `game` is any number that the requests of one game have in common. Raises BusyError if too many requests are
        open, and StorageError if no worker responds.
        """
        # A request has no side effects and carries its own deadline, so a second worker takes only the time left.
        clock = asyncio.get_running_loop().time
        give_up_at = clock() + RETRY_S
        for _ in range(RETRIES_MAX):
            try:
                return await self._request_once(task, content, champion, game)
            except WorkerLostError:
                if clock() >= give_up_at:
                    raise
        return await self._request_once(task, content, champion, game)

    async def _request_once(
        self, task: WorkerTask, content: bytes, champion: ChampionCheckpoint | None, game: int
    ) -> WorkerHttpResponse:
        async with self._acquire_worker(game) as worker:
            if champion is not None and worker.champions.get(champion.game) != champion.sha256:
                self._send_net(worker, champion)
            number = self._send_request(worker, task, content)
            try:
                return await self._await_response(worker, number)
            except asyncio.CancelledError:
                if number in worker.pending:
                    worker.process.writer.write(b"%d %s 0\n" % (number, CANCEL.encode()))
                raise

    async def load_champion(self, champion: ChampionCheckpoint) -> WorkerHttpResponse:
        """Have a worker load a net. The response is a `ServedPlayer`, or says why the net is unusable.

        Raises the same errors as `request`.
        """
        async with self._acquire_worker(0) as worker:
            return await self._await_response(worker, self._send_net(worker, champion))

    @asynccontextmanager
    async def _acquire_worker(self, game: int) -> AsyncIterator[_Worker]:
        pending = sum(len(worker.pending) for worker in self._ready)  # includes unconfirmed cancellations
        limit = PENDING_MAX * self.count
        if max(self.open_requests, pending) >= limit:
            raise BusyError(f"the server is at its limit of {limit} concurrent requests; try again")

        self.open_requests += 1
        try:
            try:
                async with asyncio.timeout(WAIT_S):
                    await self.wait_until_ready()
            except TimeoutError:
                raise StorageError("the game engine is still starting; try again in a minute") from None
            preferred_worker = self._ready[game % len(self._ready)]
            idlest_worker = min(self._ready, key=lambda worker: len(worker.pending))
            yield (
                preferred_worker
                if len(preferred_worker.pending) <= UNEVEN_MAX * len(idlest_worker.pending)
                else idlest_worker
            )
        finally:
            self.open_requests -= 1

    def _send_net(self, worker: _Worker, champion: ChampionCheckpoint) -> int:
        worker.champions[champion.game] = champion.sha256
        return self._send_request(worker, "net", f"{champion.game}\n".encode() + champion.content)

    def _send_request(self, worker: _Worker, task: WorkerTask, content: bytes) -> int:
        number = next(self._numbers)
        worker.process.writer.write(b"%d %s %d\n%s" % (number, task.encode(), len(content), content))
        return number

    async def _await_response(self, worker: _Worker, number: int) -> WorkerHttpResponse:
        loop = asyncio.get_running_loop()
        response = loop.create_future()
        watchdog = loop.call_later(HANG_S, self._abort_hung_worker, worker)
        request = _PendingRequest(response, watchdog)
        worker.pending[number] = request
        return await request.response

    def _abort_hung_worker(self, worker: _Worker) -> None:
        self._remove_worker(worker, "hung and is being restarted")
        worker.process.writer.transport.abort()

    # ---- the service ----

    async def _supervise_all_workers(self, _beat: Beat) -> None:
        async with asyncio.TaskGroup() as group:
            for index in range(self.count):
                group.create_task(self._supervise_worker(index))

    async def _supervise_worker(self, index: int) -> None:
        command = (*self._command, str(index))  # the index selects the GPU, so a restarted worker gets the same one
        while True:
            if self._on_demand:
                await self._wanted.wait()
                self._wanted.clear()
            try:
                async with open_socket_process(command, self._variables, self._log, END_S) as process:
                    await self._dispatch_responses(_Worker(process))
            except StorageError as error:
                self.failures += 1
                logger.warning("MOVES: %s", error)
                await asyncio.sleep(PAUSE_S)

    async def _dispatch_responses(self, worker: _Worker) -> None:
        """Handle the responses of a worker until it is idle. Raises StorageError if it fails."""
        try:
            # The first response signals that the worker is ready.
            async with asyncio.timeout(START_S):
                await _read_response(worker.process.reader, await worker.process.reader.readline())
            self._ready.append(worker)
            self._wanted.clear()
            self._any_ready.set()

            while (header := await self._read_response_header(worker)) is not None:
                number, response = await _read_response(worker.process.reader, header)
                if (request := worker.pending.pop(number, None)) is not None:
                    request.watchdog.cancel()
                    if not request.response.done():
                        request.response.set_result(response)
        except ValueError, OSError, asyncio.IncompleteReadError:
            log_hint = "" if self._log is None else f"; see {self._log}"
            raise StorageError(f"worker {worker.process.pid} has failed{log_hint}") from None
        finally:
            self._remove_worker(worker)

    async def _read_response_header(self, worker: _Worker) -> bytes | None:
        """Return the first line of the next response, or None when the worker is no longer needed."""
        if not self._on_demand:
            return await worker.process.reader.readline()
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(IDLE_S):
                    return await worker.process.reader.readline()
            if not worker.pending:
                return None

    def _remove_worker(self, worker: _Worker, cause: str = "has stopped") -> None:
        self._ready = [other for other in self._ready if other is not worker]
        if not self._ready:
            self._any_ready.clear()
        for request in worker.pending.values():
            request.watchdog.cancel()
            if not request.response.done():
                request.response.set_exception(WorkerLostError(f"the worker for this request {cause}; try again"))
        worker.pending.clear()


async def _read_response(reader: asyncio.StreamReader, header: bytes) -> tuple[int, WorkerHttpResponse]:
    number, status, size = map(int, header.split())
    return number, WorkerHttpResponse(status, await reader.readexactly(size))
