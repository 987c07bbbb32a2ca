"""Encodes our plies as the web game's moves.

Cells are listed in the web game's order, because its sandbox compares lists element by element.
"""

from collections.abc import Iterable

from msgspec.structs import replace

from ringrift_core.game.actions import ActionKind
from ringrift_core.game.board import Board
from ringrift_core.game.geometry import HEX_DIRS
from ringrift_core.game.notation import Ids, Position, format_ply
from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules import single_game
from ringrift_core.game.state_vector import count_cap_rings, rings_at
from ringrift_core.serving.web_game.request_schemas import Elimination, MarkerLine, Move, Point, Region, WebCallerKind

NO_CELL = Point(0, 0)  # the target of a move without a cell; it has no z even on hex boards
SQUARE_FLOOD_ORDER = ((0, 1), (1, 0), (0, -1), (-1, 0))
CELL_FREE_TYPES = {
    "SP": "skip_placement",
    "NP": "no_placement_action",
    "SW": "swap_sides",
    "SC": "skip_capture",
    "NM": "no_movement_action",
    "SR": "skip_recovery",
    "NL": "no_line_action",
    "ST": "skip_territory_processing",
    "NT": "no_territory_action",
}
ELIMINATION_CONTEXTS = {"EL": "line", "ET": "territory", "ER": "recovery", "F": None}


def encode_move(position: Position, ids: Ids, caller: WebCallerKind = WebCallerKind.SERVER) -> Move:
    """Encode a legal ply. A recovery slide may have only its first decision; the web game then picks the payment."""
    board = position.board
    seat = position.fields[at.PLAYER]
    action = position.board.decode(ids[0])
    match action.kind:
        case ActionKind.PLACE:
            move = Move("place_ring", seat, encode_cell(board, action.cell))
            if caller is WebCallerKind.SANDBOX:
                return move
            on_stack = position.fields[at.CODE + action.cell] != at.EMPTY
            return replace(move, placement_count=action.number, placed_on_stack=on_stack)
        case ActionKind.RAY:
            is_slide = position.leaves_ply_unfinished(ids[0])
            return _encode_slide(position, ids) if is_slide else _encode_stack_move(position, ids[0])
        case ActionKind.LINE_ALL | ActionKind.LINE_SEG:
            return _encode_line(position, ids[0])
        case ActionKind.ELIM:
            return _encode_elimination(position, ids[0])
        case ActionKind.REGION:
            return _encode_region(position, ids[0])
        case ActionKind.SPECIAL:
            return Move(CELL_FREE_TYPES[format_ply(position, ids)], seat, NO_CELL)


def encode_cell(board: Board, cell: int) -> Point:
    """Convert a cell to the web game's coordinates."""
    return _build_point(board, *board.cells[cell])


def encode_cell_key(board: Board, cell: int) -> str:
    """Return the key of a cell in the web game's maps."""
    x, y = board.cells[cell]
    return f"{x},{y},{-x - y}" if board.shape.hexagonal else f"{x},{y}"


def _build_point(board: Board, x: int, y: int) -> Point:
    return Point(x, y, -x - y if board.shape.hexagonal else None)


def _encode_cells(board: Board, cells: Iterable[int]) -> tuple[Point, ...]:
    return tuple(encode_cell(board, cell) for cell in cells)


def _encode_stack_move(position: Position, decision: int) -> Move:
    board = position.board
    seat = position.fields[at.PLAYER]
    target = position.capture_target(decision)
    source, landing = _encode_cells(board, board.actions.ray_endpoints(decision))
    if target is None:
        return Move("move_stack", seat, landing, source)
    name = "continue_capture_segment" if position.fields[at.PHASE] == at.CHAIN else "overtaking_capture"
    return Move(name, seat, landing, source, encode_cell(board, target))


def _encode_slide(position: Position, ids: Ids) -> Move:
    board = position.board
    last = position.board.decode(ids[-1])
    source, landing = board.actions.ray_endpoints(ids[0])
    move = Move(
        "recovery_slide",
        position.fields[at.PLAYER],
        encode_cell(board, landing),
        encode_cell(board, source),
        extraction_stacks=(encode_cell_key(board, last.cell),) if last.kind is ActionKind.ELIM else (),
    )
    if position.fields[at.CODE + landing] != at.EMPTY:
        return replace(move, recovery_mode="stack_strike")
    if not single_game.slide_forms_line(position.g, position.s, source, landing):
        return replace(move, recovery_mode="fallback")
    if last.kind is ActionKind.LINE_SEG:
        window = _encode_cells(board, position.line_cells(last.cell, last.number, whole=False))
        return replace(move, recovery_mode="line", recovery_option=2, option=2, collapse_positions=window)
    return replace(move, recovery_mode="line", recovery_option=1, option=1)


def _encode_line(position: Position, decision: int) -> Move:
    board = position.board
    seat = position.fields[at.PLAYER]
    action = position.board.decode(decision)

    # Walk back to the start of the run, since the move names the whole line.
    x, y = board.cells[action.cell]
    dx, dy = board.axes[action.number]
    while position.fields[at.CODE + board.index.get((x - dx, y - dy), board.cell_count)] == seat:
        x -= dx
        y -= dy

    # The web game lists one of the hex axes in the opposite direction.
    sign = -1 if board.shape.hexagonal and dx == 0 else 1
    points = _encode_cells(board, position.line_cells(board.index[x, y], action.number, whole=True)[::sign])
    lines = (MarkerLine(points, seat, len(points), _build_point(board, sign * dx, sign * dy)),)
    if action.kind is ActionKind.LINE_ALL:
        return Move("process_line", seat, points[0], formed_lines=lines)
    window = _encode_cells(board, position.line_cells(action.cell, action.number, whole=False)[::sign])
    return Move("choose_line_option", seat, points[0], formed_lines=lines, collapsed_markers=window)


def _encode_elimination(position: Position, decision: int) -> Move:
    cell = position.board.decode(decision).cell
    point = encode_cell(position.board, cell)
    rings = rings_at(position.board, position.state, cell)
    context = ELIMINATION_CONTEXTS[format_ply(position, (decision,)).split()[0]]
    return Move(
        "eliminate_rings_from_stack" if context else "forced_elimination",
        position.fields[at.PLAYER],
        point,
        elimination_context=context,
        elimination_from_stack=Elimination(point, cap_height=count_cap_rings(rings), total_height=len(rings)),
    )


def _encode_region(position: Position, decision: int) -> Move:
    board = position.board
    seat = position.fields[at.PLAYER]
    first, *rest = position.region_cells(decision)
    cells = [first]
    unvisited = set(rest)
    for cell in cells:  # breadth first: the list is also the queue
        x, y = board.cells[cell]
        for dx, dy in HEX_DIRS if board.shape.hexagonal else SQUARE_FLOOD_ORDER:
            neighbour = board.index.get((x + dx, y + dy), at.NONE)
            if neighbour in unvisited:
                unvisited.remove(neighbour)
                cells.append(neighbour)

    # The action gives the border's colour relative to the mover.
    border = board.decode(decision).number
    if border == at.REGION_COLOURS - 1:  # no border markers: use the only seat with stacks inside
        owner = max(position.fields[at.CODE + cell] for cell in cells) - at.STACK
    else:
        owner = (seat - 1 + border) % position.fields[at.SEATS] + 1
    region = Region(_encode_cells(board, cells), owner, is_disconnected=True)
    return Move("choose_territory_option", seat, region.spaces[0], disconnected_regions=(region,))
