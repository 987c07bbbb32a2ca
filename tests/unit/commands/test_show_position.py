"""`ringrift show`."""

import json
from pathlib import Path

import pytest

from ringrift_core.commands.show_position import parse_position_target, show_position
from ringrift_core.errors import RulesError, StorageError
from ringrift_core.records.recorded_game import game_file_path, write_game
from tests.support.builders.played_games import played_games
from tests.unit.play.test_game_archive import form

PARITY = Path(__file__).parents[2] / "conformance" / "parity" / "hex8-2p.jsonl.gz"


def test_a_recorded_game_is_shown_at_any_ply(tmp_path):
    start = show_position(f"{PARITY}:hex8-2p-pub-000:0", None)
    assert "turn 1, ply 0, ring_placement" in start
    assert "ply 5" in show_position(f"{PARITY}:hex8-2p-pub-000:5", None)
    assert "won by" in show_position(f"{PARITY}:hex8-2p-pub-000", None)
    picture = tmp_path / "new" / "a.svg"
    assert str(picture) in show_position(f"{PARITY}::20", str(picture))
    assert picture.read_text().startswith("<svg")
    assert show_position(f"{PARITY}::20", "-") == picture.read_text()


def test_a_game_with_search_data_is_shown(tmp_path):
    (game,) = played_games("hex8_2p", 1)
    path = game_file_path(tmp_path, "selfplay", "hex8_2p", "0" * 16)
    write_game(path, form(game))
    assert f"won by {game.ending.reason}" in show_position(str(path), None)
    assert "ply 7" in show_position(f"{path}::7", None)


def test_a_colon_may_be_part_of_the_file_name(tmp_path):
    path = tmp_path / "a:b.json"
    path.write_text(json.dumps({"id": "x:y", "bd": "hex8", "n": 2, "plies": []}))
    assert parse_position_target(str(path)) == (path, None, None)
    assert parse_position_target(f"{path}:x") == (path, "x", None)
    assert parse_position_target(f"{path}:x:0") == (path, "x", 0)


def test_a_game_is_found_by_an_id_that_is_a_number(tmp_path):
    path = tmp_path / "games.json"
    path.write_text(json.dumps([{"id": number, "bd": "hex8", "n": number, "plies": []} for number in (2, 3)], indent=1))
    assert "hex8_3p, turn 1" in show_position(f"{path}:3", None)


@pytest.mark.parametrize(
    ("suffix", "error", "message"),
    [
        (":nobody", StorageError, "has no game 'nobody'; it contains hex8-2p-pub-000, .* and 61 more"),
        ("::999999", RulesError, "plies, not 999999"),
        ("::x", RulesError, "'x' is not a ply number"),
        ("::-1", RulesError, "'-1' is not a ply number"),
        ("/nowhere", StorageError, "this file does not exist"),
    ],
)
def test_what_is_not_there_is_said(suffix, error, message):
    with pytest.raises(error, match=message):
        show_position(f"{PARITY}{suffix}", None)


def test_an_illegal_record_is_refused_with_the_ply(tmp_path):
    path = tmp_path / "bad.json"
    path.write_text(json.dumps({"bd": "hex8", "n": 2, "plies": ["P 0,0 1", "M 0,0>1,1"]}))
    with pytest.raises(RulesError, match="ply 2: 'M 0,0>1,1' is not legal: the two cells are not in a straight line"):
        show_position(str(path), None)
    path.write_text(json.dumps({"bd": "hex8", "n": 2, "plies": [7]}))
    with pytest.raises(RulesError, match="ply 1: must be a ply string or"):
        show_position(str(path), None)


def test_a_picture_that_cannot_be_written_is_an_error():
    with pytest.raises(StorageError, match="cannot write the picture"):
        show_position(str(PARITY), "/proc/nowhere/a.svg")
