"""A node runs the selfplay that fills its GPU, makes room for training, and never moves a GPU's run to its cores."""

import asyncio
import json
from dataclasses import dataclass
from pathlib import Path

import pytest

from managers.deciders.scheduling.job_resources import GPU_WAIT_S
from managers.jobs.gpu.allocator import GpuAllocator
from managers.jobs.gpu.memory_ledger import BATCHES_BYTES, COOLDOWN_S, GIB, estimate_training_bytes
from managers.jobs.gpu.selfplay_pool import REPORT_EVERY_S, ROTATION_S, SelfplayGpuPool
from managers.jobs.memory_budget import selfplay_processes_max
from managers.jobs.progress_summary import format_progress
from managers.machine.gpu_probe import Gpu
from managers.state.commands import Assign, Enqueue
from managers.state.ports import ExitCause, JobExit, JobUsage, LaunchError, LaunchRequest
from managers.state.records.jobs import JobStatus
from tests.fake_gpu.cost_model import process_bytes
from tests.support.builders.cluster_state import A, StateBuilder, selfplay, training
from tests.support.system.threadless_loop import threadless
from tests.unit.managers.jobs.test_job_manager import FakeLauncher, JobManagerHarness, run
from tests.unit.managers.jobs.test_spec_builder import spec


@dataclass
class Machine:
    """A job manager whose processes use the memory and time of one GPU, which is probed every 4 s."""

    gib: int = 24
    host_gib: int = 256
    process_gib: float = 0.6
    process_percent: float = 1.0
    foreign_gib: float = 0.0
    exclusive: bool = False
    has_cuda: bool = True

    def begin(self, root, group):
        self.cluster, self.group, self.started, self.seconds = StateBuilder("a"), group, [], 0
        self.cluster.join(cores=16)
        limit = selfplay_processes_max(self.host_gib * GIB, 1)
        self.grants = GpuAllocator(lambda _: 16, asyncio.get_running_loop().time, lambda: (self.gpu,), lambda: limit)
        self.node = JobManagerHarness(root, self.cluster, grants=self.grants)

    def processes(self, kind="selfplay"):
        return [child for child in self.node.launcher.children if child.order.kind == kind and not child._ended.done()]

    def assign(self, task, cores=1):
        self.cluster.do(Enqueue(task=task, priority=50, cores=cores))
        name = next(reversed(self.cluster.state.jobs.active))
        self.cluster.do(Assign(job=name, node="a", session=1))
        return name

    async def play(self, cores=12, **changes):
        name = self.assign(selfplay(model=A).model_copy(update={"games": 0, **changes}), cores)
        await self.wait(24)
        return name

    async def train(self, wait_s=24, **changes):
        name = self.assign(training().model_copy(update={"sized_for": "gpu", "size": "nano", **changes}))
        await self.wait(wait_s)
        return name

    async def wait(self, seconds):
        for _ in range(int(seconds) // 4):
            count = sum(bool(child.order.gpu) for child in self.processes())
            used = self.foreign_gib + count * self.process_gib + 2 * len(self.processes("training"))
            free, busy = int((self.gib - used) * GIB), min(100, count * self.process_percent)
            self.gpu = Gpu(0, "RTX", "GPU-a", self.gib * GIB, free, busy, exclusive=self.exclusive)
            for child in self.node.launcher.children[len(self.started) :]:
                self.started.append(child)
                child.emit({"event": "device", "device": (self.has_cuda and child.order.gpu) or "cpu"})
                child.emit({"event": "progress", "games": 10})
            self.node.manager.reconcile(self.cluster.state, self.group)
            await asyncio.sleep(4)


@pytest.fixture
def simulate(tmp_path, monkeypatch):
    async def inline(function, *args, **kwargs):  # virtual time does not wait for threads
        return function(*args, **kwargs)

    def simulate(scenario, **hardware):
        async def main(group):
            machine = Machine(**hardware)
            machine.begin(tmp_path, group)
            await scenario(machine)
            await machine.node.manager.close(machine.cluster.state)
            assert not machine.processes()
            assert not any(machine.grants.get(child.name) for child in machine.node.launcher.children)

        run(main)

    monkeypatch.setattr(asyncio, "to_thread", inline)
    return simulate


def fail(child, *events):
    for event in (*events, "device_failed"):
        child.emit({"event": event})
    child.end(ExitCause.FAILED, "the GPU failed")


@pytest.mark.parametrize(
    ("hardware", "expected"),
    [
        ({}, 12),
        ({"process_percent": 30}, 4),
        ({"process_percent": 22}, 5),
        ({"gib": 8}, 7),
        ({"host_gib": 8}, 2),
        ({"exclusive": True}, 1),
    ],
)
def test_only_the_processes_that_fill_the_gpu_and_fit_in_memory_run(simulate, hardware, expected):
    async def scenario(machine):
        name = await machine.play()
        assert [child.order.gpu for child in machine.processes()] == ["GPU-a"] * expected
        assert machine.node.job(name).status is JobStatus.RUNNING
        text = format_progress("selfplay", machine.node.manager.running[name].progress)
        assert (f"{12 - expected} processes on standby" in text) == (expected < 12)

    simulate(scenario, **hardware)


@pytest.mark.parametrize(
    ("gib", "grown_gib", "changes", "left"),
    [(8, 0.6, {}, 7), (8, 1.0, {}, 5), (12, 0.6, {"size": "huge", "batch": 2048}, 10)],
)
def test_selfplay_makes_room_only_if_it_or_the_run_has_outgrown_the_reserve(simulate, gib, grown_gib, changes, left):
    async def scenario(machine):
        await machine.play()
        machine.process_gib = grown_gib
        await machine.train(**changes)
        assert [child.order.gpu for child in machine.processes("training")] == ["GPU-a"]
        assert len(machine.processes()) == left

    simulate(scenario, gib=gib)


def test_selfplay_leaves_an_exclusive_gpu_for_a_run_and_returns_with_a_new_seed(simulate):
    async def scenario(machine):
        name = await machine.play(cores=1)
        await machine.train()
        assert (machine.processes(), machine.node.manager.running[name].gpus) == ([], ())
        machine.processes("training")[0].end()
        await machine.wait(8)
        first, _, second = machine.started
        assert json.loads(first.order.spec)["seed"] != json.loads(second.order.spec)["seed"]
        assert machine.node.manager.running[name].progress["games"] == 20
        assert not machine.node.manager.device_mismatch

    simulate(scenario, exclusive=True)


def test_the_load_of_paused_selfplay_starts_no_processes_after_a_run(simulate):
    async def scenario(machine):
        await machine.play()
        machine.process_percent = 21  # a run pauses selfplay only on a busy GPU
        await machine.train()
        machine.processes("training")[0].end()
        await machine.wait(4)
        assert len(machine.processes()) == 4

    simulate(scenario, process_percent=30)


def test_configurations_take_turns_on_a_full_gpu(simulate):
    async def scenario(machine):
        await machine.play(cores=2)
        await machine.play(cores=2, game="square8_4p")
        await machine.wait(ROTATION_S)
        assert len({json.loads(child.order.spec)["game"] for child in machine.processes()}) == 2

    simulate(scenario, host_gib=8)


@pytest.mark.parametrize(("hardware", "advice"), [({"foreign_gib": 22}, "nvidia-smi"), ({"has_cuda": False}, "CUDA")])
@pytest.mark.parametrize("playing", [False, True])
def test_a_run_without_a_gpu_is_requeued_with_advice(simulate, caplog, hardware, advice, playing):
    async def scenario(machine):
        if playing:
            await machine.play(cores=2)
        job = machine.node.job(await machine.train(wait_s=44))
        assert (job.status, job.attempts, machine.processes("training")) == (JobStatus.QUEUED, 0, [])
        assert advice in job.reason
        assert job.reason in caplog.text
        assert machine.grants.usable_gpu_count == 0
        assert bool(machine.processes()) == playing

    simulate(scenario, **hardware)


def test_a_run_of_an_older_leader_starts_on_cores_only_after_a_long_wait(simulate, caplog):
    async def scenario(machine):
        name = await machine.train(wait_s=GPU_WAIT_S, sized_for=None)
        assert not machine.started
        machine.cluster.do(Assign(job=name, node="a", session=1))
        await machine.wait(8)
        assert [child.order.gpu for child in machine.started] == [None]
        assert "is starting on CPU cores because GPU 0 has less than" in caplog.text

    simulate(scenario, foreign_gib=22)


def test_after_a_selfplay_failure_training_gets_the_gpu_and_selfplay_returns_later(simulate):
    async def scenario(machine):
        await machine.play(cores=1)
        fail(machine.processes()[0])
        await machine.wait(4)
        await machine.play(cores=1)
        await machine.train(wait_s=COOLDOWN_S)
        placed = [(child.order.kind, child.order.gpu) for child in machine.started[1:]]
        assert placed == [("selfplay", None), ("training", "GPU-a"), ("selfplay", "GPU-a")]

    simulate(scenario)


def test_a_run_that_ran_out_of_memory_beside_selfplay_gets_the_gpu_to_itself(simulate):
    async def scenario(machine):
        await machine.play(cores=4)
        name = await machine.train()
        fail(machine.processes("training")[0], "out_of_memory")
        await machine.wait(4)
        machine.cluster.now += 3600
        machine.cluster.do(Assign(job=name, node="a", session=1))
        await machine.wait(20)
        assert (len(machine.processes("training")), machine.processes()) == (1, [])

    simulate(scenario)


@pytest.mark.parametrize("board", ["hex8", "square8", "square19", "hexagonal"])
@pytest.mark.parametrize("size", ["nano", "micro", "small", "huge"])
def test_the_reserve_covers_the_counted_memory_of_a_run(board, size):
    task = training().model_copy(update={"game": f"{board}_2p", "size": None, "batch": 4096})
    counted = BATCHES_BYTES + process_bytes(board, size, 4096, training=True)
    assert counted <= estimate_training_bytes(task, size, 1) <= max(3 * GIB, 2 * counted)


def build_pool(processes_max=1):
    gpus = (Gpu(0, "RTX", "GPU-a"),)
    grants = GpuAllocator(lambda _: 16, asyncio.get_running_loop().time, lambda: gpus, lambda: processes_max)
    return SelfplayGpuPool(grants, FakeLauncher(), lambda: 1.0)


async def start_process(pool, name, game="hex8_2p"):
    content = spec(selfplay(model=A)).model_dump_json().encode()
    return await pool.start(LaunchRequest(name, 1, "selfplay", content, Path(name)), game)


async def read_reports(process):
    return [report async for report in process.reports()]


@threadless
async def test_a_process_that_cannot_be_launched_frees_its_gpu():
    pool = build_pool()
    first = await start_process(pool, "first")
    second = await start_process(pool, "second")
    assert first.pid == 2
    with pytest.raises(ProcessLookupError, match="on standby"):
        _ = second.pid

    pool.launcher.full = True
    await first.stop(1)
    await read_reports(first)
    await read_reports(second)
    assert await second.wait() == JobExit(ExitCause.FAILED, None, None, "no memory", 0.0)
    with pytest.raises(LaunchError):
        await start_process(pool, "third")
    assert pool.grants.try_allocate("fourth", "selfplay")


@threadless
async def test_a_preempted_process_queues_last_and_keeps_its_counts_and_cpu_time():
    async def exit_after_5_cpu_seconds():
        return JobExit(ExitCause.STOPPED, 0, None, "", 5.0)

    pool = build_pool()
    pool.launcher.stuck = True
    first = await start_process(pool, "first")
    second = await start_process(pool, "second")
    reading = asyncio.create_task(read_reports(first))
    pool.grants.get("first").revoked = True
    await asyncio.sleep(1)
    child = pool.launcher.children[-1]
    child.wait = exit_after_5_cpu_seconds
    child.emit({"event": "device", "device": "GPU-a"})
    child.emit({"event": "shard"})
    child.emit({"event": "done", "games": 3})
    child.end()
    await asyncio.sleep(REPORT_EVERY_S + 1)
    assert pool.placement("second") == "GPU-a"
    assert first.usage() == JobUsage(0, 5.0, 0.0)

    await second.stop(1)
    await asyncio.sleep(1)
    child = pool.launcher.children[-1]
    child.wait = exit_after_5_cpu_seconds
    child.emit({"event": "done", "games": 4})
    child.end()
    assert await reading == [
        {"event": "shard"},
        *({"event": "progress", "games": 3, "standby": standby} for standby in (0, 1, 1)),
        {"event": "done", "games": 7, "standby": 0},
    ]
    assert (await first.wait()).cpu_s == 10
    await asyncio.sleep(1)
    assert child.stops == 0


@pytest.mark.parametrize(("games", "revoked"), [("aaa", []), ("ab", []), ("aab", ["0"]), ("abaa", ["1"]), ("abab", [])])
@threadless
async def test_each_rotation_takes_one_gpu_from_a_configuration_with_more_than_its_share(games, revoked):
    await asyncio.sleep(1000)
    pool = build_pool(processes_max=2)
    for number, game in enumerate(games):
        await start_process(pool, str(number), game)
    await asyncio.sleep(ROTATION_S - 1)
    assert [name for name in "01" if pool.placement(name) is None] == []
    await asyncio.sleep(1)
    assert [name for name in "01" if pool.placement(name) is None] == revoked
