"""Keeps a node running where systemd does not: restarts it when it exits or hangs.

    code = await run_with_watchdog(arguments, environment, display)

The node reports to the watchdog as it would to systemd (p2p/node/systemd.py): that it has started, and every few
seconds that its event loop works. Only silence counts, so a node that is slow, or alone in its cluster, is left alone.
"""

import asyncio
import socket
import sys
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from time import monotonic

from p2p.local_cluster.child_process import TETHER, describe_exit_code, kill_process_tree, terminate_process
from p2p.node.shutdown_signals import MessageDisplay, ShutdownState, handle_stop_signals
from ringrift_core.backoff import backoff_s

REPORT_BYTES = 4096
PAUSE_MAX_S = 60.0  # longest pause before a restart; pauses begin at one second and double
SETTLED_S = 600.0  # after a node has run for this long, the restart backoff is reset


@dataclass(frozen=True, slots=True)
class WatchdogTimeouts:
    """How long the watchdog waits, in seconds."""

    start_s: float = 300.0  # for the first report
    silent_s: float = 60.0  # between two reports
    grace_s: float = 90.0  # for the node to stop its jobs and end


async def run_with_watchdog(
    arguments: Sequence[str],
    environment: Mapping[str, str],
    display: MessageDisplay,
    timeouts: WatchdogTimeouts | None = None,
) -> int:
    """Run `ringrift-p2p ARGUMENTS` until a signal arrives or the node exits cleanly; returns the exit code."""
    stop = ShutdownState()
    failures = 0
    with handle_stop_signals(stop, display), tempfile.TemporaryDirectory(prefix="ringrift-guard-") as folder:
        process = WatchedNodeProcess(arguments, environment, Path(folder) / "notify", timeouts or WatchdogTimeouts())
        while True:
            began = monotonic()
            code = await process.run(stop, display)
            if stop.requested.is_set() or code == 0:
                return code

            failures = 1 if monotonic() - began >= SETTLED_S else failures + 1
            pause_s = backoff_s(1.0, failures - 1, PAUSE_MAX_S)
            display.show_message(f"the node exited with {describe_exit_code(code)}; restarting it in {pause_s:g} s")
            with suppress(TimeoutError):
                async with asyncio.timeout(pause_s):
                    await stop.requested.wait()
                    return stop.exit_code


class WatchedNodeProcess:
    """Runs the process of a node, once per call of `run`."""

    def __init__(
        self, arguments: Sequence[str], environment: Mapping[str, str], address: Path, timeouts: WatchdogTimeouts
    ) -> None:
        """Prepare the process, which will send its reports to the Unix socket at `address`."""
        self._command = [sys.executable, "-P", "-m", TETHER, f"{timeouts.grace_s:g}", "p2p", *arguments]
        silent_us = round(1e6 * timeouts.silent_s)
        self._environment = {**environment, "NOTIFY_SOCKET": str(address), "WATCHDOG_USEC": str(silent_us)}
        self._address = address
        self._timeouts = timeouts

    async def run(self, stop: ShutdownState, display: MessageDisplay) -> int:
        """Run the node until it exits, hangs or is told to stop, and return its exit code."""
        self._address.unlink(missing_ok=True)
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as reports:
            reports.bind(str(self._address))
            reports.setblocking(False)  # noqa: FBT003 - its only argument
            process = await asyncio.create_subprocess_exec(  # noqa: TID251 - a node needs its secrets
                *self._command, env=self._environment, stdin=asyncio.subprocess.PIPE, start_new_session=True
            )
            exit_task = asyncio.create_task(process.wait())
            silence_task = asyncio.create_task(self._wait_for_missed_pings(reports))
            stop_task = asyncio.create_task(stop.requested.wait())
            try:
                await asyncio.wait((exit_task, silence_task, stop_task), return_when=asyncio.FIRST_COMPLETED)
                if stop_task.done() and not exit_task.done():
                    await terminate_process(process, self._timeouts.grace_s, stop.at_once)
                elif not exit_task.done():
                    silent_s = silence_task.result()
                    display.show_message(f"the node has not reported for {silent_s:g} s: it is hung and will be killed")
            finally:
                for task in (silence_task, stop_task):
                    task.cancel()
                if process.returncode is None:
                    await asyncio.to_thread(kill_process_tree, process.pid)
                code = await exit_task
        return code

    async def _wait_for_missed_pings(self, reports: socket.socket) -> float:
        """Wait until the node has not reported for too long; returns for how many seconds."""
        loop = asyncio.get_running_loop()
        limit_s = self._timeouts.start_s
        while True:
            try:
                async with asyncio.timeout(limit_s):
                    content = await loop.sock_recv(reports, REPORT_BYTES)
            except TimeoutError:
                with suppress(BlockingIOError):  # this process itself may have been paused meanwhile
                    content = reports.recv(REPORT_BYTES)
                    continue
                return limit_s
            if content.startswith((b"READY=1", b"WATCHDOG=1")):
                limit_s = self._timeouts.silent_s
