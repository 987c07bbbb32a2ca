"""Shows a running node or local cluster: as a live display, as plain lines, or as JSON lines.

A separate thread writes to the terminal, so that a slow or stopped reader never blocks the loop; output that it cannot
write in time is dropped.
"""

import math
import os
import queue
import sys
import threading
from collections.abc import Callable, Hashable
from contextlib import ExitStack, suppress
from datetime import UTC, datetime
from types import TracebackType
from typing import Generic, Self, TextIO

from rich.console import Console, RenderableType
from rich.live import Live
from rich.text import Text

from managers.events.outcomes import ActivityLine
from managers.state.line import one_line
from managers.state.record import StateRecord
from p2p.cli.loop_view import Display, Shown, clock_line

WAITING_MAX = 256  # pieces of output in the queue
CLOSE_S = 2.0  # to write the last of them


class BackgroundWriter:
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


class PlainTextDisplay(Generic[Shown]):
    """Prints outcomes and messages as lines, and the progress when it has changed."""

    live = False

    def __init__(self, writer: BackgroundWriter, out: TextIO, display: Display[Shown]) -> None:
        self._writer = writer
        self._out = out
        self._display: Display[Shown] = display
        self._summed_at = -math.inf
        self._summary: dict[Hashable, str] = {}

    def show_outcome(self, outcome: ActivityLine) -> None:
        """Print an outcome, unless it is only a step."""
        if outcome.weight != "step":
            self.show_message(clock_line(outcome))

    def show(self, shown: Shown, /) -> None:
        """Print the lines of the summary that have changed."""
        if shown.uptime_s - self._summed_at >= self._display.summary_s:
            self._summed_at = shown.uptime_s
            previous, self._summary = self._summary, self._display.summary(shown)
            for line in (line for key, line in self._summary.items() if key not in previous):
                self.show_message(line)

    def show_message(self, text: str) -> None:
        """Print a message as a line."""
        self._writer.put(lambda: print(one_line(text), file=self._out, flush=True))


class JsonLinesDisplay(Generic[Shown]):
    """Prints every outcome as a JSON object on its own line."""

    live = False

    def __init__(self, writer: BackgroundWriter, out: TextIO, wall: Callable[[], float]) -> None:
        self._writer = writer
        self._out = out
        self._wall = wall

    def show_outcome(self, outcome: ActivityLine) -> None:
        """Print an outcome."""
        self._print(outcome)

    def show(self, _shown: Shown, /) -> None:
        """Print nothing: `ringrift loop --status --json` prints the status."""

    def show_message(self, text: str) -> None:
        """Print a message as an outcome with the event `said`."""
        self._print(ActivityLine(at=self._wall(), event="said", weight="step", text=text))

    def _print(self, record: StateRecord) -> None:
        line = record.model_dump_json()
        self._writer.put(lambda: print(line, file=self._out, flush=True))


class LiveDisplay(Generic[Shown]):
    """A live display that is redrawn in place, with messages above it."""

    live = True

    def __init__(self, writer: BackgroundWriter, console: Console, view: Callable[[Shown], RenderableType]) -> None:
        self._writer = writer
        self._view: Callable[[Shown], RenderableType] = view
        self._live = Live(Text("starting"), console=console, auto_refresh=False, transient=True)
        self._last: Shown | None = None

    def __enter__(self) -> Self:
        self._writer.put(lambda: self._live.start(refresh=True))
        return self

    def __exit__(
        self, _kind: type[BaseException] | None, _error: BaseException | None, _trace: TracebackType | None
    ) -> None:
        self._writer.put(self._end)

    def show_outcome(self, _outcome: ActivityLine) -> None:
        """Do nothing: the status that is shown next contains the outcome."""

    def show(self, shown: Shown, /) -> None:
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


def choose_display(
    stack: ExitStack, display: Display[Shown], json: type[JsonLinesDisplay[Shown]] | None, *, plain: bool
) -> LiveDisplay[Shown] | PlainTextDisplay[Shown] | JsonLinesDisplay[Shown]:
    """Choose the screen: the one for `json` if it is given, a live one in a terminal, else plain lines."""
    writer, console = stack.enter_context(BackgroundWriter()), Console()
    if json is not None:
        return json(writer, sys.stdout, lambda: datetime.now(UTC).timestamp())
    if plain or not console.is_terminal:
        return PlainTextDisplay(writer, sys.stdout, display)
    return stack.enter_context(LiveDisplay(writer, console, display.view))


def silence(out: TextIO) -> None:
    """Redirect a stream to /dev/null, so that flushing it at the end of the process raises no error."""
    try:
        os.dup2(os.open(os.devnull, os.O_WRONLY), out.fileno())
    except (OSError, ValueError):
        return
