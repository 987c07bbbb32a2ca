"""Determines why a job ended from its exit status and standard error; pure."""

import signal
from collections import deque

from managers.jobs.reports import LineSplitter
from managers.state.ports import ExitCause, JobExit
from ringrift_core.units import GIB

ERROR_PREFIX = b"error: "  # prefix of the line with which a job reports why it could not continue
LINE_BYTES_MAX = 2000
LINES_KEPT = 20  # how many last lines of standard error explain a failure that has no such line
CRASH_SIGNALS = frozenset({"SIGSEGV", "SIGABRT", "SIGBUS", "SIGFPE", "SIGILL", "SIGSYS", "SIGTRAP"})


class StderrTail:
    """Keeps the first `error: ` line and the last lines of a job's standard error: they say why the job ended."""

    def __init__(self) -> None:
        self._lines = LineSplitter(LINE_BYTES_MAX)
        self._last: deque[bytes] = deque(maxlen=LINES_KEPT)
        self._error = b""

    def feed(self, chunk: bytes) -> None:
        """Add the next bytes. An empty chunk means the end."""
        lines = self._lines.feed(chunk) if chunk else self._lines.flush()
        for line in lines:
            if line.text.startswith(ERROR_PREFIX) and not self._error:
                self._error = line.text
            if line.text.strip():
                self._last.append(line.text)

    def error_message(self) -> str:
        """Return the first `error: ` line without its prefix, or else the last lines, as printable text."""
        content = self._error.removeprefix(ERROR_PREFIX) or b"\n".join(self._last)
        text = content.decode("utf-8", errors="replace")
        return "".join(char if char.isprintable() or char == "\n" else "?" for char in text.expandtabs(4)).strip()


def classify_exit(
    status: int, cpu_s: float, end_cause: tuple[ExitCause, str] | None, tail: StderrTail, *, starved: bool = False
) -> JobExit:
    """Determine why a job's process has ended.

    `status` is its exit code, or minus the signal that ended it. If the node stopped the process, `end_cause` has the
    cause and a message. A job that was asked to stop but exits with an error still counts as failed. `starved` says
    that the kernel or the job reported a lack of memory.
    """
    code, signal_number = (status, None) if status >= 0 else (None, -status)
    if end_cause is not None and end_cause[0] is not ExitCause.STOPPED:
        cause, error = end_cause
    elif end_cause is not None and (code == 0 or signal_number in {signal.SIGTERM, signal.SIGKILL}):
        cause = ExitCause.STOPPED
        error = ""
    elif code == 0:
        cause = ExitCause.DONE
        error = ""
    else:
        cause, error = _classify_failure(code, signal_number, tail.error_message(), starved=starved)
    out_of_memory = cause is ExitCause.MEMORY or (starved and cause in {ExitCause.KILLED, ExitCause.FAILED})
    return JobExit(cause, code, signal_number, error, cpu_s, out_of_memory)


def _classify_failure(
    code: int | None, signal_number: int | None, error: str, *, starved: bool
) -> tuple[ExitCause, str]:
    if signal_number is None:
        return ExitCause.FAILED, error or f"the process exited with code {code}"
    name = signal_name(signal_number)
    if name in CRASH_SIGNALS:
        detail = f": {error}" if error else ""
        return ExitCause.FAILED, f"the process crashed ({name}){detail}"
    if starved:
        return ExitCause.KILLED, "out of memory: the system killed the process; run fewer jobs here or free some memory"
    return ExitCause.KILLED, f"the process was killed with {name}"


def signal_name(number: int) -> str:
    """Return the name of a signal, such as SIGTERM."""
    try:
        return signal.Signals(number).name
    except ValueError:
        return f"signal {number}"


def memory_limit_message(kind: str, used_bytes: int, max_bytes: int) -> str:
    """Return the reason given for a job that was ended because it used too much memory."""
    return (
        f"out of memory: the job used {used_bytes / GIB:.2f} GB of memory, more than the {max_bytes / GIB:.2f} GB "
        f"that jobs.memory_gb_max.{kind} allows: raise it, or choose fewer slots or a smaller batch"
    )


def hang_message(hang_s: float) -> str:
    """Return the reason given for a job that was ended because it showed no sign of work."""
    return f"the job showed no activity for {hang_s:.0f} seconds (jobs.hang_seconds)"
