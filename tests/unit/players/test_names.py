"""Names of players as people type them."""

import pytest

from ringrift_core.commands.play import parse_agent_names
from ringrift_core.players.names import normalize_player_name


@pytest.mark.parametrize(
    ("typed", "name"),
    [
        ("Heuristic", "heuristic"),
        (" HUMAN\u00a0", "human"),
        ("Heuristic : 64", "heuristic:64"),
        ("Heuristic: 0.5S", "heuristic:0.5s"),
        ("\uff52andom\uff1a16", "random:16"),
        ("Nets/Best.pth:64", "Nets/Best.pth:64"),
        ("Heuristic:v2.pth", "Heuristic:v2.pth"),
        ("Robot", "Robot"),
    ],
)
def test_a_player_has_one_spelling_and_a_path_keeps_its_own(typed, name):
    assert normalize_player_name(typed) == name


def test_a_file_that_is_called_like_a_player_is_that_file(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "Random").touch()
    assert [normalize_player_name(name) for name in ("Random", "Random:8", "RANDOM")] == [
        "Random",
        "Random:8",
        "random",
    ]


def test_a_list_of_players_may_have_spaces_and_capitals():
    assert parse_agent_names(" Human, heuristic : 64 ,\u00a0Greedy") == ["human", "heuristic:64", "greedy"]
