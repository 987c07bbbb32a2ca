"""Muon beside the one of PyTorch, which weights it takes, and that AdamW is what older versions had."""

from contextlib import nullcontext
from copy import deepcopy

import pytest
import torch

from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.net import Net
from ringrift_core.training.muon import Muon, orthogonal
from ringrift_core.training.optimiser import MUON_RATE, Optimiser, parameter_groups

FP32 = nullcontext()


@pytest.fixture(autouse=True)
def seeded():
    torch.manual_seed(1)


def with_gradients(*nets: Net) -> None:
    """The same random ones for all nets."""
    for same in zip(*(net.parameters() for net in nets), strict=True):
        gradient = torch.randn_like(same[0])
        for weight in same:
            weight.grad = gradient.clone()


@pytest.mark.parametrize("scale", [1e-8, 1.0, 1e6])
def test_weak_directions_become_as_long_as_strong_ones(scale):
    matrices = scale * torch.randn(3, 16, 40) * torch.logspace(0, -1.5, 16)[:, None]
    lengths = torch.linalg.svdvals(orthogonal(matrices))
    assert 0.6 < lengths.min() <= lengths.max() < 1.25


def test_what_has_no_gradient_does_not_move():
    """As the taps that a hex board does not use, and the first convolution of a new block."""
    weights = [torch.ones(16, 16, 3, 3) for _ in range(2)]
    weights[0].grad, weights[1].grad = torch.randn(16, 16, 3, 3), torch.zeros(16, 16, 3, 3)
    weights[0].grad[:, :, 0, 0] = 0
    Muon(weights).step(0.1, 0.0, FP32)
    assert (weights[0] == 1).all((0, 1)).flatten().tolist() == [True] + [False] * 8
    assert (weights[1] == 1).all()


def test_matrices_of_several_shapes_move_as_with_the_muon_of_pytorch():
    """That one rounds to bf16, and has a higher rate for matrices with more rows than columns."""
    ours = [torch.zeros(shape) for shape in ((16, 48), (32, 32), (20, 64))]
    theirs = deepcopy(ours)
    muon, peer = Muon(ours), torch.optim.Muon(theirs, lr=0.1, weight_decay=2.0)
    for _ in range(4):
        for one, other in zip(ours, theirs, strict=True):
            one.grad = torch.randn_like(one)
            other.grad = one.grad.clone()
        muon.step(0.1, 0.2, FP32)
        peer.step()
    assert all((one - other).norm() < 0.05 * other.norm() for one, other in zip(ours, theirs, strict=True))


def test_each_weight_is_moved_by_one_optimiser():
    net = Net(ConfigKey.parse("square8_2p"), "nano")
    before = deepcopy(net)
    with_gradients(net)
    Optimiser(net, 0.0, muon=True).step(0.01, FP32)
    moved = {name: (it - before.get_parameter(name)).detach() for name, it in net.named_parameters()}
    by_adamw = {name for name, it in moved.items() if it.abs().median() == pytest.approx(0.01, rel=1e-3)}
    assert {"win.weight", "score.weight", "ownership.weight", "policy.reach", "hidden.bias"} <= by_adamw
    assert not {"blocks.0.first.weight", "blocks.1.pool.weight", "stem.cells.weight", "hidden.weight"} & by_adamw
    for name in moved.keys() - by_adamw:
        assert torch.linalg.matrix_norm(moved[name].flatten(1), 2) == pytest.approx(MUON_RATE * 0.01, rel=0.25), name


@pytest.mark.parametrize("muon", [True, False])
def test_weights_decay_and_biases_do_not(muon):
    net = Net(ConfigKey.parse("hex8_2p"), "nano")
    for weight in net.parameters():
        weight.data.fill_(1)
        weight.grad = torch.zeros_like(weight)
    Optimiser(net, 1.0, muon=muon).step(0.5, FP32)  # too much: weights must not change their sign
    for weight in net.parameters():
        assert (weight == 1).all() if weight.ndim == 1 else ((weight >= 0) & (weight < 1)).all()


def test_without_muon_the_steps_and_the_state_are_those_of_adamw():
    net = Net(ConfigKey.parse("hex8_2p"), "nano")
    other = deepcopy(net)
    ours = Optimiser(net, 0.1, muon=False)
    plain = torch.optim.AdamW(parameter_groups(list(other.parameters()), 0.1), lr=0.01, betas=(0.9, 0.99))
    for _ in range(2):
        with_gradients(net, other)
        ours.step(0.01, FP32)
        plain.step()
    assert all(map(torch.equal, net.parameters(), other.parameters()))
    assert ours.state()["param_groups"] == plain.state_dict()["param_groups"]
    assert ours.state().keys() == plain.state_dict().keys()
