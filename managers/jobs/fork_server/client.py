"""ForkServerClient: keeps a fork server while the node has jobs and spare memory, and requests forks from it.

No job waits for the server: while none is ready, the launcher starts jobs as new processes. Everything here blocks, and
runs in the launcher's writer thread.
"""

import json
import logging
import math
import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from importlib.util import find_spec

from managers.jobs.fork_server import linux
from managers.jobs.fork_server.protocol import CODE_CHANGED, FORKABLE_COMMAND, MESSAGE_BYTES_MAX, READY, ForkRequest
from managers.jobs.local.process_group import JOB_MARK_VAR, AdoptedProcess, kill_env_marked_processes
from managers.runtime.child_processes import REAP_S, ChildProcess, start_child
from ringrift_core.system.resources import usable_memory

SERVER_COMMAND = (sys.executable, "-P", "-m", "managers.jobs.fork_server")
START_DELAY_S = 10.0  # the server starts this long after the first job, so that it does not delay the first games
IDLE_S = 120.0  # the server is stopped when no job has run for this long
RETRY_S = 600.0  # the pause after a server has failed or memory was short
RESPONSE_S = 30.0  # the timeout of a fork, which takes milliseconds unless the kernels have yet to be loaded
FREE_BYTES_MIN = 3 << 30  # with less free memory, the server might take what a job needs

log = logging.getLogger(__name__)


@dataclass(slots=True)
class RunningServer:
    """A server's process and the connection to it."""

    process: ChildProcess
    connection: socket.socket
    is_ready: bool = False


class ForkServerClient:
    """Owns a node's fork server. Call `maintain` regularly, and `stop` at the end."""

    def __init__(
        self,
        command: Sequence[str] = SERVER_COMMAND,
        monotonic: Callable[[], float] = time.monotonic,
        get_free_bytes: Callable[[], int] = lambda: usable_memory().free_bytes,
    ) -> None:
        self._command = command
        self._monotonic = monotonic
        self._get_free_bytes = get_free_bytes
        self._server: RunningServer | None = None
        self._last_job_at = -math.inf
        self._next_start_at = -math.inf

    @property
    def is_ready(self) -> bool:
        """Whether the next job will be a fork."""
        return self._server is not None and self._server.is_ready

    def maintain(self, *, has_jobs: bool) -> None:
        """Start or stop the server if that is due, and notice when it has become ready or has exited."""
        now = self._monotonic()
        if now - self._last_job_at >= IDLE_S:
            self.stop()
            self._next_start_at = max(self._next_start_at, now + START_DELAY_S)
        if has_jobs:
            self._last_job_at = now
        if now < self._next_start_at:
            return

        try:
            if self._get_free_bytes() < FREE_BYTES_MIN:
                self._suspend("too little memory is free", logging.INFO)
            elif self._server is not None:
                self._poll(self._server)
            elif has_jobs:
                self._start()
        except OSError as error:
            self._suspend(str(error))

    def fork(self, spec_path: str, environment: Mapping[str, str]) -> AdoptedProcess | None:
        """Start a job as a child of this process. Return None if no server is ready, or it fails, which is logged."""
        if self._server is None or not self._server.is_ready:
            return None
        self._last_job_at = self._monotonic()
        try:
            return _request_fork(self._server.connection, ForkRequest(spec_path, dict(environment)))
        except StaleServerError as error:
            log.info("restarting the fork server, because %s", error)
            self.stop()
        except OSError as error:
            self._suspend(str(error))
            kill_env_marked_processes({environment[JOB_MARK_VAR]})  # the job may have started after all
        return None

    def stop(self) -> None:
        """End the server if there is one. Its jobs continue."""
        server = self._server
        if server is None:
            return
        self._server = None
        with suppress(ProcessLookupError):
            os.killpg(server.process.pid, signal.SIGKILL)
        server.connection.close()
        with suppress(subprocess.TimeoutExpired):
            server.process.wait(REAP_S)

    def _start(self) -> None:
        node_end, server_end = socket.socketpair(type=socket.SOCK_SEQPACKET)
        with server_end, ExitStack() as on_failure:
            on_failure.enter_context(node_end)
            process = start_child(
                self._command,
                is_worker=True,
                stdin=server_end.fileno(),
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                process_group=0,
            )
            on_failure.pop_all()
        self._server = RunningServer(process, node_end)

    def _poll(self, server: RunningServer) -> None:
        server.connection.settimeout(0)
        try:
            message = server.connection.recv(MESSAGE_BYTES_MAX)
        except BlockingIOError:
            return
        if message != READY:
            raise _build_exit_error(message)
        server.is_ready = True
        log.info("the fork server is ready, so jobs start without importing their libraries")

    def _suspend(self, reason: str, level: int = logging.WARNING) -> None:
        log.log(level, "jobs start more slowly, without a fork server, for the next %.0f s: %s", RETRY_S, reason)
        self.stop()
        self._next_start_at = self._monotonic() + RETRY_S


class StaleServerError(ConnectionError):
    """The server has exited, because it has imported code that is no longer installed."""


def create_fork_client(job_command: Sequence[str]) -> ForkServerClient | None:
    """Return a client if forks can stand in for this command on this machine."""
    if tuple(job_command) != FORKABLE_COMMAND:
        return None
    if not linux.is_supported() or find_spec("torch") is None:
        log.info("jobs start without a fork server, which needs PyTorch and Linux with CONFIG_CHECKPOINT_RESTORE")
        return None
    return ForkServerClient()


def _request_fork(connection: socket.socket, request: ForkRequest) -> AdoptedProcess:
    """Have the server fork a job, and adopt the job. Raises OSError if that fails."""
    with ExitStack() as on_failure, ExitStack() as on_return:
        readers = []
        writers = []
        for _stream in ("stdout", "stderr"):
            reader, writer = os.pipe()
            readers.append(on_failure.enter_context(os.fdopen(reader, "rb", buffering=0)))
            writers.append(writer)
            on_return.callback(os.close, writer)

        connection.settimeout(RESPONSE_S)
        with linux.adopting_orphans():
            socket.send_fds(connection, [json.dumps(request).encode()], writers)
            response = connection.recv(MESSAGE_BYTES_MAX)
        if not response.isdigit():
            raise _build_exit_error(response)
        on_failure.pop_all()
    stdout, stderr = readers
    return AdoptedProcess(int(response), stdout, stderr)


def _build_exit_error(last_message: bytes) -> ConnectionError:
    reason = last_message.decode(errors="replace") or "the server has exited"
    return StaleServerError(reason) if last_message == CODE_CHANGED else ConnectionError(reason)
