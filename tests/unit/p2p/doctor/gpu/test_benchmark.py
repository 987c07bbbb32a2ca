"""The GPU benchmark on a simulated machine, whose jobs have known speeds and faults."""

import asyncio
import json
from contextlib import nullcontext, suppress
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from managers.machine.gpu_probe import Gpu, GpuProcess, GpuSnapshot
from managers.state.ports import ExitCause, JobExit, JobUsage
from p2p.doctor.gpu import benchmark, monitors, workload_meter
from p2p.doctor.gpu.benchmark import (
    BenchmarkError,
    GpuBenchmark,
    GpuBenchmarkPlan,
    count_ringrift_jobs_on_host,
    explain_no_usable_gpu,
)
from p2p.doctor.gpu.results import AllReduceResult, JobThroughput, ThermalStats
from tests.support.builders.cluster_state import A
from tests.support.builders.settings import build_settings
from tests.support.nodes.scripted_parts import threadless_with_monotonic
from tests.support.system.threadless_loop import loop_time

GIB = 1 << 30
LEAK_BYTES = 1000  # of each selfplay process, at each change of net
FIRST = Gpu(0, "fast", "GPU-0", 80 * GIB, 70 * GIB, celsius=40)
SECOND = replace(FIRST, index=1, uuid="GPU-1", celsius=50)
BROKEN = Gpu(2, "lost", "GPU-2", trouble="it fell off the bus")
PLAN = GpuBenchmarkPlan(total_s=70, start_s=6, settle_s=2, measure_s=3, limit_s=8, net_changes=3, all_reduce_s=5)


class FakeJob:
    """Reports once a second, and uses half a core."""

    def __init__(self, machine, request):
        self.machine = machine
        self.request = request
        self.name = request.name
        self.spec = json.loads(request.spec)
        self.fault = machine.faults.get(self.name)
        self.ended = asyncio.Event()
        self.leaked_bytes = 0

    async def reports(self):
        if self.fault == "hangs":
            await self.ended.wait()
        elif self.name.startswith(("selfplay", "training")):
            async for report in self._compute():
                yield report
        else:
            self._make_or_require_net()
            yield {"sha256": A, "decisions": 50 * benchmark.GAMES, "net": {"computed_on": self.request.gpu}}
        self.ended.set()

    def _make_or_require_net(self):
        if self.spec.get("only_make"):
            Path(self.spec["net"]).parent.mkdir(parents=True, exist_ok=True)
            Path(self.spec["net"]).touch()
        elif "net" in self.spec:
            assert Path(self.spec["net"]).exists()

    async def _compute(self):
        net = self._linked_net()
        work = 0
        await self._keep_running(2.1)
        yield {"event": "device", "device": "GPU-9" if self.fault == "strays" else self.request.gpu}
        if self.fault == "falls back":
            yield {"event": "fallback", "fallback": "NoCudaKernels", "warning": "no kernels"}
        while self.fault != "crashes" and await self._keep_running(1):
            if net != self._linked_net():
                net = self._linked_net()
                self.leaked_bytes += LEAK_BYTES
                yield {"event": "net"}
            assert self.machine.running(self.request.gpu) == [self]
            work += 4
            slots = min(self.leaked_bytes, 2 * LEAK_BYTES) if self.fault == "grows" else 8
            counts = {"judged": 250 * work, "decisions": 5 * work, "step": work, "slots": slots}
            yield {"event": "progress", "search_on": "cores" if self.fault else "cuda", **counts}

    def _linked_net(self):
        return Path(self.spec["model"]).readlink() if self.request.kind == "selfplay" else None

    async def _keep_running(self, seconds):
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self.ended.wait()
        return not self.ended.is_set()

    async def wait(self):
        if self.fault == "crashes":
            return JobExit(ExitCause.FAILED, 1, None, "CUDA error", 0.0)
        return JobExit(ExitCause.DONE, 0, None, "", 0.0)

    async def stop(self, _grace_s):
        self.ended.set()

    def usage(self):
        return JobUsage(0, loop_time() / 2, 0.0)


class FakeMachine:
    """The launcher and the GPU probe."""

    visible = None

    def __init__(self, folder):
        self.folder = folder
        self.gpus = (FIRST,)
        self.faults = {}
        self.jobs = {}
        self.stages = []

    async def start(self, request):
        self.jobs[request.name] = FakeJob(self, request)
        return self.jobs[request.name]

    def running(self, uuid):
        return [job for job in self.jobs.values() if job.request.gpu == uuid and not job.ended.is_set()]

    def look(self):
        return GpuSnapshot(tuple(map(self._read, self.gpus)), programs=(GpuProcess(SECOND.uuid, 77),))

    def _read(self, gpu):
        jobs = self.running(gpu.uuid)
        if not jobs:
            return replace(gpu, busy_percent=10 * gpu.index)
        free_bytes = gpu.memory_free_bytes - sum(job.leaked_bytes for job in jobs)
        return replace(gpu, busy_percent=30 * len(jobs), memory_free_bytes=free_bytes, celsius=gpu.celsius + 30)

    def benchmark(self, cores=2, **sections):
        settings = build_settings(node={"cores": cores}, **sections)
        return GpuBenchmark(settings, PLAN, self.folder, self, self.stages.append)


@pytest.fixture
def machine(tmp_path, monkeypatch):
    def create_cpu_meter():
        return SimpleNamespace(busy_percent=iter([0, 40]).__next__)

    machine = FakeMachine(tmp_path)
    monkeypatch.setattr(benchmark, "LocalLauncher", lambda *_, **__: nullcontext(machine))
    monkeypatch.setattr(workload_meter, "CpuUtilizationMeter", create_cpu_meter)
    yield machine
    assert [name for name, job in machine.jobs.items() if not job.ended.is_set()] == []


@threadless_with_monotonic
async def test_each_gpu_is_measured_with_one_job_at_a_time(machine):
    tasks_before = asyncio.all_tasks()
    machine.gpus = (FIRST, SECOND, BROKEN)
    report = await machine.benchmark(6, training={"batch_size": 64, "threads": 2}, selfplay={"sims": 48}).run()
    first, second, broken = report.gpus
    assert (report.cores, report.batch, report.threads) == (6, 64, 2)
    assert report.all_reduce == AllReduceResult(gpus=2)
    assert first.selfplay == JobThroughput(
        jobs=1,
        per_s=1000,
        games_per_h=1440,
        busy_share=0.3,
        cores_busy=0.5,
        machine_busy_share=0.4,
        limit="load",
        search_on="cuda",
    )
    assert (second.selfplay.jobs, second.selfplay.per_s, second.selfplay.busy_share) == (1, 1000, 0.3)
    assert (first.training.per_s, first.training.games_per_h, first.training.trouble) == (256, None, "")
    assert (first.net_changes, first.growth_per_net_bytes) == (3, LEAK_BYTES)

    assert (first.load_before, first.programs, first.heat) == (0, (), ThermalStats(celsius=70))
    assert (second.load_before, second.programs[0].pid, second.net.computed_on) == (0.1, 77, "GPU-1")
    assert "it fell off the bus" in broken.net.trouble
    assert [stage.split()[0] for stage in machine.stages] == ["checking", "1", "2", "3", "4", "5"]
    assert not machine.jobs["selfplay-0"].spec["may_compile"]
    assert "selfplay-2" not in machine.jobs
    for spec in (machine.jobs["selfplay-0"].spec, machine.jobs["net-0"].spec):
        assert (spec["threads"], spec["sims"], spec["search_version"]) == (3, 48, 2)
    assert asyncio.all_tasks() == tasks_before


@pytest.mark.parametrize(
    ("fault", "trouble"),
    [
        ("crashes", "a job ended: CUDA error"),
        ("strays", "a job ran on the wrong device: it was granted GPU-0 but is running on GPU-9"),
        ("hangs", "a job did not start computing within 6 s"),
    ],
)
@threadless_with_monotonic
async def test_faulty_selfplay_is_reported(machine, fault, trouble):
    machine.faults = {"selfplay-0": fault}
    (gpu,) = (await machine.benchmark().run()).gpus
    assert gpu.selfplay.trouble == trouble


@threadless_with_monotonic
async def test_a_job_that_does_without_the_cuda_kernels_is_reported(machine):
    machine.faults = {"selfplay-0": "falls back"}
    (gpu,) = (await machine.benchmark().run()).gpus
    assert (gpu.selfplay.search_on, gpu.selfplay.fallback, gpu.training.fallback) == ("cores", "no kernels", "")


@threadless_with_monotonic
async def test_changes_of_net_do_not_count_while_batches_are_growing(machine):
    machine.faults = {"selfplay-0": "grows"}
    (gpu,) = (await machine.benchmark(1).run()).gpus
    assert machine.jobs["selfplay-0"].leaked_bytes == 6 * LEAK_BYTES
    assert (gpu.net_changes, gpu.growth_per_net_bytes) == (3, LEAK_BYTES)


@threadless_with_monotonic
async def test_a_leak_is_found_when_nets_change_faster_than_the_gpu_is_sampled(machine, monkeypatch):
    monkeypatch.setattr(monitors, "SAMPLE_S", 3.5)
    (gpu,) = (await machine.benchmark(1).run()).gpus
    assert gpu.growth_per_net_bytes == LEAK_BYTES


@threadless_with_monotonic
async def test_a_gpu_without_free_memory_gets_no_jobs(machine):
    machine.gpus = (replace(FIRST, memory_free_bytes=1000),)
    (gpu,) = (await machine.benchmark(1).run()).gpus
    assert (gpu.selfplay.jobs, gpu.selfplay.limit) == (0, "gpu_memory")
    assert "too little free memory" in gpu.selfplay.trouble
    assert "too little free memory" in gpu.training.trouble
    assert (gpu.net_changes, gpu.growth_per_net_bytes) == (0, None)


@pytest.mark.parametrize(
    ("fault", "trouble"), [("crashes", "does not run on this GPU: CUDA error"), ("hangs", "not finished after 32 s")]
)
@threadless_with_monotonic
async def test_the_bare_net_gets_the_spare_time_and_no_job_runs_where_it_fails(machine, fault, trouble):
    machine.faults = {"net-0": fault}
    report = await machine.benchmark().run()
    assert trouble in report.gpus[0].net.trouble
    assert machine.jobs.keys() == {"games", "make", "net-0"}
    assert report.all_reduce is None


@threadless_with_monotonic
async def test_failed_preparations_end_the_benchmark(machine):
    machine.faults = {"games": "crashes"}
    with pytest.raises(BenchmarkError, match="cannot set up the test: CUDA error"):
        await machine.benchmark().run()


@threadless_with_monotonic
async def test_an_all_reduce_uses_only_whole_gpus_and_has_a_time_limit(machine):
    machine.faults = {"all-reduce": "hangs"}
    result = await machine.benchmark().check_all_reduce([FIRST, SECOND, Gpu(2, uuid="MIG-2")])
    assert result == AllReduceResult(gpus=2, error="timed out: not finished after 5 s")
    assert machine.jobs["all-reduce"].request.gpu == "GPU-0,GPU-1"


@pytest.mark.parametrize(
    ("snapshot", "visible", "reason"),
    [
        (GpuSnapshot(), None, ""),
        (GpuSnapshot(), "-1", "CUDA_VISIBLE_DEVICES is '-1' and hides all GPUs"),
        (GpuSnapshot(trouble="no driver"), "-1", "no driver"),
        (GpuSnapshot((BROKEN,)), None, "GPU 2 cannot be used (it fell off the bus)"),
    ],
)
def test_a_machine_without_a_usable_gpu_is_told_why(snapshot, visible, reason):
    assert explain_no_usable_gpu(snapshot, visible).partition(";")[0] == reason


def test_running_jobs_are_counted_among_processes_with_readable_command_lines(monkeypatch):
    commands = (None, ["vim"], ["python", "-m", "ringrift_core.jobs"])
    processes = [SimpleNamespace(info={"cmdline": command}) for command in commands]
    monkeypatch.setattr(benchmark.psutil, "process_iter", lambda _: processes)
    assert count_ringrift_jobs_on_host() == 1
