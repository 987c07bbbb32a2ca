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
GAP = 2  # spaces between two columns
WORD_MAX = 32  # words that are wider than this, such as paths, may be broken


class TerminalTable:
    """A table with headings, which `Console.print` accepts."""

    def __init__(self, *headings: str, right: Collection[str] = ()) -> None:
        """Create an empty table. The columns named in `right` are aligned to the right."""
        self._headings = headings
        self._right = right
        self.rows: list[tuple[str, ...]] = []

    def add_row(self, *cells: object) -> None:
        """Add a row. None is shown as a dash, and a list has a line for each item."""
        padding = [""] * (len(self._headings) - len(cells))
        self.rows.append((*map(_format_cell, cells), *padding))

    def __rich_console__(self, _console: Console, options: ConsoleOptions) -> RenderResult:
        columns = list(zip(self._headings, *self.rows, strict=True))
        widths = _fit_column_widths(columns, options.max_width - GAP * (len(columns) - 1))
        yield self._render_as_blocks() if widths is None else self._render_as_columns(widths)

    def _render_as_columns(self, widths: Sequence[int]) -> table.Table:
        grid = table.Table(box=None, pad_edge=False, padding=(0, GAP, 0, 0))
        for heading, width in zip(self._headings, widths, strict=True):
            side: JustifyMethod = "right" if heading in self._right else "left"
            grid.add_column(heading, width=width, overflow="fold", justify=side)
        for row in self.rows:
            grid.add_row(*map(Text, row))
        return grid

    def _render_as_blocks(self) -> table.Table:
        grid = table.Table.grid(padding=(0, GAP, 0, 0))
        grid.add_column(style="bold", width=max(len(word) for heading in self._headings for word in heading.split()))
        grid.add_column(overflow="fold")
        for row in self.rows:
            grid.add_row()
            for heading, cell in zip(self._headings, row, strict=True):
                if cell not in {"", DASH}:
                    grid.add_row(heading, Text(cell))
        return grid


def _format_cell(cell: object) -> str:
    if isinstance(cell, list):
        return "\n".join(map(_format_cell, cell))
    return DASH if cell is None else one_line(str(cell), CELL_CHARS_MAX)


def _fit_column_widths(columns: Sequence[Sequence[str]], width_max: int) -> list[int] | None:
    """Choose the width of each column. Returns None if the longest words do not fit side by side."""
    widths = [min(WORD_MAX, max(cell_len(word) for cell in column for word in cell.split())) for column in columns]
    if sum(widths) > width_max:
        return None

    # Share the spare width equally. Columns that need little go first, so that the others get what they leave.
    full_widths = [max(cell_len(line) for cell in column for line in cell.splitlines()) for column in columns]
    order = sorted(range(len(columns)), key=lambda index: full_widths[index] - widths[index])
    for position, index in enumerate(order):
        fair_share = (width_max - sum(widths)) // (len(columns) - position)
        widths[index] = min(full_widths[index], widths[index] + fair_share)
    return widths
