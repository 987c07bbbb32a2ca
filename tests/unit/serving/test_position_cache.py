"""Remembered positions save work and change nothing."""

import pytest

from ringrift_core.errors import RulesError
from ringrift_core.game import Game
from ringrift_core.game.record_reader import extract_plies, read_records
from ringrift_core.serving.position_cache import PositionCache
from ringrift_core.serving.schemas import PositionRequest
from tests.tidy import ROOT

_, RECORD = next(read_records(ROOT / "tests/conformance/parity/hex8-3p.jsonl.gz"))


def test_the_requests_of_a_game_play_each_ply_once_and_find_the_right_position(monkeypatch: pytest.MonkeyPatch):
    replays, plies, played, play = PositionCache(), extract_plies(RECORD), [], Game.play
    counts = range(0, len(plies), 3)
    expected = [Game.from_json(RECORD, plies=count).row.tolist() for count in counts]
    monkeypatch.setattr(Game, "play", lambda game, text: (played.append(text), play(game, text)))
    assert [
        replays.replay_to_position(PositionRequest(game="hex8_3p", plies=plies[:it])).row.tolist() for it in counts
    ] == expected
    assert played == plies[: counts[-1]]
    with pytest.raises(RulesError, match=r"^ply 7: "):
        replays.replay_to_position(PositionRequest(game="hex8_3p", plies=[*plies[:6], "P 9,9 1"]))


def test_the_same_plies_of_other_games_are_kept_apart():
    replays, plies = PositionCache(), ["P 0,0 2", "M 0,0>2,0", "NL", "NT"]
    forms = [{"game": "hex8_2p"}, {"game": "hex8_2p", "swap": False}, {"game": "hex8_3p"}, {"game": "square8_2p"}]
    found = [replays.replay_to_position(PositionRequest(**form, plies=plies)) for form in forms]
    assert [(str(it.config_key), "SW" in it.legal()) for it in found] == [
        (form["game"], len(form) == 1 and form["game"].endswith("2p")) for form in forms
    ]
