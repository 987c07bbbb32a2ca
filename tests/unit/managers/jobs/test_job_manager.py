"""The jobs of a node run, and no others; what they report becomes known, whatever it is."""

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from managers.jobs.gpu.allocator import GpuAllocator
from managers.jobs.job_manager import END_S, PAUSED_STOP_S, JobManager, NodeIdentity
from managers.jobs.node_context import THREADS_PER_GPU
from managers.machine.gpu_probe import Gpu
from managers.machine.node_folder import NodeFolder
from managers.runtime.live_settings import LiveSettings
from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.commands import (
    Assign,
    Cancel,
    CommandEnvelope,
    CommandPayload,
    Enqueue,
    Fail,
    HaltAll,
    RequeueJob,
    ResumeAll,
    decode,
)
from managers.state.ports import (
    ExitCause,
    JobExit,
    JobInputs,
    JobMessage,
    JobUsage,
    LaunchError,
    LaunchRequest,
    LeftoverJob,
    NoOpInputFetcher,
)
from managers.state.proposer import Proposer
from managers.state.records.jobs import Job
from managers.state.records.tasks import CanaryTask
from managers.state.state_machine import StateMachine
from ringrift_core.errors import StorageError
from tests.support.builders.cluster_state import GAME, A, B, StateBuilder, selfplay, training
from tests.support.builders.settings import build_settings
from tests.support.system.virtual_time import run_virtual
from tests.unit.managers.split_gauntlet_state import PLAYED as PART
from tests.unit.managers.split_gauntlet_state import SplitGauntletState

TURNS_MAX = 200_000  # of the loop, until something has come true
PLAYED = {"event": "done", "written_games": 8, "written_samples": 240}
STUCK_S = 1e6


@dataclass(slots=True)
class State:
    """A consensus over a cluster that was made elsewhere; it refuses to write what it is told to refuse."""

    cluster: StateBuilder
    refuses: Callable[[CommandPayload], bool] = lambda _: False
    bodies: list[CommandPayload] = field(default_factory=list)  # that were asked for
    slow_s: float = 0.0  # that a write takes

    @property
    def state(self) -> ClusterState:
        return self.cluster.state

    @property
    def version(self) -> int:
        return self.state.seq

    async def propose(self, body: bytes, timeout_s: float) -> CommandResult:
        command: CommandEnvelope = decode(body)
        self.bodies.append(command.body)
        await asyncio.sleep(self.slow_s)
        if self.refuses(command.body):
            raise StorageError("the disk is full")
        self.cluster.state, result = StateMachine().apply(self.state, body)
        return result

    async def changed(self, version: int, timeout_s: float) -> int:
        raise NotImplementedError


class FakeChild:
    """A process that reports and ends as it is told."""

    def __init__(self, order: LaunchRequest, *, stuck: bool) -> None:
        self.name, self.pid, self.order, self._stuck = order.name, 2, order, stuck
        self.stops = 0
        self._reports: asyncio.Queue[JobMessage | None] = asyncio.Queue()
        self._ended: asyncio.Future[JobExit] = asyncio.get_running_loop().create_future()

    def emit(self, report: JobMessage) -> None:
        self._reports.put_nowait(report)

    def end(self, cause: ExitCause = ExitCause.DONE, error: str = "", code: int = 0) -> None:
        self._reports.put_nowait(None)
        self._ended.set_result(JobExit(cause, code, None, error, 0.0, out_of_memory=cause is ExitCause.MEMORY))

    async def reports(self) -> AsyncIterator[JobMessage]:
        while (report := await self._reports.get()) is not None:
            yield report

    async def wait(self) -> JobExit:
        return await asyncio.shield(self._ended)

    async def stop(self, grace_s: float) -> None:
        self.stops += 1
        if not self._ended.done() and not self._stuck:
            self.end(ExitCause.STOPPED)

    def usage(self) -> JobUsage:
        return JobUsage(0, 0.0, 0.0)


@dataclass(slots=True)
class FakeLauncher:
    """Starts such processes."""

    children: list[FakeChild] = field(default_factory=list)
    stuck: bool = False  # they do not end when they are told to
    full: bool = False  # no process can be started

    async def start(self, order: LaunchRequest) -> FakeChild:
        if self.full:
            raise LaunchError("no memory")
        self.children.append(FakeChild(order, stuck=self.stuck))
        return self.children[-1]

    async def sweep(self) -> list[LeftoverJob]:
        return []


class JobManagerHarness:
    """A job manager with all that is around it."""

    def __init__(
        self, root: Path, cluster: StateBuilder, inputs: JobInputs | None = None, name="a", grants=None, **sections: Any
    ) -> None:
        self.consensus = State(cluster)
        self.launcher = FakeLauncher()
        self.reports: list[JobMessage] = []
        self.manager = JobManager(
            NodeIdentity(name, 1),
            LiveSettings(build_settings(**sections)),
            NodeFolder(root),
            self.launcher,
            lambda client: Proposer(self.consensus, f"{name}/1/{client}", lambda: cluster.now),
            lambda _, report: self.reports.append(report),
            grants or GpuAllocator(),
        )
        self.inputs = inputs or NoOpInputFetcher()
        self.machine = SimpleNamespace(unschedulable=None)

    @property
    def child(self) -> FakeChild:
        return self.launcher.children[-1]

    def job(self, name: str) -> Job:
        job = self.consensus.state.jobs.get(name)
        assert job is not None
        return job

    async def started(self, group: asyncio.TaskGroup, children: int = 1) -> FakeChild:
        """What it should have is running."""
        self.manager.reconcile(self.consensus.state, group, self.inputs)
        await until(lambda: len(self.launcher.children) == children)
        return self.child


async def until(true: Callable[[], bool]) -> None:
    for _ in range(TURNS_MAX):
        if true():
            return
        await asyncio.sleep(0)
    raise AssertionError("it does not come true")


def run(main: Callable[[asyncio.TaskGroup], Coroutine[Any, Any, None]]) -> None:
    async def grouped() -> None:
        async with asyncio.TaskGroup() as group:
            await main(group)

    run_virtual(grouped())


@pytest.fixture
def cluster() -> StateBuilder:
    made = StateBuilder("a")
    made.join()
    return made


def assigned(cluster: StateBuilder, name: str) -> str:
    cluster.start_job(name)
    return name


def test_a_job_that_is_done_is_completed(tmp_path: Path, cluster: StateBuilder):
    node, name = JobManagerHarness(tmp_path, cluster), assigned(cluster, cluster.enqueue(selfplay()))

    async def main(group: asyncio.TaskGroup) -> None:
        child = await node.started(group)
        child.emit(dict(PLAYED))
        child.end()
        await until(lambda: not node.manager.running)
        assert node.job(name).status == "succeeded"
        assert node.reports == [PLAYED]

    run(main)


def test_a_job_that_could_not_be_given_back_goes_on_after_the_halt_and_is_completed(
    tmp_path: Path, cluster: StateBuilder
):
    """It is run again under its fence; commands of the second run are no repetitions of those of the first."""
    node, name = JobManagerHarness(tmp_path, cluster), cluster.enqueue(selfplay())
    cluster.do(Assign(job=name, node="a", session=1))

    async def main(group: asyncio.TaskGroup) -> None:
        await node.started(group)
        await until(lambda: node.job(name).status == "running")
        node.consensus.refuses = lambda body: body.kind == "release"
        cluster.do(HaltAll(by="people", reason="a look"))
        node.manager.reconcile(cluster.state, group, node.inputs)
        await until(lambda: not node.manager.running)
        node.consensus.refuses = lambda _: False
        cluster.do(ResumeAll(by="people"))
        child = await node.started(group, 2)
        child.emit(dict(PLAYED))
        child.end()
        await until(lambda: not node.manager.running)
        assert node.job(name).status == "succeeded"

    run(main)


def test_in_a_pause_jobs_are_given_back_at_once_and_new_ones_do_not_begin(tmp_path: Path, cluster: StateBuilder):
    node, name = JobManagerHarness(tmp_path, cluster), assigned(cluster, cluster.enqueue(selfplay()))

    async def main(group: asyncio.TaskGroup) -> None:
        child = await node.started(group)
        other = assigned(cluster, cluster.enqueue(selfplay()))
        node.manager.pause_reason, node.manager.is_owner_waiting = "paused for its owner", True
        node.manager.reconcile(cluster.state, group, node.inputs)
        await until(lambda: not node.manager.running)
        assert [(node.job(it).status, node.job(it).reason) for it in (name, other)] == [
            ("queued", node.manager.pause_reason)
        ] * 2
        assert child.stops == len(node.launcher.children) == 1

    run(main)


def test_a_pause_leaves_jobs_that_are_ending_already_less_time(tmp_path: Path, cluster: StateBuilder):
    node, name = JobManagerHarness(tmp_path, cluster), assigned(cluster, cluster.enqueue(selfplay()))
    node.launcher.stuck = True

    async def main(group: asyncio.TaskGroup) -> None:
        child = await node.started(group)
        cluster.do(Cancel(job=name, reason="selfplay has switched to another net"))
        node.manager.reconcile(cluster.state, group, node.inputs)
        await until(lambda: child.stops == 1)
        assert node.manager.stop_timeout_s == 15
        node.manager.pause_reason, node.manager.is_owner_waiting = "paused for its owner", True
        for _ in range(3):
            node.manager.reconcile(cluster.state, group, node.inputs)
        await until(lambda: child.stops == 2)
        assert node.manager.stop_timeout_s == PAUSED_STOP_S
        child.end(ExitCause.STOPPED)

    run(main)


@pytest.mark.parametrize(("device", "found"), [("GPU-a", False), ("cpu", True)])
def test_a_net_that_does_not_compute_on_the_granted_gpu_is_found(
    tmp_path: Path, cluster: StateBuilder, caplog, device: str, found: bool
):
    cluster.add_champion(A)
    node = JobManagerHarness(tmp_path, cluster)
    node.manager.gpus.devices = lambda: (Gpu(0, "H100", "GPU-a"),)
    name = cluster.enqueue(selfplay(model=A))
    cluster.start_job(name, gpus=1)
    other = assigned(cluster, cluster.enqueue(selfplay()))

    async def main(group: asyncio.TaskGroup) -> None:
        await node.started(group, 2)
        assert {it.order.name: it.order.gpu for it in node.launcher.children} == {name: "GPU-a", other: None}
        child = next(it for it in node.launcher.children if it.name == name)
        child.emit({"event": "device", "device": device})
        running = node.manager.running[name]
        await until(lambda: running.device == device)
        assert running.gpu == 0
        await until(lambda: node.job(name).status == ("queued" if found else "running"))
        assert ("install a CUDA build" in node.manager.device_mismatch) == found
        assert ("is running on CPU cores" in caplog.text) == found
        for it in (running.child for running in node.manager.running.values()):
            it.end(ExitCause.FAILED, "it broke")

    run(main)


@pytest.mark.parametrize(("games", "wins"), [(0, 0), (64, -1), (10**30, 1), (True, True)])
def test_a_report_that_qualifies_nobody_hurts_nobody(tmp_path: Path, cluster: StateBuilder, games: int, wins: int):
    cluster.add_champion(A)
    cluster.add_candidate(B)
    node, name = JobManagerHarness(tmp_path, cluster), assigned(cluster, cluster.gauntlet().id)

    async def main(group: asyncio.TaskGroup) -> None:
        child = await node.started(group)
        child.emit({"event": "qualified", "games": games, "wins": wins})
        child.end(ExitCause.FAILED, "it broke")
        await until(lambda: not node.manager.running)
        assert (node.job(name).status, node.job(name).reason) == ("queued", "it broke")
        assert cluster.learner().current == A

    run(main)


def test_a_part_is_run_within_its_limits_and_completed(tmp_path: Path):
    cluster = SplitGauntletState()
    cluster.member("b")
    whole = cluster.gauntlet()
    cluster.do(RequeueJob(job=whole.id, fence=cluster.fence, reason="to another node"))
    cluster.start_job(whole.id, "b")
    part = cluster.part()
    node, name = JobManagerHarness(tmp_path, cluster), assigned(cluster, part)

    async def main(group: asyncio.TaskGroup) -> None:
        child = await node.started(group)
        assert child.order.kind == "part"
        assert (child.order.memory_bytes_max or 0) >= 4 << 30
        child.emit({"event": "done", "sha256": "d" * 64, "games": 64})
        child.end()
        await until(lambda: not node.manager.running)
        assert node.job(name).outcome == PART

    run(main)


def test_a_part_that_a_gauntlet_refuses_is_named_in_the_log_in_one_line(tmp_path: Path, cluster: StateBuilder, caplog):
    cluster.add_candidate(B)
    node, name = JobManagerHarness(tmp_path, cluster), assigned(cluster, cluster.gauntlet().id)

    async def main(group: asyncio.TaskGroup) -> None:
        child = await node.started(group)
        child.emit({"event": "refused", "part": "ab.json", "reason": "it is\nno part" + "!" * 1000})
        child.end(ExitCause.FAILED, "it broke")
        await until(lambda: not node.manager.running)

    run(main)
    (line,) = (it.getMessage() for it in caplog.records if "ab.json" in it.getMessage())
    assert line.startswith(f"gauntlet {name}: part ab.json was rejected: it is")
    assert "\n" not in line
    assert len(line) < 600


@pytest.mark.parametrize(
    ("cause", "gpu_fails"),
    [(None, False), (ExitCause.KILLED, False), (ExitCause.FAILED, True), (ExitCause.FAILED, False)],
)
def test_a_canary_that_the_machine_hindered_says_nothing_of_the_champion(
    tmp_path: Path, cluster: StateBuilder, cause: ExitCause | None, gpu_fails: bool
):
    cluster.add_champion(A)
    task = CanaryTask(game=GAME, model=A, opponents=("heuristic",), number=0, games=16, seed=1)
    name = assigned(cluster, cluster.do(Enqueue(task=task, priority=90)).job or "")
    node = JobManagerHarness(tmp_path, cluster)
    node.launcher.full = cause is None

    async def main(group: asyncio.TaskGroup) -> None:
        if cause is None:
            node.manager.reconcile(cluster.state, group, node.inputs)
        else:
            child = await node.started(group)
            if gpu_fails:
                child.emit({"event": "device_failed"})
            child.end(cause, "it broke")
        await asyncio.wait({node.manager.running[name].task})  # a pause takes no time
        failed = cause is ExitCause.FAILED and not gpu_fails
        assert (node.job(name).status, node.job(name).attempts) == ("queued", int(failed))
        assert [it.failed for it in cluster.learner().job_games] == [16] * failed

    run(main)


def test_the_pause_before_another_attempt_ends(tmp_path: Path, cluster: StateBuilder):
    """However patient the settings are: a pause that no command can say would end the node."""
    node = JobManagerHarness(tmp_path, cluster, jobs={"backoff_seconds": 3600, "attempts_max": 100})
    name = cluster.do(Enqueue(task=selfplay(), priority=50, attempts_max=100)).job or ""
    for _ in range(12):
        cluster.advance(1e6)
        cluster.do(Fail(job=name, fence=cluster.start_job(name), reason="it broke"))
    cluster.advance(1e6)
    cluster.start_job(name)

    async def main(group: asyncio.TaskGroup) -> None:
        (await node.started(group)).end(ExitCause.FAILED, "it broke")
        await until(lambda: not node.manager.running)
        assert node.job(name).not_before == cluster.now + 86_400

    run(main)


def test_a_node_ends_while_its_log_cannot_be_written(tmp_path: Path, cluster: StateBuilder):
    node = JobManagerHarness(tmp_path, cluster)
    assigned(cluster, cluster.enqueue(selfplay()))

    async def main(group: asyncio.TaskGroup) -> None:
        child = await node.started(group)
        node.consensus.refuses = lambda _: True
        child.end(ExitCause.FAILED, "it broke")
        await until(lambda: len(node.consensus.bodies) > 0)
        async with asyncio.timeout(STUCK_S):
            await node.manager.close(cluster.state)
        assert not node.manager.running

    run(main)


def test_a_node_that_ends_waits_for_a_write_that_can_come_and_not_for_one_that_cannot(
    tmp_path: Path, cluster: StateBuilder
):
    ends: dict[str, float] = {}

    async def end(node: JobManagerHarness, trouble: str) -> None:
        async with asyncio.TaskGroup() as group:
            await node.started(group)
            began_s = asyncio.get_running_loop().time()
            await node.manager.close(cluster.state, lambda: trouble)
            ends[trouble] = asyncio.get_running_loop().time() - began_s

    for trouble in ("", "no majority"):
        assigned(cluster, cluster.enqueue(selfplay()))
        node = JobManagerHarness(tmp_path, cluster)
        node.consensus.slow_s = 20.0
        run_virtual(end(node, trouble))
    assert 20.0 <= ends[""] <= 20.0 + 2 * END_S
    assert ends["no majority"] <= 2 * END_S


def test_a_node_ends_although_a_process_does_not(tmp_path: Path, cluster: StateBuilder):
    node = JobManagerHarness(tmp_path, cluster)
    node.launcher.stuck = True
    name = assigned(cluster, cluster.enqueue(selfplay()))

    async def main(group: asyncio.TaskGroup) -> None:
        await node.started(group)
        await until(lambda: node.manager.running[name].child is not None)
        async with asyncio.timeout(STUCK_S):
            await node.manager.close(cluster.state)
        assert not node.manager.running

    run(main)


@pytest.mark.parametrize(
    ("parent", "gpus", "threads"), [(None, 0, 9), (A, 0, 2), (A, 1, THREADS_PER_GPU), (A, 2, 2 * THREADS_PER_GPU)]
)
def test_a_first_run_and_one_on_gpus_may_have_more_threads_than_cores(
    tmp_path: Path, cluster: StateBuilder, parent, gpus, threads
):
    task = training(parent=parent).model_copy(update={"size": None if parent else "nano", "batch": 2048})
    cluster.lease(cluster.enqueue(task, cores=2), gpus=gpus)
    node = JobManagerHarness(tmp_path, cluster, training={"bootstrap_threads": 9})
    node.manager.gpus.devices = lambda: tuple(Gpu(it, "H100", f"GPU-{it}") for it in range(gpus))

    async def main(group: asyncio.TaskGroup) -> None:
        child = await node.started(group)
        assert child.order.cores == 2
        assert f'"threads":{threads}}}'.encode() in child.order.spec
        child.end(ExitCause.FAILED, "it broke")
        await until(lambda: not node.manager.running)

    run(main)


def test_a_job_is_granted_no_more_cores_than_the_node_has(tmp_path: Path, cluster: StateBuilder, caplog):
    node, name = JobManagerHarness(tmp_path, cluster), assigned(cluster, cluster.enqueue(training(parent=A), cores=64))

    async def main(group: asyncio.TaskGroup) -> None:
        child = await node.started(group)
        assert child.order.cores == 4
        assert b'"threads":4' in child.order.spec
        child.end(ExitCause.FAILED, "it broke")
        await until(lambda: not node.manager.running)

    run(main)
    assert f"{name} requested 64 cores; limited to the 4 on this node" in caplog.text


class Inputs:
    """What a job needs, when it comes."""

    def __init__(self, error: str = "") -> None:
        self.error = error
        self.come = asyncio.Event()
        self.ended = ""

    async def fetch(self, job: Job) -> None:
        try:
            await self.come.wait()
        finally:
            self.ended = job.id
        if self.error:
            raise LaunchError(self.error)


def test_a_job_starts_when_what_it_needs_is_here(tmp_path: Path, cluster: StateBuilder):
    node = JobManagerHarness(tmp_path, cluster)
    node.inputs = inputs = Inputs()
    assigned(cluster, cluster.do(Enqueue(task=selfplay(), priority=50)).job or "")

    async def main(group: asyncio.TaskGroup) -> None:
        node.manager.reconcile(cluster.state, group, node.inputs)
        for _ in range(20):
            await asyncio.sleep(0)
        assert node.launcher.children == []
        inputs.come.set()
        (await node.started(group)).end(ExitCause.FAILED, "enough")
        await until(lambda: not node.manager.running)

    run(main)


def test_a_net_that_nobody_has_hinders_the_job_and_says_nothing_of_a_champion(tmp_path: Path, cluster: StateBuilder):
    cluster.add_champion(A)
    task = CanaryTask(game=GAME, model=A, opponents=("heuristic",), number=0, games=16, seed=1)
    name = assigned(cluster, cluster.do(Enqueue(task=task, priority=90)).job or "")
    node = JobManagerHarness(tmp_path, cluster)
    node.inputs = inputs = Inputs("net aaaa was not found on n2")
    inputs.come.set()

    async def main(group: asyncio.TaskGroup) -> None:
        node.manager.reconcile(cluster.state, group, node.inputs)
        await asyncio.wait({node.manager.running[name].task})
        job = node.job(name)
        assert (job.status, job.attempts, job.reason) == ("queued", 0, "net aaaa was not found on n2")
        assert node.launcher.children == []

    run(main)


def test_a_job_that_is_taken_away_while_its_inputs_come_stops_at_once(tmp_path: Path, cluster: StateBuilder):
    node = JobManagerHarness(tmp_path, cluster)
    node.inputs = inputs = Inputs()
    name = assigned(cluster, cluster.do(Enqueue(task=selfplay(), priority=50)).job or "")

    async def main(group: asyncio.TaskGroup) -> None:
        node.manager.reconcile(cluster.state, group, node.inputs)
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        cluster.do(HaltAll(by="a person", reason="enough"))
        node.manager.reconcile(cluster.state, group, node.inputs)
        await until(lambda: not node.manager.running)
        assert inputs.ended == name
        assert node.launcher.children == []
        assert node.job(name).status == "queued"

    run(main)


def test_a_run_is_requeued_when_its_network_is_no_longer_trusted(tmp_path: Path, cluster: StateBuilder):
    node = JobManagerHarness(tmp_path, cluster, training={"trusted_network": "127.0.0.0/8"})
    name = assigned(cluster, cluster.enqueue(training().model_copy(update={"size": "nano"})))

    async def main(group: asyncio.TaskGroup) -> None:
        assert b"127.0.0.0/8" in (await node.started(group)).order.spec
        node.manager.host = JobManagerHarness(tmp_path, cluster).manager.host
        node.manager.reconcile(cluster.state, group)
        await until(lambda: not node.manager.running)

    run(main)
    assert (node.job(name).status, node.job(name).attempts) == ("queued", 0)


def test_secrets_in_a_failure_do_not_reach_the_state(tmp_path, cluster):
    node = JobManagerHarness(tmp_path, cluster)
    node.manager.secrets = lambda: ["own-value"]
    name = assigned(cluster, cluster.enqueue(selfplay()))

    async def main(group):
        await node.started(group, 1)
        node.launcher.children[0].end(ExitCause.FAILED, "own-value refused by https://me:word@host")
        await until(lambda: name not in node.manager.running)
        assert "*** refused by https://***@host" in cluster.state.model_dump_json()

    run(main)
