"""The doctor's collective: real ranks on CPUs, and programs that stand in for GPUs that fail or hang."""

import asyncio
import subprocess

import pytest
import torch.distributed as dist

from managers.machine.gpu_probe import Gpu, GpuProbe
from p2p.doctor.check_result import result_to_dict
from p2p.doctor.gpu.all_reduce import sum_across_ranks
from p2p.doctor.gpu.benchmark import ALL_REDUCE_COMMAND, GpuBenchmark, GpuBenchmarkPlan
from p2p.doctor.gpu.benchmark_verdicts import assess_gpu_benchmark
from p2p.doctor.gpu.results import AllReduceSpec
from ringrift_core.config.schema import Settings
from ringrift_core.errors import TrainingError
from tests.unit.p2p.doctor.gpu.test_benchmark_verdicts import found

TWO_CPU_RANKS = AllReduceSpec(ranks=2, device="cpu")


def check_all_reduce(folder, uuids, script, limit_s=120.0):
    plan = GpuBenchmarkPlan(all_reduce_command=("/bin/sh", "-c", script), all_reduce_s=limit_s)
    benchmark = GpuBenchmark(Settings(), plan, folder, GpuProbe(lambda: 0.0), print)
    gpus = [Gpu(index, "H100", uuid) for index, uuid in enumerate(uuids)]
    return asyncio.run(benchmark.check_all_reduce(gpus))


def test_two_real_ranks_get_the_right_sum(tmp_path):
    path = tmp_path / "spec.json"
    path.write_text(TWO_CPU_RANKS.model_dump_json())
    subprocess.run([*ALL_REDUCE_COMMAND, str(path)], timeout=300, check=True)


def test_a_collective_that_transfers_nothing_is_found(monkeypatch):
    for function in ("init_process_group", "get_rank", "all_reduce"):
        monkeypatch.setattr(dist, function, lambda *_: 0)
    with pytest.raises(TrainingError, match="sums are wrong"):
        sum_across_ranks(TWO_CPU_RANKS)


@pytest.mark.parametrize(
    ("script", "limit_s", "level", "text"),
    [
        ('test "$CUDA_VISIBLE_DEVICES" = GPU-a,GPU-b', 120.0, "ok", "2 GPUs can train together"),
        ("echo error: NCCL error $(seq 200) no shared memory >&2; exit 2", 120.0, "fail", "no shared memory"),
        ("sleep 200", 0.1, "fail", "timed out"),
    ],
)
def test_the_doctor_names_a_failure_or_a_hang(tmp_path, script, limit_s, level, text):
    result = check_all_reduce(tmp_path, ["GPU-a", "GPU-b"], script, limit_s)
    line = result_to_dict(assess_gpu_benchmark(found({}, all_reduce=result))[-1])
    assert (line["check"], line["level"]) == ("all-reduce", level)
    assert text in line["text"]


@pytest.mark.parametrize("uuids", [["GPU-a"], ["MIG-a", "MIG-b"]])
def test_one_gpu_and_its_slices_need_no_collective(tmp_path, uuids):
    assert check_all_reduce(tmp_path, uuids, "exit 1") is None
