"""The kernels compile for CUDA without a GPU, and the code for a GPU plays correctly in an emulation."""

import re
from dataclasses import replace

import numpy as np
import pytest

from ringrift_core.audit.cheat_detection import CheatingTest
from ringrift_core.audit.repeated_searches import audit_by_repeat_search
from ringrift_core.cuda import ptx_cache
from ringrift_core.cuda.compiler import narrow_to_float32
from ringrift_core.cuda_kernels import CUDA_ENTRIES
from ringrift_core.selfplay.shard_io import read_shard, write_shard
from ringrift_core.selfplay.shard_manifest import ShardPlayer
from ringrift_core.selfplay.slots import cuda_runner
from ringrift_core.selfplay.slots.cuda_check import check_cuda_kernels
from ringrift_core.selfplay.slots.kernels.puct_games import advance_puct_games
from tests.support.builders.played_games import shard_metadata
from tests.support.system.emulated_cuda import compile_for_this_cpu, emulate_cuda
from tests.unit.selfplay.slots.test_runners import CPU, KEY, load_expert, make_settings, play_all

PARAMETER_BYTES_MAX = 4096  # for all parameters of a CUDA kernel


@pytest.mark.parametrize("entry", CUDA_ENTRIES, ids=lambda entry: entry.__name__)
def test_each_kernel_compiles_to_ptx_without_float64_or_missing_functions(entry):
    ptx = ptx_cache.load_ptx(entry).decode()
    (parameters,) = re.findall(rf"\.entry {entry.__name__}\((.*?)\)", ptx, re.DOTALL)
    assert 8 * parameters.count(".param") <= PARAMETER_BYTES_MAX
    assert ".f64" not in ptx
    assert ".extern" not in ptx


def test_float64_code_is_narrowed_with_its_literals():
    code = "%b = fpext float %a to double\n%c = call double @llvm.fabs.f64(double 1.000000e-01)"
    expected = "%b = bitcast float %a to float\n%c = call float @llvm.fabs.f32(float 0x3fb99999a0000000)"
    assert narrow_to_float32(code) == expected


def test_the_code_for_a_gpu_passes_its_check_and_an_audit(monkeypatch, tmp_path):
    emulate_cuda(monkeypatch, compile_for_this_cpu(advance_puct_games), cuda_runner)
    settings = make_settings(2, opening_max=60)
    check_cuda_kernels(KEY, load_expert(), settings)

    games = play_all(load_expert(), settings, cuda_runner.CudaRunner(KEY, settings, 48, CPU), games=48)
    players = (ShardPlayer("expert", "ab" * 32),)
    header = replace(shard_metadata(), config_key=KEY, swap=False, players=players, search=settings.to_record())
    shard = read_shard(write_shard(tmp_path, games, header))  # replays them
    counts = audit_by_repeat_search(shard, 0, len(shard), load_expert(), np.random.default_rng(1))
    assert counts.rows > 150
    for nearer, farther in (counts.targets, counts.values, counts.choices):
        assert farther <= CheatingTest().honest_share * (nearer + farther) + 3
