"""Search options after a player's name, and the identities that they give."""

import pytest

from ringrift_core.errors import RulesError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.factory import load_agent
from ringrift_core.players.match_agent import MatchAgent
from ringrift_core.players.names import parse_player
from ringrift_core.search.settings import PuctSettings


@pytest.mark.parametrize(
    ("text", "parts"),
    [
        (" Expert : 64 : Search = 1 ", ("expert", 64, ("search=1",))),
        ("expert\uff1asearch\uff1d1", ("expert", None, ("search=1",))),
        (
            "Runs/lr=0.1/Net.pth:0.5s:c_puct=.8:early_stop=0",
            ("Runs/lr=0.1/Net.pth", 0.5, ("c_puct=.8", "early_stop=0")),
        ),
        ("a:lr=1/net.pth:8", ("a:lr=1/net.pth", 8, ())),
    ],
)
def test_options_follow_the_effort(text, parts):
    assert parse_player(text) == parts


def test_an_existing_file_may_be_named_like_an_option(tmp_path):
    (path := tmp_path / "net:lr=0.1.pth").touch()
    assert parse_player(f"{path}:search=1") == (str(path), None, ("search=1",))
    assert parse_player(f"{path}:8") == (str(path), 8, ())


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("expert:search=3", "choose 1 or 2"),
        ("expert:cpuct=1", "no option 'cpuct'; choose from search, c_puct"),
        ("expert:search=1:c_puct=1", "version 1 has no option"),
        ("expert:c_puct=", "needs a number"),
        ("expert:c_puct=nan", "c_puct"),
        ("expert:c_puct=1:c_puct=2", "given twice"),
        ("expert:search=1:considered=1e9", "whole number up to"),
        ("expert:search=1:64", "go last"),
        ("heuristic:search=1", "takes no search options"),
        ("level:expert:search=2", "takes no search options"),
    ],
)
def test_invalid_options_are_refused_with_their_cause(text, message):
    with pytest.raises(RulesError, match=message):
        parse_player(text)


@pytest.mark.parametrize(
    ("effort", "identity"),
    [
        ("0", "0"),
        ("8:search=1", "8"),
        ("8:considered=4:search=1", "8:considered=4"),
        ("8", "8:search=2"),
        (f"8:search=2:c_puct={PuctSettings().c_puct}", "8:search=2"),
        ("8:early_stop=0.0:c_puct=2.50", "8:search=2:c_puct=2.5:early_stop=0"),
    ],
)
def test_equal_settings_give_one_identity_however_they_are_typed(effort, identity):
    agent = load_agent(f"heuristic:{effort}", ConfigKey.parse("hex8_2p")).identity
    assert MatchAgent.model_validate_json(agent.model_dump_json()).id.partition(":")[2] == identity
