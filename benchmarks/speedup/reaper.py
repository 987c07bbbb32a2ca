"""Starts nodes so that none of their processes outlives the benchmark, even after kill -9.

A suspended process cannot notice that its parent has died. So each node leads a session, and a separate process, which
runs this file, reads the session ids from a pipe. When the pipe closes, it kills all processes of those sessions.
"""

import os
import subprocess
import sys
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Self

import psutil


class Reaper:
    """Kills the processes that it has started, and their descendants, when its block or this process ends."""

    def __enter__(self) -> Self:
        command = [sys.executable, "-P", __file__]
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, start_new_session=True)  # noqa: S603
        self._children: list[subprocess.Popen[bytes]] = []
        return self

    def __exit__(self, *_: object) -> None:
        self._process.communicate()
        for child in self._children:
            child.wait()

    def start(self, command: Sequence[str], environment: Mapping[str, str], log: Path) -> subprocess.Popen[bytes]:
        """Start a process in a new session, and append its output to a log."""
        with log.open("ab") as output:
            child = subprocess.Popen(  # noqa: S603
                command, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True
            )
        assert self._process.stdin is not None
        self._process.stdin.write(f"{child.pid}\n".encode())
        self._process.stdin.flush()
        self._children.append(child)
        return child


def _kill_sessions(sessions: Collection[int]) -> None:
    # A process may start another one just before it is killed, so repeat until no new one appears.
    killed: set[psutil.Process] = set()
    while survivors := _find_processes(sessions) - killed:
        for process in survivors:
            with suppress(psutil.NoSuchProcess):
                process.kill()
        killed |= survivors


def _find_processes(sessions: Collection[int]) -> set[psutil.Process]:
    processes = set()
    for process in psutil.process_iter():
        with suppress(ProcessLookupError, psutil.NoSuchProcess):
            if process not in processes and os.getsid(process.pid) in sessions:
                processes |= {process, *process.children(recursive=True)}
    return processes


if __name__ == "__main__":
    _kill_sessions({int(line) for line in sys.stdin})
