"""Our own kernels find the gradients that torch finds."""

import pytest
import torch

from ringrift_core.nn.backends.cpu_training import CpuTrainingNet
from ringrift_core.nn.kernels.float_matmul import LANES
from ringrift_core.nn.net import Net, NetInputs
from tests.unit.nn.positions import encoded, joined, random_net, random_positions


def gradients(net: Net, module: torch.nn.Module, inputs: NetInputs) -> dict[str, torch.Tensor]:
    """Of a loss that depends on all outputs."""
    net.zero_grad()
    outputs = module(inputs, auxiliary=True)
    torch.manual_seed(5)
    parts = [(it.float() * torch.randn(it.shape)).sum() for it in (outputs.logits, outputs.win, outputs.ownership)]
    (sum(parts) + outputs.score.sum() + outputs.finish.sum()).backward()
    return {name: it.grad.clone() for name, it in net.named_parameters()}


@pytest.fixture
def two_threads():
    before = torch.get_num_threads()
    torch.set_num_threads(2)
    yield
    torch.set_num_threads(before)


@pytest.mark.parametrize(
    ("key", "arch"),
    [
        ("hex8_2p", "nano"),
        ("square8_3p", "nano"),
        ("hexagonal_2p", "nano"),
        ("hex8_2p", "micro"),
        ("hex8_2p", "2x20"),
        ("hex8_2p", "1x8"),
    ],
)
@pytest.mark.usefixtures("two_threads")
def test_the_gradients_are_those_of_torch(key, arch):
    net = random_net(key, arch)
    inputs = encoded(joined(random_positions(key, LANES, 30), random_positions(key, 3, 44)))
    found, expected = gradients(net, CpuTrainingNet(net), inputs), gradients(net, net, inputs)
    for name, gradient in expected.items():
        # not closer: a number near zero may fall on the other side of a ReLU, which changes a few products
        assert (found[name] - gradient).norm() < 1e-2 * gradient.norm(), name


def test_one_thread_finds_the_same_again_to_the_bit():
    net, inputs = random_net("hex8_2p"), encoded(random_positions("hex8_2p", 2 * LANES, 30))
    learner = CpuTrainingNet(net)
    first, again = gradients(net, learner, inputs), gradients(net, learner, inputs)
    for name, gradient in first.items():
        assert torch.equal(gradient, again[name]), name
