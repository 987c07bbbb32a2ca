"""An evaluator across changes of net: its memory, its compiled trunk and its precision."""

from unittest.mock import Mock

import numpy as np
import pytest
import torch
from torch._dynamo.utils import counters

from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.runtime.net_reloader import load_next_net
from ringrift_core.nn.autotune import compilation, inference_settings
from ringrift_core.nn.autotune.inference_settings import load_net_into_evaluator, make_evaluator, random_positions
from ringrift_core.nn.autotune.speed_measurement import TunedSettings
from ringrift_core.nn.backends import compiled_trunk, gpu_net
from ringrift_core.nn.formats.checkpoint import load_checkpoint
from ringrift_core.nn.net import Net
from ringrift_core.nn.weight_transfer import upgrade_net_version
from ringrift_core.players.factory import NamedEvaluator
from ringrift_core.players.names import EXPERT_V1, expert_net_path
from tests.unit.nn.cpu_as_gpu import CpuAsGpu
from tests.unit.nn.positions import random_net

KEY = ConfigKey.parse("hex8_2p")
CPU, GPU = torch.device("cpu"), torch.device("cuda")


@pytest.fixture(autouse=True)
def gpu(monkeypatch, tmp_path):
    monkeypatch.setattr(inference_settings, "CHECK_POSITIONS", 4)
    monkeypatch.setattr(compiled_trunk, "cache_dir", lambda: tmp_path)
    monkeypatch.setattr(compiled_trunk, "BACKEND", {"backend": "eager"})
    set_fastest(monkeypatch, "fp32")
    return CpuAsGpu(monkeypatch)


def set_fastest(monkeypatch, precision):
    monkeypatch.setattr(
        inference_settings,
        "get_tuned_settings",
        lambda *_: TunedSettings(precision, compiled_trunk.COMPILED_BATCH_MIN, 1.0),
    )


def expert(logit_offset=0.0):
    """An offset on all logits leaves the policy as it is, but uses up the precision of a type."""
    net = load_checkpoint(expert_net_path(KEY, EXPERT_V1)).net
    for bias in (net.policy.out.bias.data[: net.policy.planes], net.policy.special.bias.data, net.policy.reach.data):
        bias.add_(logit_offset)
    return net


def assert_same(evaluator, other, count=4):
    positions = random_positions(evaluator.net, count)
    actual, expected = evaluator.evaluate(positions), other.evaluate(positions)
    assert np.array_equal(actual.logits, expected.logits)
    assert np.array_equal(actual.values, expected.values)


def test_new_weights_keep_the_stream_and_the_compiled_trunk_until_it_is_released(gpu):
    torch.compiler.reset()
    counters.clear()
    evaluator = make_evaluator(upgrade_net_version(expert(), 2), GPU)
    evaluator.enable_compilation()
    evaluator.evaluate(random_positions(evaluator.net, 40))
    created, net = len(gpu.devices), random_net("hex8_2p")
    load_net_into_evaluator(evaluator, net)
    assert_same(evaluator, make_evaluator(net, GPU), 40)
    assert (len(gpu.devices) - created, len(gpu.streams), counters["stats"]["unique_graphs"]) == (1, 1, 1)
    evaluator.release_gpu_memory()
    assert gpu.nets_at_release == [0]


def test_a_change_of_size_releases_the_old_net_first(gpu):
    old = NamedEvaluator("old", "", make_evaluator(Net(KEY, "micro", version=2), GPU), 32)
    new = load_next_net(old, EXPERT_V1, KEY, "cuda")
    assert (gpu.nets_at_release, [net.arch for net in gpu.nets]) == ([0], [new.evaluator.net.arch])


def test_the_old_net_keeps_playing_if_the_next_one_does_not_fit(monkeypatch):
    net = Net(KEY, "micro", version=2)
    old = NamedEvaluator("old", "", make_evaluator(net, GPU), 32)
    with monkeypatch.context() as full:
        full.setattr(gpu_net, "GpuNet", Mock(side_effect=torch.OutOfMemoryError))
        with pytest.raises(StorageError, match="too little free memory"):
            load_next_net(old, EXPERT_V1, KEY, "cuda")
    assert_same(old.evaluator, make_evaluator(net, GPU))


def bad_for_int8():
    net = expert()
    for block in net.blocks:
        block.first.bias.data[:2] = 1000
        block.second.weight.data[:, 1] = -block.second.weight.data[:, 0]
    return net


@pytest.mark.parametrize(
    ("device", "fastest", "make_net", "fallback"),
    [
        (CPU, "int8", bad_for_int8, "fp32"),
        (CPU, "bf16", lambda: expert(100), "fp32"),
        (GPU, "bf16", lambda: expert(100), "fp16"),
        (GPU, "bf16", lambda: expert(3000), "fp32"),
        (GPU, "fp16", lambda: expert(1e5), "fp32"),
    ],
)
def test_the_error_limit_applies_to_each_net(monkeypatch, caplog, device, fastest, make_net, fallback):
    set_fastest(monkeypatch, fastest)
    evaluator = make_evaluator(expert(), device)
    for net, precision in ((make_net(), fallback), (expert(), fastest), (expert(0.5), fastest)):
        load_net_into_evaluator(evaluator, net)
        assert evaluator.precision == precision
        assert_same(evaluator, make_evaluator(net, device))
    assert f"falling back to {fallback}" in caplog.text


def test_an_overflow_that_the_check_has_missed_is_recomputed_in_fp32(monkeypatch, caplog):
    set_fastest(monkeypatch, "fp16")
    evaluator = make_evaluator(expert(), GPU)
    evaluator.load_weights(expert(1e5), torch.float16)
    assert_same(evaluator, make_evaluator(expert(1e5), GPU, deterministic=True))
    assert "overflows in fp16" in caplog.text


def test_pooling_does_not_overflow_in_fp16():
    grid = Net(ConfigKey.parse("square19_2p"), "nano", version=2).grid
    assert grid.pool(torch.full((1, 1, 19, 19), 1000.0).half()).tolist() == [[1000, 1000]]


def test_a_failed_compile_is_never_faster_and_is_retried_with_a_new_compiler(monkeypatch, tuning_folder, caplog):
    speeds = iter([2.0, 1.0] * 2)
    monkeypatch.setattr(compilation, "measure_throughput", lambda once, _count: (once(), next(speeds))[1])
    monkeypatch.setattr(torch, "compile", Mock(side_effect=RuntimeError("Failed to find C compiler.")))
    evaluator = make_evaluator(expert(), GPU)
    for _ in range(2):
        compilation.compile_if_faster(evaluator, lambda: None)
        assert not evaluator.compiled
    assert caplog.text.count("apt install gcc") == 1
    monkeypatch.setattr(compiled_trunk.shutil, "which", lambda name: f"/new/{name}")
    monkeypatch.setattr(torch, "compile", lambda trunk, **_: trunk)
    compilation.compile_if_faster(evaluator, lambda: None)
    assert evaluator.compiled


def test_the_error_limit_also_applies_to_win_probabilities():
    net = expert()
    net.win.bias.data.add_(1000)
    assert inference_settings.choose_safe_dtype(net, CPU, torch.bfloat16) == torch.float32
