"""A program whose forks each start a job by a LocalLauncher and are killed (kill -9) at one instant around the start.

After each death another fork sweeps. The line of a life has the instant, the job's processes before and after the
sweep, and what the sweep says it ended. `--planted numbers` lets the sweep know processes by the written number alone.
"""

import argparse
import asyncio
import json
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import psutil

from managers.jobs.local import orphans
from managers.jobs.local.launcher import LocalLauncher, WatchdogAndLogSettings
from managers.state.ports import LaunchRequest
from tests.killer import Line, say
from tests.killer.processes import die, exit_code, fork, living, signal_process

# ignores SIGTERM and the death of its reader, as does its child in a session of its own
STUBBORN = """
import signal, subprocess, sys, time
signal.signal(signal.SIGTERM, signal.SIG_IGN)
if len(sys.argv) == 2:
    subprocess.Popen([*sys.orig_argv, "again"], start_new_session=True)
    try:
        print('{"event": "up"}', flush=True)
    except BrokenPipeError:
        pass
time.sleep(60)
"""
COMMAND = (sys.executable, "-I", "-S", "-c", STUBBORN)
SETTINGS = WatchdogAndLogSettings(stop_s=0.1)
STEPS = ("spec", "record", "process", "number")  # what a start makes, in order
INSTANTS = [*(f"{when} {step}" for step in STEPS for when in ("before", "after")), "up", "0.01 s", "0.03 s", "0.06 s"]


def arm(instant: str) -> None:
    """Let this process die at an instant."""
    when, _, step = instant.partition(" ")
    if step == "s":
        threading.Timer(float(when), die).start()
    elif step:
        calls = [0]

        def armed(do: Callable[..., Any]) -> Callable[..., Any]:
            def counted(*given: Any, **named: Any) -> Any:
                number, calls[0] = calls[0], calls[0] + 1
                if STEPS[number] != step:
                    return do(*given, **named)
                if when == "after":
                    do(*given, **named)
                return die()

            return counted

        setattr(Path, "replace", armed(Path.replace))  # noqa: B010 - mypy refuses to assign to a method
        setattr(subprocess, "Popen", armed(subprocess.Popen))  # noqa: B010


async def live(folder: Path, instant: str) -> None:
    """Start a job; the process dies on the way, at the latest when the job has reported."""
    async with LocalLauncher(folder / "jobs", folder / "logs", SETTINGS, command=COMMAND) as launcher:
        arm(instant)
        child = await launcher.start(LaunchRequest("job", 1, "selfplay", b"{}", folder / "jobs" / "job"))
        async for _ in child.reports():
            if instant.endswith(" s"):
                await asyncio.sleep(1)
            die()


async def sweep(folder: Path) -> None:
    """As a node does when it starts again; the result goes into a file."""
    async with LocalLauncher(folder / "jobs", folder / "logs", SETTINGS, command=COMMAND) as launcher:
        found = [[len(it.pids), it.ended] for it in await launcher.sweep()]
    (folder / "swept").write_text(json.dumps(found))


def alive(folder: Path) -> list[psutil.Process]:
    """The processes of jobs in this folder, found by their command line."""
    spec = str(folder / "jobs" / "job" / orphans.SPEC_FILE)
    return living(lambda process: spec in process.cmdline())


def kill_at(folder: Path, instant: str) -> Line:
    """One life and the sweep after it."""
    assert exit_code(fork(lambda: asyncio.run(live(folder, instant)))) < 0, f"{instant}: ended by itself"
    time.sleep(0.02)  # the system starts what was asked of it
    before = len(alive(folder))
    assert exit_code(fork(lambda: asyncio.run(sweep(folder)))) == 0, f"{instant}: the sweep failed"
    swept = json.loads((folder / "swept").read_text())
    after = alive(folder)
    for process in after:
        signal_process(process)
    return {"instant": instant, "before": before, "after": len(after), "swept": swept}


def options(parser: argparse.ArgumentParser) -> None:
    """The options of this kind."""
    parser.add_argument("--planted", choices=("numbers",), default="")


def run(asked: argparse.Namespace) -> Line:
    """All the lives, one after the other."""
    if asked.planted:
        setattr(orphans, "iter_env_marked_processes", lambda: iter(()))  # noqa: B010
    faults = []
    for instant in INSTANTS:
        say(life := kill_at(asked.folder, instant))
        if life["after"]:
            faults.append(f"{instant}: processes are left after the sweep")
        if life["before"] and not (life["swept"] and life["swept"][0][1]):
            faults.append(f"{instant}: the sweep does not report that it ended the job")
    return {"kills": len(INSTANTS), "faults": faults}
