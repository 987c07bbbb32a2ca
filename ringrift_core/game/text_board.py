"""Draws a position as plain text for the terminal."""

from collections.abc import Iterable

from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.state_vector import count_cap_rings, rings_at, seat_values
from ringrift_core.game.views import GameView

CELL_WIDTH = 6
CELL_WIDTH_MIN = 4
LABEL_WIDTH = 6  # columns for the label at the left of a row
NARROW_LABEL_WIDTH = 3  # the same on a narrow hex board
SHOWN_RINGS = 4  # a taller stack is shown as controller:height/cap

LEGEND = (
    ". empty   *1 marker of seat 1   #1 territory of seat 1   112 stack, bottom to top   1:7/2 controller:height/cap"
)


def format_cell(game: GameView, cell: int) -> str:
    """Text for the content of a cell, at most CELL_WIDTH - 1 characters unless a stack is very tall."""
    code = int(game.row[at.CODE + cell])
    if code == at.EMPTY:
        return "."
    if code <= at.MARKER_LAST:
        return f"*{code}"
    if code > at.STACK_LAST:
        return f"#{code - at.COLLAPSED}"
    rings = rings_at(game.board, game.row, cell)
    if len(rings) <= SHOWN_RINGS:
        return rings
    return f"{rings[-1]}:{len(rings)}/{count_cap_rings(rings)}"


def render_text_board(game: GameView, *, named: bool = False, cell_width: int = CELL_WIDTH) -> str:
    """Draw the board with its coordinates (x to the right, y downwards, hex rows shifted), and the scores below.

    With `named`, each cell of a hex board has its name below it, or only its x if cells are narrower than usual.
    """
    board = game.board
    is_narrow = cell_width < CELL_WIDTH
    columns = sorted({x for x, _ in board.cells})

    def join_cells(texts: Iterable[object]) -> str:
        return "".join(str(text).center(cell_width) for text in texts)

    lines = []
    if not board.shape.hexagonal:
        lines.append(" " * LABEL_WIDTH + join_cells(x if is_narrow else f"x={x}" for x in columns))
    for y in sorted({y for _, y in board.cells}):
        row = [x for x in columns if (x, y) in board.index]
        tokens = join_cells(format_cell(game, board.index[x, y]) for x in row)
        indent = " " * (cell_width * abs(y) // 2)
        if not board.shape.hexagonal:
            lines.append(f"y={y}".ljust(LABEL_WIDTH) + tokens)
        elif not named:
            lines.append(f"y={y}".ljust(LABEL_WIDTH) + f"{indent}{tokens}  x={row[0]}..{row[-1]}")
        elif is_narrow:
            lines += [f"y={y}".ljust(NARROW_LABEL_WIDTH + len(indent)) + tokens, f"   {indent}{join_cells(row)}"]
        else:
            lines += [indent + tokens, indent + join_cells(f"{x},{y}" for x in row)]
    return "\n".join([*lines, "", *format_seat_scores(game)])


def fit_cell_width(game: GameView, columns: int) -> int:
    """Return the largest cell width with which a named board fits into `columns`, but at least CELL_WIDTH_MIN."""
    board = game.board
    cells = len({x for x, _ in board.cells})
    if board.shape.hexagonal and cells * CELL_WIDTH <= columns:  # no labels at the left
        return CELL_WIDTH
    label_width = NARROW_LABEL_WIDTH if board.shape.hexagonal else LABEL_WIDTH
    return max(CELL_WIDTH_MIN, min(CELL_WIDTH, (columns - label_width) // cells))


def format_seat_scores(game: GameView) -> list[str]:
    """One line per seat: rings in hand, and eliminated rings and territory next to the numbers needed to win."""
    state = game.row
    players = game.variant.players
    hands, eliminated, territory = (seat_values(state, block) for block in (at.HAND, at.ELIMINATED, at.TERRITORY))
    lines = []
    for seat in range(1, players + 1):
        pointer = ">" if seat == game.player and game.outcome is None else " "
        lines.append(
            f"{pointer} seat {seat} (agent {game.agent_of_seat[seat - 1]}): {hands[seat - 1]} in hand, "
            f"{eliminated[seat - 1]}/{game.board.rings_to_win(players)} eliminated, "
            f"{territory[seat - 1]}/{game.board.territory_to_win(players)} territory"
        )
    return lines
