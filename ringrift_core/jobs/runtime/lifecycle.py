"""Stops a job on a signal or when its parent exits, and writes its reports and heartbeats.

The job calls its `JobControl` after each unit of work (a tick of games, a training step, a decision of a match). That
call also sends the heartbeat, so a job that hangs sends none.

Linux sends SIGTERM as soon as the thread that started the job ends, so that thread must live as long as the job should
run. On other systems the job notices at its next report that nobody is reading it.
"""

import json
import os
import select
import sys
from collections.abc import Callable
from time import monotonic
from types import FrameType

ALIVE_EVERY_S = 10.0  # time without another report after which a heartbeat is due
READER_EVERY_S = 1.0  # interval between checks that the reports still have a reader
OUT_OF_MEMORY_EVENT = "out_of_memory"  # reported before a job exits for that cause
ERROR_EXIT_CODE = 2  # the job has said in one line why it cannot continue

EmitReport = Callable[[dict[str, object]], None]


class JobStopped(Exception):  # noqa: N818 - nothing is wrong
    """The job should end in the middle of a match."""


class JobControl:
    """Records whether the job should end, and writes its reports."""

    def __init__(self, clock: Callable[[], float] = monotonic) -> None:
        self.stop_requested = False
        self.beats = 0  # units of work done
        self._clock = clock
        self._reported = self._checked = clock()

    def __call__(self) -> bool:
        """Call this after each unit of work. Return True when the job should end."""
        self.beats += 1
        now = self._clock()
        if now - self._checked >= READER_EVERY_S:
            self._checked = now
            self.stop_requested = self.stop_requested or is_stdout_closed()
        if now - self._reported >= ALIVE_EVERY_S:
            self.emit({"event": "alive", "beats": self.beats})
        return self.stop_requested

    def request_stop(self, _signal: int = 0, _frame: FrameType | None = None) -> None:
        """Request the end of the job; also a signal handler."""
        self.stop_requested = True

    def emit(self, report: dict[str, object]) -> None:
        """Write a report; when the pipe no longer has a reader, the job ends."""
        self._reported = self._clock()
        try:
            sys.stdout.write(f"{json.dumps(report)}\n")  # in one piece, because ranks share the pipe
            sys.stdout.flush()
        except BrokenPipeError:
            self.stop_requested = True
            sys.stdout = open(os.devnull, "w", encoding="utf-8")  # noqa: SIM115 - until the process ends


def make_raise_if_stopped(stopped: Callable[[], bool]) -> Callable[[], None]:
    """Make a callback for matches that raises JobStopped once `stopped()` returns True."""

    def beat() -> None:
        if stopped():
            raise JobStopped

    return beat


def is_stdout_closed() -> bool:
    """Whether standard output is a pipe without a reader. Always False on systems without poll()."""
    if not hasattr(select, "poll"):
        return False
    pipe = select.poll()
    pipe.register(1, 0)  # poll reports errors and hang-ups without being asked for them
    return any(event & (select.POLLERR | select.POLLHUP) for _, event in pipe.poll(0))
