"""Admitting a net from a file, through the command that the node starts for it."""

import json

import pytest

from ringrift_core.game.config_key import ConfigKey
from ringrift_core.registry import ModelRegistry
from ringrift_core.registry import __main__ as command
from tests.unit.registry.nets import NOW


@pytest.fixture
def admit(tmp_path, monkeypatch, nets):
    def run(game, *mode):
        monkeypatch.setattr("sys.argv", ["registry", str(tmp_path), str(nets[0].path), game, NOW.isoformat(), *mode])
        return command.main()

    monkeypatch.setattr("os.nice", lambda _increment: None)
    return run


def test_a_net_of_another_game_is_admitted_only_by_adapting_it(admit, nets, tmp_path, capsys):
    assert admit("hex8_3p") == 2
    assert capsys.readouterr().err.startswith("error: ")
    assert admit("hex8_3p", "adapt") == 0
    net = json.loads(capsys.readouterr().out)
    assert (net["version"], net["parent"]) == (0, nets[0].sha256)
    assert [version.sha256 for version in ModelRegistry(tmp_path).versions(ConfigKey("hex8", 3))] == [net["sha256"]]
    assert list((tmp_path / "incoming").iterdir()) == []


def test_missing_pytorch_is_explained_but_any_other_missing_module_is_a_bug(admit, monkeypatch, capsys):
    modules = iter(["torch.nn", "numpy"])

    def fail(*_arguments):
        raise ModuleNotFoundError(name=next(modules))

    monkeypatch.setattr(command, "admit_net", fail)
    assert admit("") == 2
    assert "PyTorch is not installed" in capsys.readouterr().err
    with pytest.raises(ModuleNotFoundError):
        admit("")
