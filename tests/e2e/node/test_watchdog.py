"""A guarded node comes back when it was killed or hangs, and ends with its guard."""

import os
import signal
import subprocess
import sys
from pathlib import Path
from time import monotonic, sleep

import psutil

from p2p.transport.socket_path import find_running_pid

GUARD = """
import asyncio, os, sys
from p2p.cli.node_commands.guard import LinePrinter
from p2p.local_cluster.watchdog import WatchdogTimeouts, run_with_watchdog
timeouts = WatchdogTimeouts(start_s=120, silent_s=6, grace_s=60)
sys.exit(asyncio.run(run_with_watchdog(sys.argv[1:], os.environ, LinePrinter(), timeouts)))
"""
QUIET = ("node.disable_local_tasks=true", "node.metrics_port=0", "node.health_port=0", "node.disk_floor_gb=0")
BACK_S = 120.0


def next_pid(folder: Path, before: int | None) -> int:
    """The process of the node in a folder, once it is another one than before."""
    until = monotonic() + BACK_S
    while (pid := find_running_pid(folder)) in {None, before}:
        assert monotonic() < until, f"no node but {before} runs"
        sleep(0.1)
    assert pid is not None
    return pid


def test_a_node_that_is_killed_or_hangs_is_started_again(tmp_path: Path):
    folder, settings = tmp_path / "node", [word for it in QUIET for word in ("--set", it)]
    words = [sys.executable, "-c", GUARD, "--port", "0", "--data-dir", str(folder), *settings]
    with (tmp_path / "log").open("w+") as log, subprocess.Popen(words, stdout=log, stderr=log) as guard:
        first = next_pid(folder, None)
        os.kill(first, signal.SIGKILL)
        second = next_pid(folder, first)
        os.kill(second, signal.SIGSTOP)
        third = next_pid(folder, second)
        guard.terminate()
        assert guard.wait(BACK_S) == 0
        log.seek(0)
        said = log.read()
    assert "the node exited with signal SIGKILL; restarting it in 1 s" in said
    assert "the node has not reported for 6 s: it is hung and will be killed" in said
    assert not any(map(psutil.pid_exists, (first, second, third)))


def test_a_node_that_ends_well_ends_its_guard():
    words = [sys.executable, "-m", "p2p", "guard", "--version"]
    done = subprocess.run(words, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout.count("\n")) == (0, 1)
