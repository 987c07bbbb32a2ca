"""A node runs one selfplay process on its GPU, makes room for training, and never moves a GPU's run to its cores."""

import asyncio
import json
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

import pytest

from managers.deciders.scheduling.job_resources import GPU_WAIT_S
from managers.jobs.gpu.allocator import GpuAllocator
from managers.jobs.gpu.memory_ledger import BATCHES_BYTES, COOLDOWN_S, GAMES_BYTES_MIN, estimate_training_bytes
from managers.jobs.gpu.selfplay_pool import REPORT_EVERY_S, TURN_S, SelfplayGpuPool
from managers.jobs.progress_summary import format_progress
from managers.jobs.spec_builder import GPU_PACK_S
from managers.machine.gpu_probe import Gpu
from managers.state.commands import Assign, Enqueue
from managers.state.ports import ExitCause, JobExit, JobUsage, LaunchError, LaunchRequest
from managers.state.records.jobs import JobStatus
from ringrift_core.units import GIB
from tests.fake_gpu.cost_model import process_bytes
from tests.support.builders.cluster_state import A, StateBuilder, selfplay, training
from tests.support.system.threadless_loop import threadless
from tests.unit.managers.jobs.gpu.test_allocator import HOST_SHARE
from tests.unit.managers.jobs.test_job_manager import FakeLauncher, JobManagerHarness, run
from tests.unit.managers.jobs.test_spec_builder import spec


@dataclass
class Machine:
    """A job manager whose processes use the memory of one GPU, which is probed every 4 s."""

    gib: int = 24
    process_gib: float = 0.6
    foreign_gib: float = 0.0
    exclusive: bool = False
    has_cuda: bool = True

    def begin(self, root, group):
        self.cluster, self.group, self.started, self.seconds = StateBuilder("a"), group, [], 0
        self.cluster.join(cores=16)
        self.grants = GpuAllocator(
            lambda _: 16, asyncio.get_running_loop().time, lambda: (self.gpu,), lambda: HOST_SHARE
        )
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
            self.gpu = Gpu(0, "RTX", "GPU-a", self.gib * GIB, int((self.gib - used) * GIB), exclusive=self.exclusive)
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


def test_one_process_gets_the_gpu_and_the_cores_and_memory_of_the_others(simulate):
    async def scenario(machine):
        name = await machine.play()
        (request,) = (child.order for child in machine.processes())
        assert (request.gpu, request.memory_bytes_max) == ("GPU-a", 40 * GIB)
        fields = json.loads(request.spec)
        assert (fields["threads"], fields["slots_max"], fields["pack_seconds"]) == (16, None, GPU_PACK_S)
        assert (fields["memory_bytes_max"], fields["gpu_memory_bytes_max"]) == (30 * GIB, 5 * GIB)
        assert machine.node.job(name).status is JobStatus.RUNNING
        assert "11 processes on standby" in format_progress("selfplay", machine.node.manager.running[name].progress)

    simulate(scenario, gib=12)


def test_selfplay_on_cores_has_one_thread_per_process(simulate):
    async def scenario(machine):
        await machine.play(cores=2)
        assert [json.loads(child.order.spec)["threads"] for child in machine.processes()] == [1, 1]

    simulate(scenario, foreign_gib=24)


def test_selfplay_that_cannot_be_preempted_gets_little_gpu_memory(simulate):
    async def scenario(machine):
        await machine.play(cores=1, games=100)
        assert json.loads(machine.processes()[0].order.spec)["gpu_memory_bytes_max"] == GAMES_BYTES_MIN

    simulate(scenario)


@pytest.mark.parametrize(("changes", "games_gib"), [({}, [5]), ({"size": "huge", "batch": 2048}, [5, 3])])
def test_selfplay_restarts_with_less_memory_only_for_a_run_that_outgrows_the_reserve(simulate, changes, games_gib):
    async def scenario(machine):
        await machine.play()
        machine.process_gib = 6.5
        await machine.train(**changes)
        assert [child.order.gpu for child in machine.processes("training")] == ["GPU-a"]
        specs = [json.loads(child.order.spec) for child in machine.started if child.order.kind == "selfplay"]
        assert [fields["gpu_memory_bytes_max"] / GIB for fields in specs] == games_gib

    simulate(scenario, gib=12)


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


def test_configurations_take_turns_on_a_gpu(simulate):
    async def scenario(machine):
        await machine.play(cores=1)
        await machine.play(cores=1, game="square8_4p")
        await machine.wait(TURN_S)
        assert [json.loads(child.order.spec)["game"] for child in machine.started] == ["hex8_2p", "square8_4p"]
        assert machine.processes() == machine.started[1:]

    simulate(scenario)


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


def build_pool(gpu_count=1):
    gpus = tuple(Gpu(index, "RTX", f"GPU-{'ab'[index]}") for index in range(gpu_count))
    grants = GpuAllocator(lambda _: 16, asyncio.get_running_loop().time, lambda: gpus, lambda: HOST_SHARE)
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
async def test_a_preempted_process_keeps_its_counts_and_cpu_time():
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


async def start_games(pool, games):
    """Start a process for each letter, which names its configuration. Return the names of the processes."""
    names = [f"{game}{number}" for number, game in enumerate(games)]
    for name in names:
        await start_process(pool, name, name[0])
    return names


async def list_playing_games(pool, names):
    """Let revoked processes exit, and return the configurations that then have a GPU."""
    for _ in range(3):
        for name in names:
            pool.placement(name)
            pool.requeue_if_revoked(name)
        await asyncio.sleep(1)
    return [name[0] for name in names if pool.placement(name)]


@pytest.mark.parametrize(
    ("games", "gpu_count", "turns", "expected"),
    [
        ("abcdefghijkl", 1, 12, dict.fromkeys("abcdefghijkl", 1)),
        ("abcdefghijkl", 2, 12, dict.fromkeys("abcdefghijkl", 2)),
        ("aaaaaaab", 1, 16, {"a": 14, "b": 2}),
        ("aabb", 2, 4, {"a": 5, "b": 3}),
    ],
)
@threadless
async def test_a_configuration_gets_turns_in_proportion_to_its_processes(games, gpu_count, turns, expected):
    pool = build_pool(gpu_count)
    names = await start_games(pool, games)
    counts = Counter()
    for _ in range(turns):
        counts.update(await list_playing_games(pool, names))
        await asyncio.sleep(TURN_S)
    assert counts == expected


@threadless
async def test_the_only_configuration_keeps_its_process():
    pool = build_pool()
    await start_games(pool, "aaa")
    await asyncio.sleep(TURN_S)
    assert pool.placement("a0") == "GPU-a"


@pytest.mark.parametrize(("played_s", "next_game"), [(0.4 * TURN_S, "b"), (0.6 * TURN_S, "a")])
@threadless
async def test_a_turn_that_the_leader_cuts_short_is_repeated(played_s, next_game):
    pool = build_pool()
    names = await start_games(pool, "aabb")
    await asyncio.sleep(TURN_S)
    assert await list_playing_games(pool, names) == ["b"]
    await asyncio.sleep(played_s)
    pool.remove("b3")
    assert await list_playing_games(pool, names[:3]) == [next_game]
