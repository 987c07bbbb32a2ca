"""TerminalTable: rows for a terminal of any width. Cells are text, never markup, and wrap only between words.

Where the words of a row do not fit side by side, each row is shown as a block, with a line for each column.
"""

from collections.abc import Collection, Sequence

from rich import table
from rich.cells import cell_len
from rich.console import Console, ConsoleOptions, JustifyMethod, RenderResult
from rich.text import Text

from managers.state.printable_line import one_line

DASH = "-"
CELL_CHARS_MAX = 1000
GAP = 2  # between columns
WORD_MAX = 32  # columns; longer words, such as paths, may be broken


class TerminalTable:
    """A table with headings, which `Console.print` accepts."""

    def __init__(self, *headings: str, right: Collection[str] = ()) -> None:
        """The columns named in `right` hold numbers."""
        self._headings = headings
        self._right = right
        self.rows: list[tuple[str, ...]] = []

    def add_row(self, *cells: object) -> None:
        """Add a row; None is shown as a dash, and a list has a line for each item."""
        self.rows.append((*map(_format_cell, cells), *[""] * (len(self._headings) - len(cells))))

    def __rich_console__(self, _console: Console, options: ConsoleOptions) -> RenderResult:
        columns = list(zip(self._headings, *self.rows, strict=True))
        widths = _fit_column_widths(columns, options.max_width - GAP * (len(columns) - 1))
        yield self._render_as_blocks() if widths is None else self._render_as_columns(widths)

    def _render_as_columns(self, widths: Sequence[int]) -> table.Table:
        shown = table.Table(box=None, pad_edge=False, padding=(0, GAP, 0, 0))
        for heading, width in zip(self._headings, widths, strict=True):
            side: JustifyMethod = "right" if heading in self._right else "left"
            shown.add_column(heading, width=width, overflow="fold", justify=side)
        for row in self.rows:
            shown.add_row(*map(Text, row))
        return shown

    def _render_as_blocks(self) -> table.Table:
        shown = table.Table.grid(padding=(0, GAP, 0, 0))
        shown.add_column(style="bold", width=max(len(word) for it in self._headings for word in it.split()))
        shown.add_column(overflow="fold")
        for row in self.rows:
            shown.add_row()
            for heading, cell in zip(self._headings, row, strict=True):
                if cell not in {"", DASH}:
                    shown.add_row(heading, Text(cell))
        return shown


def _format_cell(cell: object) -> str:
    if isinstance(cell, list):
        return "\n".join(map(_format_cell, cell))
    return DASH if cell is None else one_line(str(cell), CELL_CHARS_MAX)


def _fit_column_widths(columns: Sequence[Sequence[str]], width_max: int) -> list[int] | None:
    """Each column gets the width of its longest word, and longer cells share the rest; None if words do not fit."""
    widths = [min(WORD_MAX, max(cell_len(word) for cell in it for word in cell.split())) for it in columns]
    if sum(widths) > width_max:
        return None
    wanted = [max(cell_len(line) for cell in it for line in cell.splitlines()) for it in columns]
    modest_first = sorted(range(len(columns)), key=lambda it: wanted[it] - widths[it])
    for served, column in enumerate(modest_first):
        widths[column] = min(wanted[column], widths[column] + (width_max - sum(widths)) // (len(columns) - served))
    return widths
