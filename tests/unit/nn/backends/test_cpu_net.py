"""The net in our own kernels computes what torch computes."""

import numpy as np
import pytest
import torch

from ringrift_core.nn.backends.cpu_net import FP32_BATCH_MIN, CpuNet
from ringrift_core.nn.kernels.float_matmul import LANES
from ringrift_core.nn.net import Net
from ringrift_core.nn.net_evaluator import NetEvaluator
from ringrift_core.search.evaluator import Positions
from tests.unit.nn.positions import (
    encoded,
    games_as_positions,
    hex_line_game,
    joined,
    line_games,
    random_net,
    random_positions,
    rare_positions,
)


def assert_same(net: Net, positions: Positions) -> None:
    inputs = encoded(positions)
    with torch.inference_mode():
        expected, found = net(inputs), CpuNet(net.freeze())(inputs)
    for name in ("logits", "win"):
        torch.testing.assert_close(getattr(found, name), getattr(expected, name), atol=1e-4, rtol=1e-4)


@pytest.mark.parametrize("key", ["square8_2p", "hex8_2p", "hex8_3p", "square8_4p", "square19_2p", "hexagonal_2p"])
def test_it_computes_what_torch_computes(key):
    assert_same(random_net(key), joined(random_positions(key, LANES, 30), random_positions(key, 3, 44)))


def test_larger_nets_and_all_kinds_of_decisions():
    assert_same(random_net("square8_2p", "micro"), games_as_positions(line_games()))
    assert_same(random_net("hex8_3p"), rare_positions("hex8_3p", 20))
    assert_same(random_net("hexagonal_2p"), games_as_positions([hex_line_game()]))


@pytest.mark.parametrize("int8", [False, True])
def test_threads_do_not_change_the_results(int8):
    net = random_net("square8_2p").freeze()
    lines = games_as_positions(line_games())  # their decisions have several cells
    inputs = encoded(joined(joined(lines, random_positions("square8_2p", 2 * LANES, 30)), lines))
    with torch.inference_mode():
        alone, threaded = (CpuNet(net, int8=int8, threads=threads)(inputs) for threads in (1, 3))
    assert torch.equal(alone.logits, threaded.logits)
    assert torch.equal(alone.win, threaded.win)


@pytest.mark.parametrize("dtype", [torch.float32, torch.int8])
@pytest.mark.parametrize("broken", ["first.weight", "first.bias", "second.bias", "pool.weight"])
def test_a_broken_net_is_not_hidden(dtype, broken):
    net, positions = random_net("hex8_2p"), random_positions("hex8_2p", FP32_BATCH_MIN, 30)
    with torch.no_grad():
        net.blocks[1].get_parameter(broken)[3] = torch.nan
    found = NetEvaluator(net, dtype=dtype).evaluate(positions)
    assert np.isnan(found.logits).any()
