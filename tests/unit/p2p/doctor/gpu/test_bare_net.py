"""The program that computes a net alone: its functions on the CPU, and its words for what PyTorch refuses."""

from datetime import UTC, datetime
from pathlib import Path

import numpy as np
import pytest
import torch

from p2p.doctor.gpu import bare_net
from p2p.doctor.gpu.bare_net import (
    benchmark_net,
    explain_cuda_error,
    measure_search,
    measure_training_speeds,
    output_error_against_cpu,
    policy_softmax,
    write_net,
)
from p2p.doctor.gpu.benchmark_verdicts import TOLERANCES
from p2p.doctor.gpu.results import NetBenchmarkSpec, SearchResult
from ringrift_core.errors import CudaError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.autotune.inference_settings import random_positions
from ringrift_core.nn.formats.checkpoint import load_checkpoint
from ringrift_core.nn.net_evaluator import NetEvaluator
from ringrift_core.selfplay.shard_io import write_shard
from tests.support.builders.played_games import played_games, shard_metadata

GAME, CPU = "hex8_2p", torch.device("cpu")


@pytest.fixture
def spec(tmp_path: Path) -> NetBenchmarkSpec:
    write_shard(tmp_path / "shards", played_games(GAME, 16, 1), shard_metadata(GAME, created_at=datetime.now(UTC)))
    made = NetBenchmarkSpec(game=GAME, size="nano", net=tmp_path / "net.pth", shards=tmp_path / "shards", batch=16)
    write_net(made)
    return made


def test_training_is_timed_in_each_precision(spec: NetBenchmarkSpec, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(bare_net, "MEASURE_S", 0.0)
    monkeypatch.setattr(bare_net, "WARM_UP_STEPS", 1)
    speeds = measure_training_speeds(spec.model_copy(update={"batch": 2}), load_checkpoint(spec.net).net, CPU)
    assert speeds.keys() == {"fp32", "bf16", "fp16"}
    assert min(speeds.values()) > 0


def test_a_correct_device_is_within_the_tolerance(spec: NetBenchmarkSpec):
    key = ConfigKey.parse(GAME)
    found = output_error_against_cpu(key, load_checkpoint(spec.net).net, CPU)
    assert found["fp32"] < found["fp16"] < found["bf16"] < TOLERANCES["bf16"] / 2


def test_chances_of_a_position_sum_to_one(spec: NetBenchmarkSpec):
    net = load_checkpoint(spec.net).net
    positions = random_positions(net, 8)
    chances = policy_softmax(NetEvaluator(net).evaluate(positions), positions)
    assert np.add.reduceat(chances, positions.legal.offsets[:-1]) == pytest.approx(1.0)


def test_a_machine_without_a_gpu_is_told_why(spec: NetBenchmarkSpec, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(torch.version, "cuda", None)
    assert "is built without CUDA; reinstall it" in benchmark_net(spec).trouble


@pytest.mark.parametrize(
    ("error", "advice"),
    [
        (
            "CUDA error: no kernel image is available for execution on the device\nx",
            "install a PyTorch version that supports",
        ),
        ("The NVIDIA driver on your system is too old (found version 12080).", "upgrade the NVIDIA driver"),
        ("CUDA out of memory. Tried to allocate 2 GiB", "stop other programs that use GPU memory"),
        ("CUDA error: unspecified launch failure", "check dmesg and restart the machine"),
    ],
)
def test_what_cuda_refuses_comes_with_what_to_do(error: str, advice: str):
    what, _, said = explain_cuda_error(error).partition("; ")
    assert what.endswith(f"cannot use the GPU: {error.splitlines()[0]}")
    assert said.startswith(advice)


@pytest.mark.parametrize("error", [CudaError("no search agrees"), RuntimeError("no search agrees\nin a kernel")])
def test_kernels_that_fail_or_crash_are_reported_instead_of_a_speed(spec, monkeypatch, error):
    def fail(*_):
        raise error

    monkeypatch.setattr(bare_net, "check_cuda_kernels", fail)
    assert measure_search(spec, NetEvaluator(load_checkpoint(spec.net).net)) == SearchResult(trouble="no search agrees")
