"""A net in int8 computes what torch computes with rounded numbers, on every processor."""

import json
import os
import platform
import subprocess
import sys
from copy import deepcopy

import numpy as np
import pytest
import torch
import torch.nn.functional as F  # noqa: N812

from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules.jit_cache import target_cpu_signature
from ringrift_core.nn.autotune.accuracy import total_variation
from ringrift_core.nn.backends.cpu_net import CpuNet
from ringrift_core.nn.backends.weight_packing import quantize_weights
from ringrift_core.nn.formats.checkpoint import load_checkpoint
from ringrift_core.nn.net_evaluator import NetEvaluator, split_positions
from ringrift_core.nn.weight_transfer import grow_net
from ringrift_core.players.names import EXPERT_V1, expert_net_path
from tests.unit.nn.positions import encoded, random_net, random_positions

KEY = ConfigKey.parse("hex8_2p")
TILE = """
import json, numba, numpy as np
from ringrift_core.nn.kernels.int8_tile import CELLS, CHANNELS, convolve_tile

rng, channels, taps = np.random.default_rng(1), 64, 3
x = rng.choice(np.int8([0, 1, 90, 127, 127]), (20, channels))
weights = rng.choice(np.int8([-127, -127, -1, 33, 127, 127]), (taps, channels // 4, CHANNELS, 4))
around, out = rng.integers(0, len(x), (taps, CELLS)), np.ones((CELLS, channels), np.float32)
scale, shift = np.full(CHANNELS, 2, np.float32), np.arange(CHANNELS, dtype=np.float32)
numba.njit(lambda a, b, c, d, e, f, g: convolve_tile(a, b, c, d, e, f, g, True))(
    out.ravel(), x.ravel(), around * channels, weights.ravel().view(np.int32), scale, shift, channels
)
sums = np.einsum("tcqb,tqob->co", x[around].reshape(taps, CELLS, -1, 4).astype(int), weights.astype(int))
print(json.dumps([out[:, :CHANNELS].tolist(), (1 + shift + scale * sums).tolist()]))
"""


def policy_distance(one, other, positions):
    return total_variation(one.evaluate(positions), other.evaluate(positions), positions)


def rounding(conv, x):
    whole, units, scales = (it[0] for it in quantize_weights(conv.weight.flatten(2)[None]))
    x = x * scales[:, None, None]
    step = x.amax((1, 2, 3), keepdim=True) / 127
    weight = (whole * units[:, None, None]).view_as(conv.weight)
    return F.conv2d((x / step).round() * step, weight, conv.bias, padding=1)


def test_rounding_keeps_each_weight_and_the_sum_of_its_taps():
    weights = torch.randn(3, 32, 32, 7, generator=torch.Generator().manual_seed(1))
    whole, units, scales = quantize_weights(weights)
    errors = whole - weights / units[:, :, None, None] / scales[:, None, :, None]
    assert errors.abs().max() < 1
    assert errors.sum(3).abs().max() < 0.501


def test_a_channel_with_large_values_and_small_weights_costs_the_others_no_precision():
    net, positions = load_checkpoint(expert_net_path(KEY, EXPERT_V1), KEY).net, random_positions(str(KEY), 64, 30)
    exact = NetEvaluator(net)
    before = policy_distance(NetEvaluator(net, dtype=torch.int8), exact, positions)
    with torch.no_grad():
        block = net.blocks[0]
        block.first.weight[:8] *= 256
        block.first.bias[:8] *= 256
        block.second.weight[:, :8] /= 256
    assert policy_distance(NetEvaluator(net, dtype=torch.int8), exact, positions) == pytest.approx(before, rel=0.1)


@pytest.mark.parametrize(
    ("key", "size"), [("hex8_3p", "nano"), ("square8_2p", "micro"), ("square19_4p", "nano"), ("hexagonal_2p", "nano")]
)
def test_it_computes_what_torch_computes_with_rounded_numbers(key, size):
    net, inputs = random_net(key, size), encoded(random_positions(key, 35, 30))
    del net.blocks[2:]  # a value that is rounded the other way changes the rounding of many in the next layers
    reference = deepcopy(net.freeze())
    reference.grid.convolve = rounding
    with torch.inference_mode():
        exact, expected, found = net(inputs), reference(inputs), CpuNet(net, int8=True)(inputs)
    for name in ("logits", "win"):
        error, of_rounding = ((getattr(it, name) - getattr(expected, name)).abs().mean() for it in (found, exact))
        assert error < 0.25 * of_rounding


@pytest.mark.parametrize("size", ["nano", "micro"])
def test_a_trained_net_and_its_enlarged_copy_hardly_change_their_opinion(size):
    net, positions = load_checkpoint(expert_net_path(KEY, EXPERT_V1), KEY).net, random_positions(str(KEY), 100, 30)
    exact = NetEvaluator(net).evaluate(positions)
    found = NetEvaluator(grow_net(net, size), dtype=torch.int8).evaluate(positions)
    assert 0 < np.abs(found.values - exact.values).mean() < 0.005
    assert np.abs(found.logits - exact.logits).mean() < 0.05 * exact.logits.std()


def test_a_position_has_the_same_result_alone_as_among_others():
    evaluator, positions = NetEvaluator(random_net(str(KEY)), dtype=torch.int8), random_positions(str(KEY), 40, 30)
    alone = np.concatenate([evaluator.evaluate(it).values for it in split_positions(positions, 1)])
    assert np.median(np.abs(alone - evaluator.evaluate(positions).values)) < 1e-6


@pytest.mark.parametrize("features", ["", "+avx2", "+avx512f", "+avx512f,+avx512bw", "+avx512f,+avx512bw,+avx512vnni"])
def test_the_sums_are_exact_with_all_instructions(features):
    if platform.machine() != "x86_64" or not set(features.split(",")) <= {"", *target_cpu_signature()[2].split(",")}:
        pytest.skip(f"this processor is not an x86-64 with {features or 'SSE2'}")
    environment = {**os.environ, "NUMBA_CPU_NAME": "x86-64", "NUMBA_CPU_FEATURES": features}
    done = subprocess.run([sys.executable, "-c", TILE], env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    found, expected = json.loads(done.stdout)
    assert found == expected


@pytest.mark.parametrize("size", ["1x8", "2x21", "4x48"])
@pytest.mark.parametrize(("dtype", "tolerance"), [(torch.float32, 1e-4), (torch.int8, 0.05)])
def test_channels_need_not_fill_whole_registers(size, dtype, tolerance):
    net, positions = random_net("hex8_2p", size), random_positions("hex8_2p", 20, 30)
    expected = net(encoded(positions)).logits.detach()
    logits = torch.from_numpy(NetEvaluator(net, dtype=dtype).evaluate(positions).logits)
    assert (logits - expected).norm() < tolerance * expected.norm()
