"""`ringrift-p2p doctor --gpu` on a simulated RTX 3070: jobs, launcher and checks are the shipped ones.

The doctor measures in real time, which depends on the host's load. So verdicts on speed are tested in
gpu/test_benchmark_verdicts.py.
"""

import json
import os
import subprocess
import sys
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from typer.testing import CliRunner

from managers.machine.gpu_probe import GpuProbe
from p2p.cli.node import app
from p2p.doctor.gpu.benchmark import BenchmarkError, GpuBenchmarkPlan, count_ringrift_jobs_on_host
from p2p.doctor.gpu.benchmark_verdicts import FASTER, SELFPLAY_BUSY
from tests.fake_gpu.driver import FOLDER, SimulatedGpu
from tests.fake_gpu.nvml import SimulatedNvml
from tests.support.system.waiting import DEADLINE_S

UUID = "GPU-aaaaaaaa-0000-0000-0000-000000000000"
PROGRAM = (sys.executable, "-m", "tests.e2e.programs.gpu_trial_job")
SHORT_SEARCH = ("--set", "selfplay.sims=16", "--set", "selfplay.search_version=1")
SHORT = partial(
    GpuBenchmarkPlan,
    start_s=DEADLINE_S,
    limit_s=DEADLINE_S,
    total_s=900.0,
    settle_s=0.0,
    measure_s=1.0,
    net_changes=3,
    job_command=(*PROGRAM, "job"),
    net_command=(*PROGRAM, "net"),
)


class Machine:
    """A machine with four cores and one card."""

    def __init__(self, gpu: SimulatedGpu, monkeypatch: pytest.MonkeyPatch) -> None:
        nvml = SimulatedNvml(gpu)
        self.card = nvml.cards[0]
        self._set = monkeypatch.setenv
        monkeypatch.setenv(FOLDER, str(gpu.folder))
        monkeypatch.setenv("PYTHONPATH", os.getcwd(), prepend=os.pathsep)
        monkeypatch.delenv("CUDA_VISIBLE_DEVICES", raising=False)
        monkeypatch.setitem(GpuProbe.__init__.__kwdefaults__ or {}, "nvml", nvml)
        monkeypatch.setattr("p2p.doctor.gpu.benchmark.GpuBenchmarkPlan", SHORT)
        monkeypatch.setattr("p2p.doctor.gpu.benchmark.count_ringrift_jobs_on_host", lambda: 0)  # of other tests
        monkeypatch.setattr("p2p.doctor.gpu.benchmark.GAMES", 32)  # these cards do not learn from them

    def examine(self, planted: str = "", *options: str) -> tuple[int, dict[str, Any]]:
        """The exit code and the JSON of the command."""
        self._set("RINGRIFT_PLANTED", planted)
        done = CliRunner().invoke(app, ["doctor", "--gpu", "--json", "--set", "node.cores=4", *SHORT_SEARCH, *options])
        return done.exit_code, json.loads(done.stdout.splitlines()[-1])


@pytest.fixture
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    return Machine(SimulatedGpu(tmp_path / "gpus", "NVIDIA GeForce RTX 3070", UUID), monkeypatch)


def failed(found: dict[str, Any]) -> dict[str, str]:
    return {it["check"]: it["text"] for it in found["findings"] if it["level"] == "fail"}


def test_a_healthy_gpu_is_measured_with_one_selfplay_job(machine: Machine):
    code, found = machine.examine()
    (gpu,) = found["measured"]["gpus"]
    assert (gpu["selfplay"]["jobs"], gpu["selfplay"]["trouble"], gpu["training"]["trouble"]) == (1, "", "")
    assert gpu["net"]["computed_on"] == UUID
    assert gpu["net"]["precision"] == "bf16"
    assert (gpu["net"]["search"]["trouble"], gpu["net"]["search"]["search_on"]) == ("", "cores")
    assert gpu["net"]["search"]["share"] > 0
    assert gpu["selfplay"]["search_on"] == "cores"
    assert gpu["net_changes"] == 3
    assert gpu["growth_per_net_bytes"] == 0
    lines = failed(found)
    assert (code, found["ok"]) == ((1, False) if lines else (0, True))
    assert gpu["selfplay"]["busy_share"] > 0
    assert ("GPU 0 selfplay" in lines) == ("GPU 0 cause" in lines) == (gpu["selfplay"]["busy_share"] < SELFPLAY_BUSY)
    assert lines.keys() <= {"GPU 0 selfplay", "GPU 0 cause", "GPU 0 training"}, "only speeds depend on the host"


def test_each_planted_fault_is_named(machine: Machine):
    machine.card.programs = {4242: ("blender", 5 << 30)}
    code, found = machine.examine("fp32 leak kernels")
    lines = failed(found)
    assert code == 1
    (gpu,) = found["measured"]["gpus"]
    assert gpu["training"]["trouble"] == ""
    assert gpu["net"]["precision"] == "fp32"
    speeds = gpu["net"]["positions_per_s"]
    assert min(speeds["fp32"], speeds["bf16"], speeds["fp16"]) > 0
    if speeds["bf16"] > FASTER * speeds["fp32"]:  # unless the host's load has disturbed the measurement
        assert "selfplay uses fp32" in lines["GPU 0 precision"]
    assert "blender (process 4242) is using 5.4 GB of GPU memory" in lines["GPU 0 programs"]
    assert lines.keys() - {"GPU 0 training", "GPU 0 precision", "GPU 0 cause", "GPU 0 selfplay"} == {"GPU 0 programs"}
    warnings = {finding["check"]: finding["advice"] for finding in found["findings"] if finding["level"] == "warn"}
    assert "may run out of memory" in warnings["GPU 0 memory"]
    assert "upgrade the NVIDIA driver" in warnings["GPU 0 search"]


def test_preparations_that_fail_are_one_error(machine: Machine, monkeypatch: pytest.MonkeyPatch):
    failing = (sys.executable, "-c", "import sys; sys.exit('error: no space is left')")
    monkeypatch.setattr(
        "p2p.doctor.gpu.benchmark.GpuBenchmarkPlan",
        partial(GpuBenchmarkPlan, job_command=failing, net_command=failing),
    )
    done = CliRunner().invoke(app, ["doctor", "--gpu"])
    assert isinstance(done.exception, BenchmarkError), done.exception
    assert str(done.exception) == "cannot set up the test: no space is left"


def test_jobs_of_a_node_are_paused_first(machine: Machine, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("p2p.doctor.gpu.benchmark.count_ringrift_jobs_on_host", lambda: 3)
    done = CliRunner().invoke(app, ["doctor", "--gpu"])
    assert str(done.exception).startswith(
        "RingRift is running 3 jobs on this machine, which would distort the measurement;"
    )


def test_running_jobs_are_counted():
    command = [sys.executable, "-c", "import sys; sys.stdin.read()", "ringrift_core.jobs"]
    with subprocess.Popen(command, stdin=subprocess.PIPE) as job:
        assert count_ringrift_jobs_on_host() > 0
        assert job.stdin is not None
        job.stdin.close()


def test_a_pytorch_without_cuda_is_no_usable_gpu(machine: Machine):
    code, found = machine.examine("no-cuda")
    assert code == 2
    assert "is built without CUDA" in failed(found)["GPU 0 net"]
