"""The decisions that the web game accepts, and the ways in which it may end a turn."""

import pytest

from ringrift_core.game.notation import Position, format_ply
from ringrift_core.game.state_vector import state_to_json
from ringrift_core.serving.web_game import safe_moves
from ringrift_core.serving.web_game.request_schemas import WebCallerKind
from tests.support.builders.positions import play, position


def position_of(game):
    return Position(game.board, game.row)


def accepted_plies(game, caller):
    start = position_of(game)
    return [format_ply(start, (decision,)) for decision in safe_moves.list_accepted_moves(start, caller)]


def test_the_sandbox_places_single_rings_and_the_server_any_number():
    game = position("square8_2p", {"0,0": "1"}, hands=[9, 9])
    singles = [ply for ply in game.legal_plies() if ply.endswith(" 1")]
    assert sorted(accepted_plies(game, WebCallerKind.SANDBOX)) == [*singles, "SP"]
    assert sorted(accepted_plies(game, WebCallerKind.SERVER)) == game.legal_plies()


def test_a_line_of_exact_length_is_preferred_to_a_longer_one():
    markers = dict.fromkeys(["1,0", "2,0", "3,0", "0,1", "0,2", "0,3", "0,4"], 1)
    game = play(position("square8_2p", {"0,0": "1"}, markers, hands=[9, 9]), "SP", "M 0,0>1,1")
    assert accepted_plies(game, WebCallerKind.SERVER) == ["L 0,0 1,0 2,0 3,0"]


@pytest.mark.parametrize(("limit", "value"), [("LOOKAHEAD_POSITIONS_MAX", 1), ("DEPTH_MAX", 0)])
def test_a_lookahead_that_reaches_a_limit_assumes_that_the_move_is_safe(monkeypatch, limit, value):
    monkeypatch.setattr(safe_moves, limit, value)
    game = position("square8_2p", {}, dict.fromkeys(["0,0", "1,0", "3,0", "4,0"], 1), {"5,0": 2}, hands=[18, 18])
    lookahead = safe_moves.HangingMoveLookahead(position_of(game), WebCallerKind.SERVER)
    assert lookahead.avoids_hang(*game.ids_of("P 2,0 3")), "although this placement forces a long line"


@pytest.mark.parametrize("hands", [[9, 9], [0, 0]], ids=["game continues", "payment wins"])
def test_a_line_has_one_ending_for_each_stack_that_can_pay(monkeypatch, hands):
    stacks = {"0,0": "1", "7,5": "1", "5,7": "2"}
    game = position("square8_2p", stacks, dict.fromkeys(["1,0", "2,0", "3,0"], 1), hands=hands)
    play(game, "SP" if hands[0] else "NP", "M 0,0>0,1")
    claims = safe_moves.explore_claims(position_of(game))
    remaining = sorted(sorted(state_to_json(game.board, ending.state)["s"]) for ending in claims.endings)
    assert remaining == [["0,1", "5,7"], ["5,7", "7,5"]]
    monkeypatch.setattr(safe_moves, "CLAIM_POSITIONS_MAX", 1)
    assert safe_moves.explore_claims(position_of(game)) == ([], 1)
