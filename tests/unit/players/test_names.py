"""Names of players as people type them."""

import pytest

from ringrift_core.commands.play import parse_agent_names
from ringrift_core.errors import InvalidArgumentError
from ringrift_core.players.names import normalize_player_name, parse_player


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


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "unknown player"),
        ("expert:0:search=1", "takes no search options"),
        ("expert-v2-noise1:search=1", "takes no search options"),
        ("expert:8:search=new", "unknown search version"),
        ("expert:8:search=1:considered=2.5", "needs a whole number"),
    ],
)
def test_a_name_or_option_that_cannot_take_effect_is_refused(text, message):
    with pytest.raises(InvalidArgumentError, match=message):
        parse_player(text)
