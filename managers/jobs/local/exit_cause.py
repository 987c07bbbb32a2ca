"""Determines why a job ended from its exit status and standard error; pure."""

import signal
from collections import deque

from managers.jobs.reports import LineSplitter
from managers.state.ports import ExitCause, JobExit

ERROR_PREFIX = b"error: "  # prefix of the line with which a job reports why it could not continue
LINE_BYTES_MAX = 2000
LINES_KEPT = 20  # last lines of standard error, for jobs without such a line: the end of a traceback
CRASH_SIGNALS = frozenset({"SIGSEGV", "SIGABRT", "SIGBUS", "SIGFPE", "SIGILL", "SIGSYS", "SIGTRAP"})
GIB = 1 << 30


class StderrTail:
    """Keeps the first `error: ` line and the last lines of a job's standard error: they say why the job ended."""

    def __init__(self) -> None:
        self._lines = LineSplitter(LINE_BYTES_MAX)
        self._last: deque[bytes] = deque(maxlen=LINES_KEPT)
        self._error = b""

    def feed(self, chunk: bytes) -> None:
        """Add the next bytes; an empty chunk means the end."""
        for line in self._lines.feed(chunk) if chunk else self._lines.flush():
            if line.text.startswith(ERROR_PREFIX) and not self._error:
                self._error = line.text
            if line.text.strip():
                self._last.append(line.text)

    def error_message(self) -> str:
        """The first `error: ` line without that prefix, else the last lines; printable."""
        content = self._error.removeprefix(ERROR_PREFIX) or b"\n".join(self._last)
        text = content.decode("utf-8", errors="replace")
        return "".join(char if char.isprintable() or char == "\n" else "?" for char in text.expandtabs(4)).strip()


def classify_exit(
    status: int, cpu_s: float, end_cause: tuple[ExitCause, str] | None, tail: StderrTail, *, starved: bool = False
) -> JobExit:
    """The JobExit of a process; `status` is its exit code, or minus the signal that ended it.

    `end_cause` is why the node stopped the process, with a message, if it did. A job that was requested to stop
    but exits with an error still counts as failed. `starved`: the kernel or the job reported a lack of memory.
    """
    code, number = (status, None) if status >= 0 else (None, -status)
    if end_cause is not None and end_cause[0] is not ExitCause.STOPPED:
        cause, error = end_cause
    elif end_cause is not None and (code == 0 or number in {signal.SIGTERM, signal.SIGKILL}):
        cause = ExitCause.STOPPED
        error = ""
    elif code == 0:
        cause = ExitCause.DONE
        error = ""
    else:
        cause, error = _classify_failure(code, number, tail.error_message(), starved=starved)
    out_of_memory = cause is ExitCause.MEMORY or (starved and cause in {ExitCause.KILLED, ExitCause.FAILED})
    return JobExit(cause, code, number, error, cpu_s, out_of_memory)


def _classify_failure(code: int | None, number: int | None, error: str, *, starved: bool) -> tuple[ExitCause, str]:
    if number is None:
        return ExitCause.FAILED, error or f"the process exited with code {code}"
    name = signal_name(number)
    if name in CRASH_SIGNALS:
        return ExitCause.FAILED, f"the process crashed ({name}){f': {error}' if error else ''}"
    if starved:
        return ExitCause.KILLED, "out of memory: the system killed the process; run fewer jobs here or free some memory"
    return ExitCause.KILLED, f"the process was killed with {name}"


def signal_name(number: int) -> str:
    """The name of a signal, such as SIGTERM."""
    try:
        return signal.Signals(number).name
    except ValueError:
        return f"signal {number}"


def memory_limit_message(kind: str, used_bytes: int, max_bytes: int) -> str:
    """The reason given for a job that was ended because it used too much memory."""
    return (
        f"out of memory: the job used {used_bytes / GIB:.2f} GB of memory, more than the {max_bytes / GIB:.2f} GB "
        f"that jobs.memory_gb_max.{kind} allows: raise it, or choose fewer slots or a smaller batch"
    )


def hang_message(hang_s: float) -> str:
    """The reason given for a job that was ended because it showed no sign of work."""
    return f"the job showed no activity for {hang_s:.0f} seconds (jobs.hang_seconds)"
