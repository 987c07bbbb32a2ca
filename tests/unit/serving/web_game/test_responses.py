"""The JSON that the web game receives for a worker's result."""

import pytest

from ringrift_core.errors import InvalidArgumentError
from ringrift_core.serving.schemas import ServedPlayer
from ringrift_core.serving.web_game import request_schemas as web
from ringrift_core.serving.web_game import responses
from ringrift_core.serving.web_game.difficulty_ladder import DifficultyTier, TierNet
from ringrift_core.serving.web_game.worker_protocol import WebTaskResult

PLAYERS = (web.PlayerState(1, 9, 2, 7), web.PlayerState(2, 9, 6, 1))
STATE = web.GameState("hex8", web.BoardState({}, {}, {}), PLAYERS, 2, "ring_placement")
RESULT = WebTaskResult((0.25, 0.75), web.Move("skip_placement", 2))
NET = TierNet("expert-v1")


@pytest.mark.parametrize(
    ("difficulty", "result", "ai_type", "evaluation", "model"),
    [
        (1, RESULT, "random", 25, None),
        (3, RESULT, "policy_only", 25, "expert-v1"),
        (9, WebTaskResult(), "gumbel_mcts", 0, None),
    ],
)
def test_a_move_names_the_net_only_if_the_net_chose_it(difficulty, result, ai_type, evaluation, model):
    response = responses.build_move_response(web.WebMoveRequest(STATE, 2, difficulty), result, NET, 0.25)
    assert (response["ai_type"], response["evaluation"], response["thinking_time_ms"]) == (ai_type, evaluation, 250)
    assert (response["nn_model_id"], response["use_neural_net"]) == (model, model is not None)


def test_every_seat_is_evaluated_against_the_average():
    assert responses.build_evaluation_response(STATE, RESULT, NET, "")["per_player"] == {
        "1": {"totalEval": -25, "territoryEval": 3, "ringEval": -2, "winProbability": 0.25},
        "2": {"totalEval": 25, "territoryEval": -3, "ringEval": 2, "winProbability": 0.75},
    }


@pytest.mark.parametrize("seat", [2, 3])
def test_a_seat_that_the_game_does_not_have_gets_no_score(seat):
    state = web.GameState("hex8", STATE.board, (PLAYERS[0], web.PlayerState(3, 9, 6, 1)), 1, "ring_placement")
    with pytest.raises(InvalidArgumentError, match=f"no seat {seat}"):
        responses.build_score_response(web.SeatScoreRequest(state, seat), RESULT, NET)


def test_a_choice_takes_the_best_option_and_refuses_options_of_another_choice():
    request = web.ChoiceRequest([{"size": 2}, {"size": 9}])
    assert responses.build_choice_response("region_order", request)["selectedOption"] == {"size": 9}
    with pytest.raises(InvalidArgumentError, match="fields of a line_order choice"):
        responses.build_choice_response("line_order", request)


@pytest.mark.parametrize(("filters", "count"), [((), 120), (("HEX8",), 30), ((None, 3), 40), ((None, None, 9), 12)])
def test_the_ladder_is_filtered_by_board_players_and_difficulty(filters, count):
    health = responses.build_ladder_health(web.LadderHealthQuery(*filters), lambda _game: None, "")
    assert health["summary"]["tiers"] == count


@pytest.mark.parametrize(("is_weaker", "model"), [(False, "champion-aaaaaaaaaaaa"), (True, "expert-v")])
def test_the_top_tier_uses_the_champion_unless_it_is_weaker_than_the_bundled_net(is_weaker, model):
    champion = ServedPlayer(name="champion", sha256="a" * 64, weaker_than_bundled=is_weaker, approved_by="gate")
    tiers = responses.build_ladder_health(web.LadderHealthQuery("hex8", 2), lambda _game: champion, "")["tiers"]
    assert tiers[0]["model_id"] is None
    assert tiers[-1]["model_id"].startswith(model)


def test_a_search_gets_its_share_of_the_think_time_in_seconds():
    assert DifficultyTier(temperature=0, sims=1, think_time_ms=8000, search_share=0.25).search_s == 2


@pytest.mark.parametrize(("players", "model"), [(2, "expert-v3"), (4, "expert-v4")])
def test_the_bundled_net_keeps_its_name_until_a_release_replaces_it(players, model):
    health = responses.build_ladder_health(web.LadderHealthQuery("hex8", players), lambda _game: None, "")
    assert health["tiers"][-1]["model_id"] == model
