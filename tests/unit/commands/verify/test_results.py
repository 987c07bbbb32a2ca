"""`ringrift results` on a gauntlet of two games."""

import json

import pytest

from ringrift_core.commands.verify.results import check_results
from ringrift_core.errors import StorageError
from ringrift_core.evaluation.gate.gauntlet_result import write_gauntlet
from ringrift_core.evaluation.matches.match_file import write_match
from tests.unit.evaluation.gate.stored_gauntlets import short_gauntlet, short_match


def test_a_match_that_replays_differently_is_reported_with_its_file(tmp_path):
    first, second = short_match().games
    games = (first, second.model_copy(update={"plies": 1}))
    path = write_match(tmp_path, short_match().model_copy(update={"games": games}))
    lines = []
    assert check_results([tmp_path], lines.append, as_json=False) == 1
    assert lines[0].startswith(f"WRONG {path}: game 1 does not match")
    assert lines[1:] == ["files=1 wrong=1"]


def test_only_a_node_may_lack_the_matches_of_a_gauntlet(tmp_path):
    write_gauntlet(tmp_path / "results" / "hex8_2p", short_gauntlet())
    lines = []
    assert check_results([tmp_path], lines.append, as_json=True) == 1
    assert json.loads(lines.pop())["wrong"] == 1
    (tmp_path / "node.sqlite").touch()
    assert check_results([tmp_path], lines.append, as_json=False) == 0
    assert lines[0].endswith("not replayed: 1 of 1")


def test_statistics_are_checked_even_without_the_match(tmp_path):
    (matchup,) = short_gauntlet().rows
    write_gauntlet(tmp_path / "results" / "hex8_2p", short_gauntlet(rows=[matchup.model_copy(update={"llr": 9.0})]))
    (tmp_path / "node.sqlite").touch()
    lines = []
    assert check_results([tmp_path], lines.append, as_json=False) == 1
    assert "inconsistent statistics" in lines[0]


def test_a_file_without_a_digest_as_its_name_is_checked_only_on_request(tmp_path):
    path = tmp_path / "gate.json"
    path.write_text("{}")
    with pytest.raises(StorageError, match="no matches or gauntlets"):
        check_results([tmp_path], print, as_json=False)
    assert check_results([path], print, as_json=False) == 1
