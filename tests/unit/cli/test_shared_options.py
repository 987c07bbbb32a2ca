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


@pytest.mark.parametrize(
    "line", ["backup {}", "status --data-dir {}", "up --data-dir {}", "loop --set node.data_dir={}"]
)
@pytest.mark.parametrize("path", ["me@nas:/backups", "me@nas:backups", "nas:/backups", "s3://bucket/run"])
def test_a_path_on_another_machine_is_refused(cli, tmp_path, line, path):
    assert "another machine" in cli(line.format(path), 2).stderr
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("path", ["me@nas:", "runs/10:30", "net.pth:64"])
def test_a_local_path_may_have_a_colon(cli, tmp_path, path):
    (tmp_path / "me@nas:").mkdir()
    assert "no node is running" in cli(f"jobs --data-dir {path}", 3).stderr


def test_the_folder_of_up_is_resolved_except_for_repairs(cli, stub, tmp_path):
    (tmp_path / "up" / "node-1" / "raft").mkdir(parents=True)
    backups = stub("p2p.cli.commands.backup._run_backup", {})
    cli("backup drive --data-dir up")
    assert backups[0].root == tmp_path / "up" / "node-1"
    assert "node-1" not in cli("voters recover --data-dir up", 2).stderr
