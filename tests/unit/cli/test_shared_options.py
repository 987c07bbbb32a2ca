"""Options that mean the same for every command."""

import gc

import pytest

from p2p.cli.shared_options import parse_peers_option, pause_gc_for_imports, resolve_game
from ringrift_core.config.environment import ConfigError
from ringrift_core.errors import RulesError


def test_a_game_may_be_typed_in_other_ways():
    assert resolve_game("Hex8 2P", None, None) == "hex8_2p"
    assert resolve_game(None, "Square8", 3) == "square8_3p"
    assert resolve_game(None, None, None) == "hex8_2p"
    with pytest.raises(RulesError, match="unknown game 'hex8_7p'"):
        resolve_game(None, "hex8", 7)


def test_an_invalid_peer_is_blamed_on_its_option():
    with pytest.raises(ConfigError, match="--peers: "):
        parse_peers_option("gpu-1:port")


def test_garbage_collection_resumes_after_the_imports(monkeypatch):
    monkeypatch.setattr(gc, "freeze", lambda: None)
    with pause_gc_for_imports():
        assert not gc.isenabled()
    assert gc.isenabled()


def test_the_version_option_needs_no_command(cli, stub):
    stub("ringrift_core.config.version.full_version", "9.9")
    assert cli("--version").stdout == "9.9\n"


def test_a_game_cannot_be_combined_with_a_board(cli):
    assert "use either --game" in cli("net new x.pth --game hex8_2p --board-type hex8", 2).stderr
