"""Checks a move of the web game against the rules.

Human moves are checked too, so the restrictions on computer moves in safe_moves.py do not apply.
"""

from collections.abc import Iterable

from ringrift_core.game.notation import iter_legal_plies
from ringrift_core.serving.web_game.move_encoding import CELL_FREE_TYPES, encode_move
from ringrift_core.serving.web_game.position_decoding import build_position
from ringrift_core.serving.web_game.request_schemas import GameState, Move, Point

TYPE_ALIASES = {"choose_line_option": "process_line", "forced_elimination": "eliminate_rings_from_stack"}


def find_violation(state: GameState, move: Move) -> str | None:
    """Return why a move is illegal, or None. Raises RulesError if our engine cannot represent the position."""
    if state.is_over:
        return "the game is over"
    if move.player != state.current_player:
        return f"seat {state.current_player} is to move, not seat {move.player}"
    position = build_position(state)
    move_key = _move_comparison_key(move)
    details = _stated_move_details(move)
    for ids in iter_legal_plies(position):
        legal_move = encode_move(position, ids)
        if _move_comparison_key(legal_move) == move_key and details.items() <= _stated_move_details(legal_move).items():
            return None
    return f"this {move.type} is not legal in {state.current_phase}"


def _move_comparison_key(move: Move) -> tuple[object, ...]:
    """Return the parts of a move that must equal those of a legal move."""
    name = TYPE_ALIASES.get(move.type, move.type)
    if name in {*CELL_FREE_TYPES.values(), "process_line", "choose_territory_option"}:
        return (name,)
    if name == "place_ring":
        return name, _cell_set([move.to]), 1 if move.placement_count is None else move.placement_count
    return name, _cell_set([move.to]), _cell_set([move.source]), _cell_set([move.capture_target])


def _stated_move_details(move: Move) -> dict[str, object]:
    """Return the optional details that a move states. The web game fills in the others."""
    line = _cell_set(move.formed_lines[0].positions if move.formed_lines else ())
    option = move.recovery_option or move.option
    fields = {
        "line": line,
        "collapsed": _cell_set(move.collapsed_markers or ()) or line,
        "region": _cell_set(move.disconnected_regions[0].spaces if move.disconnected_regions else ()),
        "mode": move.recovery_mode,
        "window": option == 2 and (_cell_set(move.collapse_positions or ()),),
        "extraction": option != 2 and move.extraction_stacks,
    }
    return {name: value for name, value in fields.items() if value}


def _cell_set(points: Iterable[Point | None]) -> frozenset[tuple[int, int]]:
    return frozenset((point.x, point.y) for point in points if point is not None)
