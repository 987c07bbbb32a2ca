"""The kernels of a training step on a CPU compute what torch computes."""

from copy import deepcopy
from dataclasses import astuple, fields, replace

import pytest
import torch

from ringrift_core.nn.kernels.float_matmul import LANES
from ringrift_core.nn.net import Net, NetInputs
from ringrift_core.training.cpu_gradients import CpuGradients
from ringrift_core.training.cpu_muon import CpuMuon
from ringrift_core.training.loading.tensors import TrainingTargets
from ringrift_core.training.losses import compute_losses
from ringrift_core.training.muon_optimiser import Muon
from tests.unit.nn.positions import encoded, games_as_positions, joined, line_games, random_net, random_positions

LOSS_WEIGHTS = {"ownership_weight": 0.4, "score_weight": 0.7}


def random_targets(net: Net, inputs: NetInputs) -> TrainingTargets:
    count = len(inputs.counts)
    players = net.key.players
    return TrainingTargets(
        policy=torch.cat([torch.randn(size).softmax(0) for size in inputs.counts.tolist()]),
        value=torch.randn(count, players).softmax(1),
        ownership=torch.randint(players + 1, (count, net.grid.cells)),
        score=torch.randn(count, players, 2),
        finish=torch.rand(count, players, 2).round(),
    )


def assert_same_as_torch(kernels: CpuGradients, net: Net, inputs: NetInputs) -> None:
    targets = random_targets(net, inputs)
    expected = compute_losses(net(inputs, auxiliary=True), inputs, targets, **LOSS_WEIGHTS)
    gradients = torch.autograd.grad(expected.total, list(net.parameters()))
    losses = kernels.compute(inputs, targets, **LOSS_WEIGHTS)
    for field, loss in zip(fields(losses), astuple(losses), strict=True):
        assert loss.item() == pytest.approx(getattr(expected, field.name).item(), rel=1e-4), field.name
    for (name, weight), gradient in zip(net.named_parameters(), gradients, strict=True):
        # A number near zero may fall on the other side of a ReLU, which changes a few products.
        assert (weight.grad - gradient).norm() <= 2e-3 * gradient.norm(), name


@pytest.mark.parametrize(("key", "size"), [("hex8_2p", "2x32"), ("square8_3p", "2x72"), ("hexagonal_4p", "1x8")])
def test_losses_and_gradients_are_those_of_torch(key, size):
    net = random_net(key, size)
    assert_same_as_torch(CpuGradients(net), net, encoded(random_positions(key, 5, 30)))


def test_threads_batches_and_weights_may_change_between_steps(monkeypatch):
    net = random_net("square8_2p", "2x8")
    kernels = CpuGradients(net)
    lines = games_as_positions(line_games())
    for threads, count in ((3, 2 * LANES), (1, LANES)):
        monkeypatch.setattr(torch, "get_num_threads", lambda threads=threads: threads)
        inputs = encoded(joined(random_positions("square8_2p", count, 20), lines))
        assert len(inputs.member_of)
        assert_same_as_torch(kernels, net, inputs)
        net.load_state_dict(random_net("square8_2p", "2x8", seed=2).state_dict())


def test_targets_of_another_size_are_refused():
    net = random_net("hex8_2p", "1x8")
    inputs = encoded(random_positions("hex8_2p", 2, 10))
    targets = replace(random_targets(net, inputs), value=torch.zeros(2, 4))
    with pytest.raises(ValueError, match="reshape"):
        CpuGradients(net).compute(inputs, targets, **LOSS_WEIGHTS)


def test_both_optimisers_make_the_same_steps_from_each_others_state(monkeypatch):
    monkeypatch.setattr(torch, "get_num_threads", lambda: 2)
    torch.manual_seed(1)
    expected = [torch.randn(shape) for shape in ((5,), (3, 7), (16, 8, 3, 3), (40, 12), (33, 34))]
    actual = deepcopy(expected)
    optimisers = [
        kind([{"params": weights[:2]}, {"params": weights[2:], "muon": True}], lr=0.1, weight_decay=1)
        for kind, weights in ((Muon, expected), (CpuMuon, actual))
    ]
    for scale in (0, 1, 3):
        for weight, twin in zip(expected, actual, strict=True):
            weight.grad = twin.grad = scale * torch.randn(weight.shape)
        for optimiser in optimisers:
            optimiser.step()
        torch.testing.assert_close(actual, expected)
        states = [deepcopy(optimiser.state_dict()) for optimiser in optimisers]
        torch.testing.assert_close(states[0]["state"], states[1]["state"])
        for optimiser, state in zip(optimisers, reversed(states), strict=True):
            optimiser.load_state_dict(state)
