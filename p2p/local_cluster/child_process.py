"""Runs a process of a local cluster, in its own process group; it exits when this process does (tether.py)."""

import asyncio
import os
import signal
import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

import psutil

from managers.jobs.job_log import RotatingJobLog
from managers.state.printable_line import one_line
from ringrift_core.config.environment import LOCAL_CLUSTER_NODE, SECRETS
from ringrift_core.errors import RingriftError

LOG_BYTES_MAX = 16 << 20  # total size of the log and its rotated predecessor
PART_BYTES = 1 << 16  # size of one read
TAIL_BYTES = 2000  # how much of the latest output is kept, to say why the process ended
PIPE_S = 5.0  # time to read the last output of a process that has ended
TETHER = "p2p.local_cluster.tether"


class ProcessExitedError(RingriftError):
    """A process ended unexpectedly."""


class LoggedChildProcess:
    """Runs a Python module as a process and writes its output to a log."""

    def __init__(
        self,
        module: str,
        arguments: Sequence[str],
        *,
        log: Path,
        environment: Mapping[str, str],
        grace_s: float,
        kill_now: asyncio.Event,
    ) -> None:
        """Prepare the process. It gets `grace_s` between SIGTERM and SIGKILL, unless `kill_now` is set earlier."""
        self._command = [sys.executable, "-P", "-m", TETHER, f"{grace_s:g}", module, *arguments]
        self._log = RotatingJobLog(log, LOG_BYTES_MAX)
        self._environment = dict(environment)
        self._grace_s = grace_s
        self._kill_now = kill_now
        self._tail = b""
        self.pid: int | None = None

    async def run(self, started: Callable[[], None]) -> int:
        """Start the process, wait until it ends, and return its exit code. When cancelled, first stops the process.

        May be called again to restart it.
        """
        self._tail = b""
        process = await asyncio.create_subprocess_exec(  # noqa: TID251 - a node needs its secrets
            *self._command,
            env=self._environment,
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
            start_new_session=True,
        )
        self.pid = process.pid
        log_task = asyncio.create_task(self._copy_output_to_log(process), name=f"log of process {process.pid}")
        try:
            started()
            return await process.wait()
        finally:
            await terminate_process(process, self._grace_s, self._kill_now)
            self.pid = None
            await asyncio.wait({log_task}, timeout=PIPE_S)  # descendants may keep the pipe open
            log_task.cancel()

    @property
    def last_output_line(self) -> str:
        """The last line that the process wrote."""
        lines = self._tail.decode("utf-8", "replace").splitlines()
        return one_line(next((line for line in reversed(lines) if line.strip()), ""))

    async def _copy_output_to_log(self, process: asyncio.subprocess.Process) -> None:
        assert process.stdout is not None
        while content := await process.stdout.read(PART_BYTES):
            self._tail = (self._tail + content)[-TAIL_BYTES:]
            await asyncio.to_thread(self._log.write, content)


async def terminate_process(process: asyncio.subprocess.Process, grace_s: float, kill_now: asyncio.Event) -> None:
    """Send SIGTERM. Kill the process if it is still running after `grace_s`, or when `kill_now` is set."""
    if process.returncode is not None:
        return
    with suppress(ProcessLookupError):
        process.send_signal(signal.SIGTERM)
    waits = [asyncio.create_task(process.wait()), asyncio.create_task(kill_now.wait())]
    await asyncio.wait(waits, timeout=grace_s, return_when=asyncio.FIRST_COMPLETED)
    for task in waits:
        task.cancel()
    if process.returncode is None:
        await asyncio.to_thread(kill_process_tree, process.pid)
        await process.wait()


def node_environment(inherited: Mapping[str, str]) -> dict[str, str]:
    """The environment for a node: without secrets, and with one OpenMP thread."""
    public = {name: value for name, value in inherited.items() if name not in SECRETS}
    return public | {"OMP_NUM_THREADS": "1", LOCAL_CLUSTER_NODE: "1"}


def describe_exit_code(code: int) -> str:
    """How a process ended, in words."""
    if code >= 0:
        return f"exit code {code}"
    try:
        return f"signal {signal.Signals(-code).name}"
    except ValueError:
        return f"signal {-code}"


def kill_process_tree(pid: int) -> None:
    """Kill a child of this process with all its descendants. It is suspended first, so that it starts no others."""
    processes: list[psutil.Process] = []
    with suppress(psutil.Error):
        root = psutil.Process(pid)
        root.suspend()
        processes = [root, *root.children(recursive=True)]
    for process in processes:
        with suppress(psutil.Error):
            process.kill()
    with suppress(ProcessLookupError, PermissionError):
        os.killpg(pid, signal.SIGKILL)
