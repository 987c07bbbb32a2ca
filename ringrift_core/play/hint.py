"""Hints: how a search would play the rest of a turn, a sentence for each ply."""

from ringrift_core.game import Game
from ringrift_core.game.notation import Position
from ringrift_core.play.records import HintResponse
from ringrift_core.play.tape import by_seat, searched, turn_along
from ringrift_core.play.thinker import PlayEngine, Snapshot

SIMS = 64


def hint_in(game: Game, engine: PlayEngine, who: str) -> HintResponse:
    """What the player `who` finds in a position with a choice."""
    position = Snapshot.of(game)
    found = engine.choose(position, who, SIMS)
    assert found.findings is not None, "a search was asked for"
    values, plies = by_seat(position.state, found.findings), turn_along(game, found.line or [found.decision])
    return HintResponse(
        values=values,
        searched=searched(Position(position.board, position.state), found.findings),
        says=f"In your place, the computer {'. Then it '.join(ply.says for ply in plies)}. Against itself it would win "
        f"{values[game.player - 1]:.0%} of the games from here.",
        plies=tuple(ply.text for ply in plies),
    )
