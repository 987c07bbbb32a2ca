"""Parses a job's stdout into lines and reports, and queues and formats the reports. All sizes are bounded."""

import asyncio
import json
import math
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime

from managers.jobs.progress_summary import format_progress
from managers.state.ports import JobMessage
from managers.state.printable_line import one_line

REPORT_BYTES_MAX = 256 << 10  # longest line; the largest report, a gauntlet's with its ratings, is a tenth of it
UNREAD_MAX = 32  # how many reports may wait for their reader; at most 8 MiB of lines
PROGRESS_S = 60.0  # shortest interval between progress lines in a log
COALESCED_EVENTS = frozenset({"progress", "alive"})  # a newer one replaces an unread one


@dataclass(frozen=True, slots=True)
class OutputLine:
    """A line of output without its line break."""

    text: bytes
    whole: bool = True  # False if the line was too long and was cut


class LineSplitter:
    """Cuts a stream of bytes into lines of at most `bytes_max` bytes; holds no more than that."""

    def __init__(self, bytes_max: int) -> None:
        self._bytes_max = bytes_max
        self._partial = bytearray()
        self._cut = False

    def feed(self, chunk: bytes) -> Iterator[OutputLine]:
        """Yield the lines that end within this chunk."""
        *ended, rest = chunk.split(b"\n")
        for part in ended:
            self._append_bounded(part)
            yield self._pop_line()
        self._append_bounded(rest)

    def flush(self) -> Iterator[OutputLine]:
        """Yield the unfinished last line, if any, once the stream has ended."""
        if self._partial:
            yield self._pop_line()

    def _append_bounded(self, part: bytes) -> None:
        capacity = self._bytes_max - len(self._partial)
        self._cut |= len(part) > capacity
        self._partial += part[:capacity]

    def _pop_line(self) -> OutputLine:
        line = OutputLine(bytes(self._partial).rstrip(b"\r"), whole=not self._cut)
        self._partial.clear()
        self._cut = False
        return line


def parse_report(line: OutputLine) -> JobMessage | None:
    """Return the report in a line, or None when it is something else, such as what a library prints."""
    if not line.whole or not line.text.startswith(b"{"):
        return None
    try:
        value = json.loads(line.text)
    except ValueError, RecursionError:  # UnicodeDecodeError is a ValueError
        return None
    return value if isinstance(value, dict) and isinstance(value.get("event"), str) else None


class ReportLogFormatter:
    """Formats the reports of a job as lines of its log, because a job that works prints nothing else."""

    def __init__(self, kind: str) -> None:
        self._kind = kind
        self._progress_at = -math.inf

    def format_line(self, report: JobMessage, now: float, at: datetime) -> bytes:
        """Format a report as a log line. Heartbeats, and progress within PROGRESS_S of the last, give no line."""
        event = str(report["event"])
        if event == "alive" or (event == "progress" and now - self._progress_at < PROGRESS_S):
            return b""
        if event == "progress":
            self._progress_at = now
            text = format_progress(self._kind, report)
        else:
            fields = {
                name: value
                for name, value in report.items()
                if name != "event" and isinstance(value, str | int | float)
            }
            text = ", ".join(str(value) if name == event else f"{name} {value}" for name, value in fields.items())
        message = f"{event}: {text}" if text else event
        return f"{at:%Y-%m-%d %H:%M:%S} {one_line(message)}\n".encode()


class ActivityTracker:
    """Tracks when a job last showed a sign of work; times are seconds of one monotonic clock."""

    def __init__(self, now: float) -> None:
        self._last = now
        self._beats: object = None
        self._waiting = False

    def record(self, report: JobMessage, now: float) -> None:
        """Record a report as a sign of work.

        `alive` comes from a separate thread, so it counts only when its `beats` have changed.
        """
        if report["event"] == "alive":
            if report.get("beats") == self._beats:
                return
            self._beats = report.get("beats")
        self._last = now

    def set_blocked_on_reader(self, *, waiting: bool, now: float) -> None:
        """Start or end a period in which the job waits for the reader of its reports, and so cannot show activity."""
        self._waiting = waiting
        self._last = now

    def silent_s(self, now: float) -> float:
        """Return seconds since the last activity, or 0 while the job is waiting for its reader."""
        return 0.0 if self._waiting else now - self._last


class ReportQueue:
    """Queues reports for one reader: the newest of each kind in COALESCED_EVENTS, and at most `unread_max` others."""

    def __init__(self, unread_max: int = UNREAD_MAX) -> None:
        self._unread_max = unread_max
        self._reports: deque[JobMessage] = deque()
        self._changed = asyncio.Event()  # for the reader
        self._not_full = asyncio.Event()  # for the writer
        self._not_full.set()
        self._closed = False
        self._unlimited = False

    @property
    def is_full(self) -> bool:
        """True when a report that must be kept has to wait."""
        return not self._not_full.is_set()

    async def put(self, report: JobMessage) -> None:
        """Add a report, waiting for a free slot if it must be kept."""
        if report["event"] in COALESCED_EVENTS:
            older = next((queued for queued in self._reports if queued["event"] == report["event"]), None)
            if older is not None:
                self._reports.remove(older)
        else:
            await self._not_full.wait()
        self._reports.append(report)
        self._wake_waiters()

    async def get(self) -> JobMessage | None:
        """Return the next report, or None when there will be no more."""
        while not self._reports:
            if self._closed:
                return None
            self._changed.clear()
            await self._changed.wait()
        report = self._reports.popleft()
        self._wake_waiters()
        return report

    def lift_limit(self) -> None:
        """Lift the limit, after the process has ended: little is left in its pipe."""
        self._unlimited = True
        self._wake_waiters()

    def close(self) -> None:
        """Close the queue: `get` returns None once all reports are read."""
        self._closed = True
        self._changed.set()

    def _wake_waiters(self) -> None:
        uncoalesced_count = sum(report["event"] not in COALESCED_EVENTS for report in self._reports)
        if self._unlimited or uncoalesced_count < self._unread_max:
            self._not_full.set()
        else:
            self._not_full.clear()
        self._changed.set()
