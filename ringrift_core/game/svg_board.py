"""Draws a position as SVG: the board, the last ply, the legal targets and a panel with the seats."""

from dataclasses import dataclass
from math import cos, pi, sin, sqrt

from ringrift_core.game.actions import ActionKind
from ringrift_core.game.board import Board
from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.state_vector import cell_codes, count_cap_rings, rings_at, seat_values
from ringrift_core.game.views import GameView


@dataclass(frozen=True, slots=True)
class SeatStyle:
    """How a seat is distinguished from the others, in pictures and in the terminal."""

    fill: str
    edge: str
    marker: str  # path of the sign for its markers, around 0,0 with a radius of 9
    hatch: int  # angle of the lines on its territory, degrees


# Colour-blind people can tell these fills apart: any two are at least 18 apart in OKLab (x 100), also in protan, deutan
# and tritan vision. Shapes and hatches convey the same without colour.
SEAT_COLOURS = {
    1: SeatStyle("#c9381a", "#6d1a08", "M0 -9L9 0L0 9L-9 0z", 45),
    2: SeatStyle("#4d69b3", "#223768", "M-7.5 0a7.5 7.5 0 1 0 15 0a7.5 7.5 0 1 0 -15 0z", 135),
    3: SeatStyle("#f1cb35", "#735a00", "M0 -9L9 6.5L-9 6.5z", 0),
    4: SeatStyle("#70b4aa", "#1f544c", "M-7 -7L7 -7L7 7L-7 7z", 90),
}
PAPER = "#faf7f2"
INK = "#2b2a28"
FAINT = "#8d867c"
CELL_FILL = "#efe8dc"
CELL_EDGE = "#cfc4b2"
ACCENT = "#6b4fa0"  # last ply and targets
UNIT_PX = {"square8": 60.0, "square19": 36.0, "hex8": 34.0, "hexagonal": 20.0}  # side of a square, radius of a hexagon
MARGIN_PX = 34.0
HEADER_PX = 58.0
PANEL_PX = 236.0
SEAT_ROW_PX = 96  # height of one seat's part of the panel
FONT = "font-family='Inter, Segoe UI, Helvetica, Arial, sans-serif'"


@dataclass(frozen=True, slots=True)
class BoardLayout:
    """Places the cells of a board in the picture; lengths are in px."""

    board: Board
    unit: float
    left: float
    top: float

    @property
    def cell_spacing(self) -> float:
        """Distance between neighbouring cells."""
        return self.unit * sqrt(3) if self.board.shape.hexagonal else self.unit

    def cell_centre(self, cell: int) -> tuple[float, float]:
        """Centre of a cell in px."""
        x, y = self.board.cells[cell]
        if self.board.shape.hexagonal:
            return self.left + self.cell_spacing * (x + y / 2), self.top + self.unit * 1.5 * y
        return self.left + self.unit * (x + 0.5), self.top + self.unit * (y + 0.5)


def layout_board(board: Board) -> tuple[BoardLayout, float, float]:
    """Return a board's layout, and the width and height of its area without margins."""
    unit = UNIT_PX[board.board_type]
    if not board.shape.hexagonal:
        side = unit * board.shape.size
        return BoardLayout(board, unit, MARGIN_PX, HEADER_PX + MARGIN_PX), side, side
    radius = board.shape.size
    width = unit * sqrt(3) * (2 * radius + 1)
    height = unit * (3 * radius + 2)
    return BoardLayout(board, unit, MARGIN_PX + width / 2, HEADER_PX + MARGIN_PX + height / 2), width, height


def render_svg(game: GameView, *, targets: bool) -> str:
    """Draw the whole picture as one SVG document."""
    board = game.board
    title = _format_status_title(game)
    layout, board_width, board_height = layout_board(board)
    width = board_width + 2 * MARGIN_PX + PANEL_PX
    panel_height = SEAT_ROW_PX * game.variant.players + 40
    height = HEADER_PX + max(board_height + 2 * MARGIN_PX, panel_height + MARGIN_PX)
    parts = [
        f"<svg xmlns='http://www.w3.org/2000/svg' width='{width:.0f}' height='{height:.0f}' "
        f"viewBox='0 0 {width:.0f} {height:.0f}' role='img' aria-label='{title}' {FONT}>",
        _svg_defs(),
        f"<rect width='100%' height='100%' fill='{PAPER}'/>",
        f"<text x='{MARGIN_PX}' y='36' font-size='20' font-weight='650' fill='{INK}'>{title}</text>",
        f"<text x='{MARGIN_PX}' y='57' font-size='13' fill='{FAINT}'>{_format_turn_subtitle(game)}</text>",
        *_draw_cells(game, layout),
        *_draw_coordinates(layout),
        *_draw_last_ply(game, layout),
        *(_draw_legal_targets(game, layout) if targets else []),
        *_draw_pieces(game, layout),
        *_draw_score_panel(game, board_width + 2 * MARGIN_PX),
        "</svg>",
    ]
    return "\n".join(parts) + "\n"


def _svg_defs() -> str:
    hatches = "".join(
        f"<pattern id='t{seat}' width='7' height='7' patternUnits='userSpaceOnUse' "
        f"patternTransform='rotate({style.hatch})'><rect width='7' height='7' fill='{CELL_FILL}'/>"
        f"<rect width='7' height='7' fill='{style.fill}' opacity='.26'/>"
        f"<rect width='2' height='7' fill='{style.fill}' opacity='.62'/></pattern>"
        for seat, style in SEAT_COLOURS.items()
    )
    arrow = (
        "<marker id='head' viewBox='0 0 10 10' refX='7' refY='5' markerWidth='4.2' markerHeight='4.2' "
        f"orient='auto'><path d='M0 0L10 5L0 10z' fill='{ACCENT}'/></marker>"
    )
    return f"<defs>{hatches}{arrow}</defs>"


def _format_status_title(game: GameView) -> str:
    outcome = game.outcome
    if outcome is None:
        return f"{game.config_key} · seat {game.player} to move"
    return f"{game.config_key} · seat {outcome.winner} wins ({outcome.reason.replace('_', ' ')})"


def _format_turn_subtitle(game: GameView) -> str:
    plies = [text for text, _ in game.record]
    last = f" · last ply {_escape_xml(_truncate_ply(plies[-1]))}" if plies else ""
    phase = "" if game.outcome else f" · {game.phase.replace('_', ' ')}"
    return f"turn {game.turn} · ply {len(plies)}{phase}{last}"


def _truncate_ply(ply: str) -> str:
    return ply if len(ply) <= 40 else ply[:37] + "..."


def _escape_xml(text: str) -> str:
    return text.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;")


def _cell_corners(layout: BoardLayout, cell: int, scale: float) -> str:
    x, y = layout.cell_centre(cell)
    if layout.board.shape.hexagonal:
        corners = [(layout.unit * scale, pi / 6 + i * pi / 3) for i in range(6)]
    else:
        corners = [(layout.unit * scale / sqrt(2), pi / 4 + i * pi / 2) for i in range(4)]
    return " ".join(f"{x + r * cos(a):.1f},{y + r * sin(a):.1f}" for r, a in corners)


def _draw_cells(game: GameView, layout: BoardLayout) -> list[str]:
    parts = [f"<g stroke='{CELL_EDGE}' stroke-width='1' stroke-linejoin='round'>"]
    for cell, code in enumerate(cell_codes(game.board, game.row)):
        fill = f"url(#t{code - at.COLLAPSED})" if code > at.COLLAPSED else CELL_FILL
        parts.append(f"<polygon points='{_cell_corners(layout, cell, 0.965)}' fill='{fill}'/>")
    return [*parts, "</g>"]


def _draw_coordinates(layout: BoardLayout) -> list[str]:
    """Draw the coordinates along two sides of a square board, or at both ends of each row of a hex board."""
    board = layout.board
    unit = layout.unit
    size = 11 if unit >= 30 else 9
    parts = [f"<g font-size='{size}' fill='{FAINT}' text-anchor='middle'>"]
    if board.shape.hexagonal:
        for y in sorted({y for _, y in board.cells}):
            row = [board.index[cell] for cell in board.cells if cell[1] == y]
            for cell, shift in ((row[0], -0.82), (row[-1], 0.82)):
                cx, cy = layout.cell_centre(cell)
                x = cx + shift * layout.cell_spacing
                parts.append(f"<text x='{x:.1f}' y='{cy + size / 3:.1f}'>{board.cell_text[cell]}</text>")
        return [*parts, "</g>"]
    for i in range(board.shape.size):
        middle = unit * (i + 0.5)
        parts.append(f"<text x='{layout.left + middle:.1f}' y='{layout.top - 9:.1f}'>{i}</text>")
        parts.append(f"<text x='{layout.left - 14:.1f}' y='{layout.top + middle + 4:.1f}'>{i}</text>")
    return [*parts, "</g>"]


def _draw_last_ply(game: GameView, layout: BoardLayout) -> list[str]:
    """Draw the last ply: an arrow for a move, capture or slide, else an outline around each cell it names."""
    visible_plies = [
        (text, ids) for text, ids in game.record if layout.board.actions.kind(ids[0]) is not ActionKind.SPECIAL
    ]
    if not visible_plies:
        return []
    text, ids = visible_plies[-1]
    if layout.board.actions.kind(ids[0]) is ActionKind.RAY:
        source, landing = layout.board.actions.ray_endpoints(ids[0])
        ax, ay = layout.cell_centre(source)
        bx, by = layout.cell_centre(landing)
        length = sqrt((bx - ax) ** 2 + (by - ay) ** 2)
        shortening = min(0.30 * layout.cell_spacing / length, 0.4)  # the arrow ends before the landing stack
        width = layout.cell_spacing * 0.075
        bx = bx - (bx - ax) * shortening
        by = by - (by - ay) * shortening
        return [
            _draw_cell_highlight(layout, landing),
            f"<line x1='{ax:.1f}' y1='{ay:.1f}' x2='{bx:.1f}' y2='{by:.1f}' stroke='{ACCENT}' "
            f"stroke-width='{width:.1f}' stroke-linecap='round' opacity='.55' marker-end='url(#head)'/>",
        ]
    return [_draw_cell_highlight(layout, layout.board.parse_cell(word)) for word in text.split() if "," in word]


def _draw_cell_highlight(layout: BoardLayout, cell: int) -> str:
    return f"<polygon points='{_cell_corners(layout, cell, 0.93)}' fill='none' stroke='{ACCENT}' stroke-width='2.5'/>"


def _draw_legal_targets(game: GameView, layout: BoardLayout) -> list[str]:
    """Draw a dot on every cell that a legal decision may end on."""
    cells = set()
    for action_id in game.legal_decisions:
        kind = layout.board.actions.kind(action_id)
        if kind is ActionKind.RAY:
            cells.add(layout.board.actions.ray_endpoints(action_id)[1])
        elif kind is not ActionKind.SPECIAL:
            cells.add(layout.board.decode(action_id).cell)
    parts = [f"<g fill='{ACCENT}' opacity='.45'>"]
    for cell in sorted(cells):
        x, y = layout.cell_centre(cell)
        parts.append(f"<circle cx='{x:.1f}' cy='{y:.1f}' r='{layout.cell_spacing * 0.075:.1f}'/>")
    return [*parts, "</g>"]


def _draw_pieces(game: GameView, layout: BoardLayout) -> list[str]:
    """Draw markers and stacks, from the top row down so that a tall stack covers what is behind it."""
    occupied = [
        (layout.cell_centre(cell)[1], cell, code)
        for cell, code in enumerate(cell_codes(game.board, game.row))
        if at.EMPTY < code <= at.STACK_LAST
    ]
    parts = []
    for _, cell, code in sorted(occupied):
        if code <= at.MARKER_LAST:
            parts.append(_draw_seat_symbol(code, *layout.cell_centre(cell), layout.cell_spacing * 0.165))
        else:
            parts.append(_draw_stack(layout, cell, rings_at(game.board, game.row, cell)))
    return parts


def _draw_seat_symbol(seat: int, x: float, y: float, radius: float) -> str:
    style = SEAT_COLOURS[seat]
    scale = radius / 9
    return (
        f"<path d='{style.marker}' transform='translate({x:.1f} {y:.1f}) scale({scale:.3f})' fill='{style.fill}' "
        f"stroke='{style.edge}' stroke-width='{1.2 / scale:.2f}' stroke-linejoin='round'/>"
    )


def _draw_stack(layout: BoardLayout, cell: int, rings: str) -> str:
    """Draw a stack from the front, labelled with height/cap when it has more than one ring."""
    x, y = layout.cell_centre(cell)
    spacing = layout.cell_spacing
    rx = spacing * 0.30
    ry = spacing * 0.155
    thickness = spacing * 0.11
    ring_offset = min(spacing * 0.105, spacing * 0.46 / max(len(rings) - 1, 1))
    base = y + ring_offset * (len(rings) - 1) / 2

    parts = ["<g>"]
    for i, owner in enumerate(rings):
        style = SEAT_COLOURS[int(owner)]
        cy = base - ring_offset * i
        for colour, stroke in ((style.edge, thickness + 1.8), (style.fill, thickness)):
            parts.append(
                f"<ellipse cx='{x:.1f}' cy='{cy:.1f}' rx='{rx:.1f}' ry='{ry:.1f}' fill='none' "
                f"stroke='{colour}' stroke-width='{stroke:.1f}'/>"
            )
    if len(rings) > 1:
        cap = count_cap_rings(rings)
        size = max(8.0, spacing * 0.185)
        parts.append(
            f"<text x='{x + spacing * 0.47:.1f}' y='{y + spacing * 0.44:.1f}' font-size='{size:.1f}' "
            f"font-weight='600' text-anchor='end' fill='{INK}' paint-order='stroke' stroke='{PAPER}' "
            f"stroke-width='2.4'>{len(rings)}/{cap}</text>"
        )
    return "".join([*parts, "</g>"])


def _draw_score_panel(game: GameView, left: float) -> list[str]:
    """Draw every seat's rings in hand, eliminated rings and territory, and a legend of the symbols."""
    state = game.row
    players = game.variant.players
    hands, eliminated, territory = (seat_values(state, block) for block in (at.HAND, at.ELIMINATED, at.TERRITORY))
    supply = game.board.shape.rings_per_player
    outcome = game.outcome
    parts = []
    for seat in range(1, players + 1):
        top = HEADER_PX + MARGIN_PX + SEAT_ROW_PX * (seat - 1)
        to_move = seat == game.player and game.outcome is None
        parts.append(
            f"<rect x='{left}' y='{top}' width='{PANEL_PX - MARGIN_PX}' height='86' rx='8' fill='#ffffff' "
            f"stroke='{ACCENT if to_move else CELL_EDGE}' stroke-width='{2 if to_move else 1}'/>"
            f"{_draw_seat_symbol(seat, left + 20, top + 20, 10)}"
        )
        rank = "" if outcome is None else f" · rank {outcome.ranks[seat - 1]}"
        parts.append(
            f"<text x='{left + 38}' y='{top + 25}' font-size='13' font-weight='600' fill='{INK}'>"
            f"seat {seat} · agent {game.agent_of_seat[seat - 1]}{rank}</text>"
        )
        rows = (
            ("in hand", hands[seat - 1], supply),
            ("eliminated", eliminated[seat - 1], game.board.rings_to_win(players)),
            ("territory", territory[seat - 1], game.board.territory_to_win(players)),
        )
        for i, (label, value, goal) in enumerate(rows):
            parts.append(_draw_progress_bar(left + 12, top + 44 + 15 * i, label, value, goal, SEAT_COLOURS[seat].fill))

    legend_y = HEADER_PX + MARGIN_PX + SEAT_ROW_PX * players + 14
    parts.append(
        f"<text x='{left}' y='{legend_y}' font-size='11' fill='{FAINT}'>"
        "3/2 stack height / cap · small sign: marker</text>"
        f"<text x='{left}' y='{legend_y + 16}' font-size='11' fill='{FAINT}'>"
        "hatched: territory · dot: legal target</text>"
    )
    return parts


def _draw_progress_bar(x: float, y: float, label: str, value: int, goal: int, colour: str) -> str:
    width = 62.0
    return (
        f"<text x='{x}' y='{y + 4}' font-size='11' fill='{FAINT}'>{label}</text>"
        f"<rect x='{x + 66}' y='{y - 3}' width='{width}' height='6' rx='3' fill='{CELL_FILL}'/>"
        f"<rect x='{x + 66}' y='{y - 3}' width='{width * min(value / goal, 1):.1f}' height='6' rx='3' fill='{colour}'/>"
        f"<text x='{x + 66 + width + 6}' y='{y + 4}' font-size='11' fill='{INK}'>{value}/{goal}</text>"
    )
