"""Shows a running loop: as a live display, as plain lines, or as JSON lines.

A separate thread writes to the terminal, so that a slow or stopped reader never blocks the loop; output that it cannot
write in time is dropped.
"""

import os
import queue
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from types import TracebackType
from typing import Generic, Self, TextIO, TypeVar

from rich.console import Console, RenderableType
from rich.live import Live
from rich.text import Text

from managers.events.outcomes import OutcomeLine
from managers.report.status_records import Status
from managers.state.line import one_line
from p2p.cli.loop_view import clock_line, summary_line, view_of

WAITING_MAX = 256  # pieces of output in the queue
CLOSE_S = 2.0  # to write the last of them
SUMMARY_S = 60.0  # between two plain lines on each configuration
Shown = TypeVar("Shown")


class ScreenWriter:
    """Writes pieces of output in order, in its own thread, which runs within the `with` block."""

    def __init__(self) -> None:
        self._waiting: queue.Queue[Callable[[], None] | None] = queue.Queue(WAITING_MAX)
        self._thread = threading.Thread(target=self._work, daemon=True, name="screen")
        self._broken = False

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(
        self, _kind: type[BaseException] | None, _error: BaseException | None, _trace: TracebackType | None
    ) -> None:
        while True:
            try:
                self._waiting.put_nowait(None)
                break
            except queue.Full:
                self._skip()
        self._thread.join(CLOSE_S)

    def put(self, piece: Callable[[], None]) -> None:
        """Queue a piece of output; dropped if too many wait."""
        try:
            self._waiting.put_nowait(piece)
        except queue.Full:
            return

    def _skip(self) -> None:
        """Drop the oldest piece; the queue may be empty by now, since the thread takes pieces too."""
        with suppress(queue.Empty):
            self._waiting.get_nowait()

    def _work(self) -> None:
        while (piece := self._waiting.get()) is not None:
            if self._broken:
                continue
            try:
                piece()
            except (OSError, ValueError):  # the reader is gone; the loop continues
                self._broken = True
                silence(sys.stdout)


class PlainScreen:
    """Prints outcomes as lines, and a summary every minute."""

    live = False

    def __init__(self, writer: ScreenWriter, out: TextIO) -> None:
        self._writer = writer
        self._out = out
        self._summed_at: float | None = None

    def show_outcome(self, outcome: OutcomeLine) -> None:
        """Print an outcome, unless it is only a step."""
        if outcome.weight != "step":
            self._print(clock_line(outcome))

    def show(self, status: Status) -> None:
        """Print a summary, if the last one is SUMMARY_S ago."""
        if self._summed_at is None or status.uptime_s - self._summed_at >= SUMMARY_S:
            self._summed_at = status.uptime_s
            for game in status.games:
                self._print(one_line(summary_line(game)))

    def show_message(self, text: str) -> None:
        """Print a message as a line."""
        self._print(one_line(text))

    def _print(self, line: str) -> None:
        self._writer.put(lambda: print(line, file=self._out, flush=True))


class JsonScreen:
    """Prints every outcome as a JSON object on its own line."""

    live = False

    def __init__(self, writer: ScreenWriter, out: TextIO) -> None:
        self._writer = writer
        self._out = out
        self._at = 0.0

    def show_outcome(self, outcome: OutcomeLine) -> None:
        """Print an outcome."""
        self._at = max(self._at, outcome.at)
        line = outcome.model_dump_json()
        self._writer.put(lambda: print(line, file=self._out, flush=True))

    def show(self, _status: Status) -> None:
        """Print nothing: `ringrift loop --status --json` prints the status."""

    def show_message(self, text: str) -> None:
        """Print a message as an outcome with the event `said`."""
        self.show_outcome(OutcomeLine(at=self._at, event="said", weight="step", text=text))


class LiveDisplay(Generic[Shown]):
    """A live display that is redrawn in place, with messages above it."""

    def __init__(self, writer: ScreenWriter, console: Console, view: Callable[[Shown], RenderableType]) -> None:
        self._writer = writer
        self._view = view
        self._live = Live(Text("starting"), console=console, auto_refresh=False, transient=True)
        self._last: Shown | None = None

    def __enter__(self) -> Self:
        self._writer.put(lambda: self._live.start(refresh=True))
        return self

    def __exit__(
        self, _kind: type[BaseException] | None, _error: BaseException | None, _trace: TracebackType | None
    ) -> None:
        self._writer.put(self._end)

    def show(self, shown: Shown) -> None:
        """Redraw the display."""
        self._last = shown
        self._writer.put(lambda: self._live.update(self._view(shown), refresh=True))

    def show_message(self, text: str) -> None:
        """Print a message above the display."""
        self._writer.put(lambda: self._live.console.print(Text(one_line(text))))

    def _end(self) -> None:
        """Stop redrawing and leave the last state on the terminal."""
        self._live.stop()
        if self._last is not None:
            self._live.console.print(self._view(self._last))


class LiveScreen(LiveDisplay[Status]):
    """The live display of a loop."""

    live = True

    def __init__(self, writer: ScreenWriter, console: Console) -> None:
        super().__init__(writer, console, view_of)

    def show_outcome(self, _outcome: OutcomeLine) -> None:
        """Do nothing: the status that is shown next contains the outcome."""


def silence(out: TextIO) -> None:
    """Redirect a stream to /dev/null, so that flushing it at the end of the process raises no error."""
    try:
        os.dup2(os.open(os.devnull, os.O_WRONLY), out.fileno())
    except (OSError, ValueError):
        return
