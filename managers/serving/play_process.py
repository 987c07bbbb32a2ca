"""PlayProcessClient: the child process that replays recorded games and plays with people (ringrift_core/play).

The process is started for the first request and stopped when none has arrived for a while. If it fails, the next
request starts another one, which loads the games in progress from their files. Nothing here blocks the event loop.
"""

import asyncio
import json
import logging
import sys
import time
from collections import deque
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from managers.jobs.local.environment import DEVICES_VAR
from managers.jobs.spec_builder import recorded_bytes_max
from managers.machine.node_folder import NodeFolder
from managers.runtime.service import Beat, Service
from managers.serving.socket_process import open_socket_process
from ringrift_core.config.schema import Settings
from ringrift_core.errors import StorageError
from ringrift_core.units import MIB

COMMAND = (sys.executable, "-P", "-m", "ringrift_core.play")  # followed by its settings
LOG_FILE = "play.log"
IDLE_S = 300.0  # idle time after which the process is stopped
PLAYING_S = 3600.0  # replaces IDLE_S after a request about a game in progress, since people take long pauses
CHECK_S = 10.0  # interval between checks whether the process is idle or hanging
HANG_S = 90.0  # the process is restarted if one response takes longer
WAITING_MAX = 64  # limit on requests that wait for a response
END_S = 5.0
# The requests that are not about one game in progress.
ARCHIVE_REQUESTS = frozenset({"games", "live", "game", "against", "lesson", "study", "sessions"})

logger = logging.getLogger(__name__)


def create_play_client(settings: Settings, folder: NodeFolder) -> "PlayProcessClient":
    """Create the client of a play process that serves the games in a node's folder."""
    options = {
        "node": settings.node.node_id,
        "games": str(folder.games),
        "results": str(folder.results("")),
        "shards": str(folder.shards("")),
        "fetched": str(folder.fetched),
        "bytes_max": max(MIB, recorded_bytes_max(settings)),  # people can always save games
    }
    return PlayProcessClient(options, folder.logs)


class WorkerHttpResponse(NamedTuple):
    """An HTTP status and the JSON that belongs to it."""

    status: int
    content: bytes


class _PendingRequest(NamedTuple):
    line: bytes
    response: asyncio.Future[WorkerHttpResponse]


class PlayProcessClient:
    """Sends requests to the process; its service runs it while there are any."""

    def __init__(self, settings: Mapping[str, object], logs: Path, command: Sequence[str] = COMMAND) -> None:
        """Create a client. `settings` go to ringrift_core/play/__main__.py, whose log is written into `logs`."""
        self._command = (*command, json.dumps(settings))
        self._log = logs / LOG_FILE
        self._pending: deque[_PendingRequest] = deque()  # requests without a response yet
        self._has_requests = asyncio.Event()
        self._writer: asyncio.StreamWriter | None = None
        self.pid: int | None = None  # None while no process is running
        self._ends_at = 0.0  # when the process will count as idle
        self._responded_at = 0.0

    @property
    def service(self) -> Service:
        """The service that runs the process."""
        return Service(name="PLAY", run=self._run_process_on_demand, stop_timeout_s=3 * END_S)

    async def request(self, what: str, **arguments: object) -> WorkerHttpResponse:
        """Send a request, starting the process if necessary.

        Raises StorageError if it fails, and TimeoutError if it hangs.
        """
        if len(self._pending) >= WAITING_MAX:
            raise StorageError("too many game requests; try again")

        now = time.monotonic()
        if not self._pending:
            self._responded_at = now
        self._ends_at = max(self._ends_at, now + (IDLE_S if what in ARCHIVE_REQUESTS else PLAYING_S))

        line = json.dumps({"do": what, **arguments}).encode() + b"\n"
        request = _PendingRequest(line, asyncio.get_running_loop().create_future())
        self._pending.append(request)
        if self._writer is not None:
            self._writer.write(line)
        self._has_requests.set()
        async with asyncio.timeout(HANG_S + 2 * CHECK_S):
            return await request.response

    async def _run_process_on_demand(self, _beat: Beat) -> None:
        try:
            while True:
                while not self._pending:
                    self._has_requests.clear()
                    await self._has_requests.wait()
                await self._run_process_until_idle()
        finally:
            if self._pending:
                self._fail_pending_requests("the node is shutting down")

    async def _run_process_until_idle(self) -> None:
        try:
            async with open_socket_process(self._command, {DEVICES_VAR: ""}, self._log, END_S) as (pid, reader, writer):
                self.pid = pid
                self._writer = writer
                try:
                    writer.writelines(request.line for request in self._pending)
                    await self._dispatch_responses(reader)
                except StorageError as error:
                    self._fail_pending_requests(str(error))  # at once: ending the process may take some seconds
                finally:
                    self.pid = None
                    self._writer = None
        except StorageError as error:
            self._fail_pending_requests(str(error))

    async def _dispatch_responses(self, reader: asyncio.StreamReader) -> None:
        """Handle responses until the process is idle. Raises StorageError if it fails."""
        while True:
            try:
                async with asyncio.timeout(CHECK_S):
                    header = await reader.readline()
            except TimeoutError:
                now = time.monotonic()
                if self._pending and now - self._responded_at > HANG_S:
                    raise StorageError("the game server hung and was restarted; try again") from None
                if not self._pending and now > self._ends_at:
                    return
                continue
            except ConnectionError:
                header = b""

            try:
                status, size = map(int, header.split())
                content = await reader.readexactly(size)
            except ValueError, asyncio.IncompleteReadError, ConnectionError:
                reason = f"the game server failed; try again, or see {self._log}"
                raise StorageError(reason) from None
            self._responded_at = time.monotonic()
            response = self._pending.popleft().response
            if not response.done():  # the caller may have gone
                response.set_result(WorkerHttpResponse(status, content))

    def _fail_pending_requests(self, reason: str) -> None:
        logger.warning("PLAY: %s", reason)
        while self._pending:
            response = self._pending.popleft().response
            if not response.done():
                response.set_exception(StorageError(reason))
