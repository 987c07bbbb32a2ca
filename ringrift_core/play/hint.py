"""Hints: how a search would play the rest of a turn, a sentence for each ply."""

from ringrift_core.game import Game
from ringrift_core.game.notation import Position
from ringrift_core.play.records import HintResponse
from ringrift_core.play.tape import preview_turn, searched_plies, win_chance_by_seat
from ringrift_core.play.thinker import PlayEngine, PositionSnapshot

HINT_SIMS = 64


def compute_hint(game: Game, engine: PlayEngine, who: str) -> HintResponse:
    """What the player `who` finds in a position with a choice."""
    position = PositionSnapshot.from_game(game)
    found = engine.choose_move(position, who, HINT_SIMS)
    assert found.findings is not None, "a search was asked for"
    values, plies = (
        win_chance_by_seat(position.state, found.findings),
        preview_turn(game, found.line or [found.decision]),
    )
    return HintResponse(
        values=values,
        searched=searched_plies(Position(position.board, position.state), found.findings),
        says=f"In your place, the computer {'. Then it '.join(ply.says for ply in plies)}. Against itself it would win "
        f"{values[game.player - 1]:.0%} of the games from here.",
        plies=tuple(ply.text for ply in plies),
    )
