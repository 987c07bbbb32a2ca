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
from typing import TYPE_CHECKING, Self, TextIO

from rich.console import Console, RenderableType
from rich.live import Live
from rich.text import Text

from managers.events.records import ActivityLine
from managers.report.status_records import NodeStatus
from managers.state.printable_line import one_line
from managers.state.records.base import StateRecord
from p2p.cli.views.status import StatusRenderFunctions, format_activity_line
from ringrift_core.system.wall_clock import wall_clock

if TYPE_CHECKING:
    from p2p.local_cluster.status_snapshot import LocalClusterSnapshot

WAITING_MAX = 256  # most pieces of output in the queue
CLOSE_S = 2.0  # how long closing waits for the queued output


class BackgroundWriter:
    """Writes pieces of output in order, in its own thread, which runs within the `with` block."""

    def __init__(self) -> None:
        self._queue: queue.Queue[Callable[[], None] | None] = queue.Queue(WAITING_MAX)
        self._thread = threading.Thread(target=self._write_queued_output, daemon=True, name="screen")
        self._broken = False

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        while True:
            try:
                self._queue.put_nowait(None)
                break
            except queue.Full:
                self._drop_oldest()
        self._thread.join(CLOSE_S)

    def enqueue(self, piece: Callable[[], None]) -> None:
        """Queue a piece of output, or drop it if the queue is full."""
        with suppress(queue.Full):
            self._queue.put_nowait(piece)

    def _drop_oldest(self) -> None:
        """Drop the oldest piece. The queue may be empty by now, since the thread takes pieces too."""
        with suppress(queue.Empty):
            self._queue.get_nowait()

    def _write_queued_output(self) -> None:
        while (piece := self._queue.get()) is not None:
            if self._broken:
                continue
            try:
                piece()
            except OSError, ValueError:  # the reader is gone; the loop continues
                self._broken = True
                redirect_to_devnull(sys.stdout)


class PlainTextDisplay[StatusT: (NodeStatus, "LocalClusterSnapshot")]:
    """Prints outcomes and messages as lines, and the progress when it has changed."""

    live = False

    def __init__(self, writer: BackgroundWriter, out: TextIO, renderer: StatusRenderFunctions[StatusT]) -> None:
        self._writer = writer
        self._out = out
        self._renderer: StatusRenderFunctions[StatusT] = renderer
        self._summarized_at = -math.inf
        self._summary: dict[Hashable, str] = {}

    def show_outcome(self, outcome: ActivityLine) -> None:
        """Print an outcome, unless it is a routine step."""
        if outcome.weight != "step":
            self.show_message(format_activity_line(outcome))

    def show_status(self, status: StatusT, /) -> None:
        """Print the lines of the summary that have changed."""
        if status.uptime_s - self._summarized_at >= self._renderer.summary_s:
            self._summarized_at = status.uptime_s
            previous_summary = self._summary
            self._summary = self._renderer.summary(status)
            for key, line in self._summary.items():
                if key not in previous_summary:
                    self.show_message(line)

    def show_message(self, text: str) -> None:
        """Print a message as a line."""
        self._writer.enqueue(lambda: print(one_line(text), file=self._out, flush=True))


class JsonLinesDisplay[StatusT]:
    """Prints every outcome as a JSON object on its own line."""

    live = False

    def __init__(self, writer: BackgroundWriter, out: TextIO, wall: Callable[[], float]) -> None:
        self._writer = writer
        self._out = out
        self._wall = wall

    def show_outcome(self, outcome: ActivityLine) -> None:
        """Print an outcome."""
        self._print_record(outcome)

    def show_status(self, _status: StatusT, /) -> None:
        """Print nothing: `ringrift loop --status --json` prints the status."""

    def show_message(self, text: str) -> None:
        """Print a message as an outcome with the event `said`."""
        self._print_record(ActivityLine(at=self._wall(), event="said", weight="step", text=text))

    def _print_record(self, record: StateRecord) -> None:
        line = record.model_dump_json()
        self._writer.enqueue(lambda: print(line, file=self._out, flush=True))


class LiveDisplay[StatusT]:
    """A live display that is redrawn in place, with messages above it."""

    live = True

    def __init__(self, writer: BackgroundWriter, console: Console, view: Callable[[StatusT], RenderableType]) -> None:
        self._writer = writer
        self._view: Callable[[StatusT], RenderableType] = view
        self._live = Live(Text("starting"), console=console, auto_refresh=False, transient=True)

    def __enter__(self) -> Self:
        self._writer.enqueue(lambda: self._live.start(refresh=True))
        return self

    def __exit__(self, *_: object) -> None:
        self._writer.enqueue(self._live.stop)

    def show_outcome(self, _outcome: ActivityLine) -> None:
        """Do nothing: the status that is shown next contains the outcome."""

    def show_status(self, status: StatusT, /) -> None:
        """Redraw the display."""
        self._writer.enqueue(lambda: self._live.update(self._view(status), refresh=True))

    def show_message(self, text: str) -> None:
        """Print a message above the display. It gets no line breaks, so that a command or URL in it can be copied."""
        self._writer.enqueue(lambda: self._live.console.print(Text(one_line(text)), soft_wrap=True))


def choose_display[StatusT: (NodeStatus, "LocalClusterSnapshot")](
    stack: ExitStack,
    renderer: StatusRenderFunctions[StatusT],
    json: type[JsonLinesDisplay[StatusT]] | None,
    *,
    plain: bool,
) -> LiveDisplay[StatusT] | PlainTextDisplay[StatusT] | JsonLinesDisplay[StatusT]:
    """Choose the display: the one for `json` if it is given, a live one in a terminal, else plain lines."""
    writer = stack.enter_context(BackgroundWriter())
    console = Console()
    if json is not None:
        return json(writer, sys.stdout, wall_clock)
    if plain or not console.is_terminal:
        return PlainTextDisplay(writer, sys.stdout, renderer)
    return stack.enter_context(LiveDisplay(writer, console, renderer.view))


def redirect_to_devnull(out: TextIO) -> None:
    """Redirect a stream to /dev/null, so that flushing it at the end of the process raises no error."""
    with suppress(OSError, ValueError):
        os.dup2(os.open(os.devnull, os.O_WRONLY), out.fileno())
