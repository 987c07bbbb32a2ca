"""A grown net plays as the small one did, and all that is new in it learns."""

import pytest
import torch
from torch import Tensor, nn

from ringrift_core.errors import RulesError
from ringrift_core.game.board_types import BOARD_TYPES, PLAYER_COUNTS
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.formats.checkpoint import load_checkpoint
from ringrift_core.nn.net import Net
from ringrift_core.nn.weight_transfer import grow_net
from ringrift_core.players.names import expert_net_path
from tests.unit.nn.positions import encoded, joined, random_positions, rare_positions

STEPS = 3  # after which everything new has had a gradient


def noisy_net(key: str, arch: str = "nano") -> Net:
    torch.manual_seed(1)  # some random nets give nearly equal values for all positions
    net = Net(ConfigKey.parse(key), arch, version=2)
    for weight in net.parameters():
        nn.init.normal_(weight, std=0.05)
    return net


def results(net: Net, key: str) -> list[Tensor]:
    found = net(encoded(random_positions(key, 3, 50)), auxiliary=True)
    return [found.logits, found.win, found.score, found.ownership]


@pytest.mark.parametrize("key", [f"{board}_{players}p" for board in BOARD_TYPES for players in PLAYER_COUNTS])
@torch.no_grad()
def test_a_grown_net_gives_the_same_results(key):
    net = noisy_net(key)
    larger = grow_net(net, "small")
    assert larger.arch.name == "small"
    for mine, its in zip(results(net, key), results(larger, key), strict=True):
        assert mine.std() > 0.01
        torch.testing.assert_close(its, mine, atol=1e-5, rtol=1e-5)
    with torch.autocast("cpu", torch.bfloat16):
        for mine, its in zip(results(net, key), results(larger, key), strict=True):
            torch.testing.assert_close(its, mine, atol=0.03, rtol=0.03)


@torch.no_grad()
def test_a_net_grows_by_blocks_alone():
    net = noisy_net("hex8_2p")
    for mine, its in zip(results(net, "hex8_2p"), results(grow_net(net, "9x32"), "hex8_2p"), strict=True):
        torch.testing.assert_close(its, mine, atol=1e-5, rtol=1e-5)


def gradients(net: Net, key: str) -> dict[str, Tensor]:
    """What each weight got in the first steps, as a sum of absolute values."""
    inputs = encoded(joined(rare_positions(key, 60, most=16), random_positions(key, 16, 40)))
    optimiser = torch.optim.AdamW(net.parameters(), 1e-3)
    sums = {name: torch.zeros_like(weight) for name, weight in net.named_parameters()}
    for _ in range(STEPS):
        optimiser.zero_grad()
        found = net(inputs, auxiliary=True)
        parts = (found.logits, found.win, found.score, found.ownership, found.finish)
        torch.stack([(part - 1).square().mean() for part in parts if part is not None]).sum().backward()
        for name, weight in net.named_parameters():
            sums[name] += weight.grad.abs()
        optimiser.step()
    return sums


def new_channels(sums: Tensor, name: str, old: int, channels: int) -> list[Tensor]:
    """The sums of the weights that write each new channel, and of those that read it."""
    found = (
        [sums[old:].flatten(1).sum(1) if sums.dim() > 1 else sums[old:]] if name.startswith(("stem", "blocks")) else []
    )
    if sums.dim() > 1 and not name.startswith(("stem", "win", "score", "finish")):
        read = sums[:, : 2 * channels].transpose(0, 1).flatten(1).sum(1)
        found.append(read.view(-1, channels)[:, old:])
    return found


@pytest.mark.parametrize("key", ["square8_2p", "hex8_2p"])
def test_every_new_channel_learns_from_the_first_steps_on(key):
    """The parent is a trained net, whose values are larger than random ones."""
    silent = []
    for seed in range(3):
        torch.manual_seed(seed)
        net = grow_net(load_checkpoint(expert_net_path(key)).net, "micro")
        for name, sums in gradients(net, key).items():
            if any(it.min() == 0 for it in new_channels(sums, name, 32, net.arch.channels)):
                silent.append((seed, name))
    assert silent == []


def test_a_net_does_not_shrink():
    with pytest.raises(
        RulesError, match="cannot grow a micro net into a nano net, which is smaller; choose micro, small"
    ):
        grow_net(noisy_net("hex8_2p", "micro"), "nano")
    with pytest.raises(RulesError, match="unknown net size 'giant'"):
        grow_net(noisy_net("hex8_2p"), "giant")
    net = noisy_net("hex8_2p")
    assert grow_net(net, "nano") is net


def test_a_net_without_a_version_takes_the_weights_of_earlier_releases():
    key = ConfigKey.parse("hex8_2p")
    assert not Net(key, "nano").load_state_dict(Net(key, "nano", version=1).state_dict()).missing_keys


@torch.no_grad()
def test_a_tiny_net_keeps_its_results_and_its_new_channels_ignore_constant_inputs():
    net = noisy_net("hex8_2p", "2x8")
    larger = grow_net(net, "3x24")
    inputs = encoded(random_positions("hex8_2p", 1, 6))
    before = net(inputs, auxiliary=True)
    after = larger(inputs, auxiliary=True)
    for head in ("logits", "win", "score", "ownership"):
        assert torch.allclose(getattr(after, head), getattr(before, head), atol=1e-5), head
    assert (larger.stem.globals(100 * torch.randn(larger.stem.globals.in_features))[8:] > 0).all()
    for block, old_channels in zip(larger.blocks, (8, 8, 0), strict=True):
        filters = block.first.weight[old_channels:] * larger.grid.taps
        assert filters.sum((2, 3)).abs().max() < 1e-5 < filters.abs().mean()
        assert not block.first.bias[old_channels:].any()
        assert block.pool is None or not block.pool(torch.ones(block.pool.in_features))[old_channels:].any()
