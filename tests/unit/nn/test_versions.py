"""Nets of version 1 keep working, and convert without changing their outputs."""

from dataclasses import astuple

import pytest
import torch

from ringrift_core.commands.net import create_net_file, export_net_file
from ringrift_core.errors import RulesError, StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.formats.checkpoint import load_checkpoint
from ringrift_core.nn.net import Net
from ringrift_core.nn.net_evaluator import NetEvaluator
from ringrift_core.nn.weight_transfer import grow_net, upgrade_net_version
from ringrift_core.players.names import EXPERT, EXPERT_V1, expert_net_path
from tests.unit.nn.positions import encoded, random_net, random_positions

GAME = "hex8_2p"


@torch.no_grad()
def assert_same_outputs(net, other):
    positions = random_positions(GAME, 12, 50)
    outputs = [astuple(each(encoded(positions), auxiliary=True))[:4] for each in (net, other)]
    torch.testing.assert_close(*outputs, atol=1e-4, rtol=1e-4)
    torch.testing.assert_close(
        *(astuple(NetEvaluator(each).evaluate(positions)) for each in (net, other)), atol=1e-4, rtol=1e-4
    )


@pytest.mark.parametrize("size", ["nano", "4x72"])
def test_conversion_keeps_all_outputs(size):
    old = grow_net(load_checkpoint(expert_net_path(ConfigKey("hex8", 2), EXPERT_V1)).net, size)
    new = upgrade_net_version(old, 2)
    assert (old.arch.version, new.arch.version) == (1, 2)
    assert_same_outputs(old, new)


@pytest.mark.parametrize(("source_name", "version"), [(EXPERT, 1), (EXPERT_V1, 2)])
def test_a_net_takes_the_version_of_the_state_dict_that_it_loads(source_name, version):
    source = load_checkpoint(expert_net_path(ConfigKey("hex8", 2), source_name)).net
    net = Net(source.key, "nano", version)
    optimised = dict(net.named_parameters())
    net.load_state_dict(source.state_dict())
    assert net.arch == source.arch
    assert_same_outputs(source, net)
    assert all(optimised.get(name, weight) is weight for name, weight in net.named_parameters())


def test_a_state_dict_of_another_size_is_refused_and_leaves_the_version_unchanged():
    net = Net(ConfigKey("hex8", 2), "nano", version=1)
    with pytest.raises(RuntimeError, match="size mismatch"):
        net.load_state_dict(random_net(GAME, "1x8").state_dict())
    assert net.arch.version == 1


@pytest.mark.parametrize(("small", "large", "units"), [("1x8", "2x21", 128), ("2x65", "2x80", 160)])
def test_the_value_head_grows_with_the_net(small, large, units):
    net = random_net(GAME, small)
    larger = grow_net(net, large)
    assert larger.hidden.out_features == units
    assert_same_outputs(net, larger)


def test_value_units_far_below_zero_still_learn():
    net = random_net(GAME)
    net.hidden.bias.data[::2] -= 1000
    net(encoded(random_positions(GAME, 4, 30))).win[:, 0].sum().backward()
    assert net.win.weight.grad[0].all()
    assert net.hidden.bias.grad.all()


@pytest.mark.parametrize("version", [1, 2])
def test_files_keep_the_version_of_their_net(tmp_path, version):
    saved, resaved, exported = (tmp_path / name for name in ("a.pth", "b.pth", "c.safetensors"))
    create_net_file(saved, GAME, "2x20", 1, version=version)
    torch.save(torch.load(saved), resaved)  # drops the ZIP comment
    export_net_file(exported, saved, None)
    assert torch.load(saved)["format"] == f"ringrift.checkpoint/{version}"
    assert {load_checkpoint(path).net.arch.version for path in (saved, resaved, exported)} == {version}


def test_there_is_no_way_back_and_a_small_file_cannot_claim_the_largest_size(tmp_path):
    create_net_file(tmp_path / "a.pth", GAME, None, 1)
    with pytest.raises(RulesError, match="cannot be converted to an older one"):
        create_net_file(tmp_path / "b.pth", GAME, None, 1, tmp_path / "a.pth", version=1)
    torch.save(torch.load(tmp_path / "a.pth") | {"arch": "60x384"}, tmp_path / "b.pth")
    with pytest.raises(StorageError, match="too few for a net of size 60x384"):
        load_checkpoint(tmp_path / "b.pth")
