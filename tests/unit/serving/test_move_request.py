"""Which requests for a move are valid, and the player, budget and deadline that they get."""

import pytest
from pydantic import ValidationError

from ringrift_core.players.names import NET_SIMS
from ringrift_core.serving.move_request import ANALYSIS_SIMS, may_use_champion, resolve_move_spec
from ringrift_core.serving.schemas import MoveRequest, ServedPlayer, UnservableRequestError

GAME = "hex8_2p"
CHAMPION = ServedPlayer(name="champion", sha256="a" * 64)


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({}, "specify a game"),
        ({"record": {}, "game": GAME}, "contains the whole game"),
        ({"record": {}, "plies": ["NP"]}, "contains the whole game"),
        ({"record": {}, "position": {}}, "contains the whole game"),
        ({"record": {}, "swap": False}, "contains the whole game"),
        ({"game": GAME, "level": "beginner", "player": "expert"}, "not both"),
        ({"game": GAME, "level": "beginner", "sims": 4}, "omit sims"),
    ],
)
def test_a_request_with_missing_or_conflicting_fields_is_refused(fields, message):
    with pytest.raises(ValidationError, match=message):
        MoveRequest(**fields)


@pytest.mark.parametrize(
    ("fields", "evaluator", "is_rated"),
    [({}, "champion", False), ({"level": "champion"}, "champion", False), ({"player": "champion"}, "champion", False),
     ({"level": "beginner"}, "expert-v1", True), ({"player": "expert-v2"}, "expert-v2", True),
     ({"player": "heuristic"}, "heuristic", False)],
)  # fmt: skip
def test_the_champion_plays_unless_another_player_or_level_is_named(fields, evaluator, is_rated):
    request = MoveRequest(game=GAME, **fields)
    spec = resolve_move_spec(request, "move", CHAMPION, 0)
    assert (spec.evaluator, spec.player.elo is not None) == (evaluator, is_rated)
    assert may_use_champion(request) == (evaluator == "champion")


def test_a_request_that_names_a_missing_champion_is_refused():
    with pytest.raises(UnservableRequestError) as refusal:
        resolve_move_spec(MoveRequest(game=GAME, player="champion"), "move", None, 0)
    assert refusal.value.code == "no_champion"


@pytest.mark.parametrize(
    ("task", "fields", "sims", "until"),
    [("move", {}, NET_SIMS, 130), ("analysis", {}, ANALYSIS_SIMS, 130), ("move", {"ms": 500}, None, 100.5)],
)
def test_a_time_limit_replaces_the_default_budget(task, fields, sims, until):
    spec = resolve_move_spec(MoveRequest(game=GAME, **fields), task, None, 100)
    assert (spec.sims, spec.until) == (sims, until)
