"""Shows the progress of a command: one line on standard error that is updated, and removed at the end."""

from collections.abc import Iterator
from contextlib import contextmanager

from rich.console import Console
from rich.live import Live
from rich.text import Text

REWRITES_PER_S = 2.0


class ProgressLine:
    """The progress line, and warnings that stay on the screen."""

    def __init__(self, live: Live) -> None:
        self._live = live

    def show(self, line: str) -> None:
        """Replace the text of the line."""
        self._live.update(Text(line))

    def print_warning(self, text: str) -> None:
        """Print a warning that stays on the screen."""
        self._live.console.print(Text(text, style="yellow"))


@contextmanager
def progress_display() -> Iterator[ProgressLine]:
    """Show progress within the block."""
    with Live(console=Console(stderr=True), refresh_per_second=REWRITES_PER_S, transient=True) as live:
        yield ProgressLine(live)
