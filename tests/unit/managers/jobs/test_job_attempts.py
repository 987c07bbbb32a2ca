"""What the job manager does with one attempt: when it starts, stops, fails or returns to the queue."""

import asyncio
import json
from contextlib import asynccontextmanager

import pytest

from managers.jobs import job_manager
from managers.machine.gpu_probe import Gpu
from managers.state import commands
from managers.state.ports import ExitCause, LaunchError, LaunchMemoryError
from managers.state.records.jobs import SoloTrainingTime
from managers.state.records.tasks import TrainingHelperTask
from ringrift_core.errors import RulesError
from tests.support.builders.cluster_state import A, StateBuilder, canary, selfplay, training
from tests.support.system.threadless_loop import settle, threadless
from tests.unit.managers.jobs.test_job_manager import JobManagerHarness

RUN = training().model_copy(update={"size": "nano"})


class Node(JobManagerHarness):
    def __init__(self, root, group, **sections):
        self.cluster = StateBuilder("a")
        self.cluster.join()
        super().__init__(root, self.cluster, **sections)
        self.group = group
        self.failures = []
        self.manager.failure_listeners.append(self._record_failure)

    async def _record_failure(self, job, reason):
        self.failures.append((job.id, reason))

    async def reconcile(self):
        self.manager.reconcile(self.cluster.state, self.group)
        await settle()

    async def assign(self, task, cores=1, gpus=0):
        name = self.cluster.enqueue(task, cores=cores)
        self.cluster.lease(name, gpus=gpus)
        await self.reconcile()
        return name

    async def assign_helper(self, engine="diloco"):
        run = self.cluster.enqueue(RUN)
        fence = self.cluster.start_job(run, "b")
        self.cluster.do(
            commands.ReportSoloTrainingTime(job=run, fence=fence, pace=SoloTrainingTime(size="nano", alone_s=900))
        )
        return await self.assign(
            TrainingHelperTask(run=run, training=RUN, run_fence=fence, rank=1, world_size=2, engine=engine)
        )


@asynccontextmanager
async def running_node(root, **sections):
    async with asyncio.TaskGroup() as group:
        node = Node(root, group, **sections)
        yield node
        await node.manager.close(node.cluster.state)


@pytest.mark.parametrize(
    ("error", "status", "cause"),
    [(LaunchError, "queued", None), (LaunchMemoryError, "queued", "out_of_memory"), (RulesError, "failed", None)],
)
@threadless
async def test_a_failed_launch_is_retried_unless_the_job_is_invalid(tmp_path, error, status, cause):
    class RefusingLauncher:
        async def start(self, _request):
            raise error("refused")

    async with running_node(tmp_path) as node:
        node.manager.launcher = RefusingLauncher()
        job = node.job(await node.assign(selfplay()))
        assert (job.status, job.cause, job.attempts) == (status, cause, 1)
        assert node.failures == [(job.id, "refused")]


@threadless
async def test_a_job_that_is_cancelled_during_its_launch_is_stopped(tmp_path):
    class SlowLauncher:
        async def start(self, request):
            await asyncio.sleep(1)
            return await node.launcher.start(request)

    async with running_node(tmp_path) as node:
        node.manager.launcher = SlowLauncher()
        name = await node.assign(selfplay())
        assert node.manager.usage() == {}
        node.cluster.do(commands.Cancel(job=name, reason=""))
        await node.reconcile()
        await asyncio.sleep(2)
        assert not node.manager.running


@pytest.mark.parametrize(
    ("event", "cause", "reason"),
    [
        ("done", ExitCause.DONE, "reported an invalid result"),
        ("ready", ExitCause.DONE, "ended (done) without a result"),
        ("done", ExitCause.MEMORY, "ended (memory) without a result"),
        ("ready", ExitCause.KILLED, "ended (killed) without a result"),
    ],
)
@threadless
async def test_a_job_needs_a_clean_exit_and_a_valid_result(tmp_path, event, cause, reason):
    async with running_node(tmp_path) as node:
        name = await node.assign(selfplay())
        active = node.manager.running[name]
        node.child.emit({"event": event})
        node.child.end(cause)
        await settle()
        assert active.ended
        assert reason in node.job(name).reason
        assert (node.job(name).cause == "out_of_memory") == (cause is ExitCause.MEMORY)


@threadless
async def test_a_reassigned_job_restarts_under_its_new_fence(tmp_path):
    async with running_node(tmp_path) as node:
        name = await node.assign(selfplay())
        node.cluster.do(commands.RequeueJob(job=name, fence=node.job(name).fence, reason=""))
        fence = node.cluster.lease(name)
        await node.reconcile()
        await node.reconcile()
        assert node.child.order.fence == fence


@threadless
async def test_paused_selfplay_neither_runs_nor_starts_while_training_does(tmp_path):
    async with running_node(tmp_path) as node:
        await node.assign(selfplay())
        node.manager.selfplay_pause_reason = "no quorum"
        run = await node.assign(RUN)
        await node.assign(selfplay())
        assert list(node.manager.running) == [run]
        assert [job.id for job in node.manager.training_jobs] == [run]


@threadless
async def test_a_closing_node_returns_unstarted_jobs_and_starts_no_more(tmp_path):
    async with running_node(tmp_path) as node:
        unstarted = node.cluster.start_selfplay()
        await node.manager.close(node.cluster.state)
        assert node.job(unstarted).status == "queued"
        await node.assign(selfplay())
        assert not node.launcher.children


@threadless
async def test_a_helper_counts_as_started_once_ready_and_leaves_no_folder(tmp_path):
    async with running_node(tmp_path) as node:
        name = await node.assign_helper()
        for event, status in (("alive", "leased"), ("ready", "running"), ("ready", "running")):
            node.child.emit({"event": event})
            await settle()
            assert node.job(name).status == status
        assert len(node.consensus.bodies) == 1
        assert node.child.order.folder.exists()
    assert not node.child.order.folder.exists()


@pytest.mark.parametrize(
    ("machines", "engine", "reason"),
    [
        (1, "diloco", "training.machines is 1 on this node"),
        ("auto", "ddp", "this node is not in training.trusted_network"),
    ],
)
@threadless
async def test_a_node_that_cannot_help_a_run_says_why(tmp_path, machines, engine, reason):
    async with running_node(tmp_path, training={"machines": machines}) as node:
        name = await node.assign_helper(engine)
        assert node.failures == [(name, reason)]


@threadless
async def test_a_killed_canary_on_a_core_is_requeued_after_the_backoff(tmp_path):
    async with running_node(tmp_path, jobs={"backoff_seconds": 20}, node={"cores": 4}) as node:
        node.manager.gpus.devices = lambda: (Gpu(0, "RTX", "GPU-a"),)
        node.cluster.force_promote(A)
        name = await node.assign(canary(A))
        assert (node.manager.running[name].gpus, node.child.order.spare_cores) == ((), 4)
        node.child.end(ExitCause.KILLED, "killed")
        await asyncio.sleep(19)
        assert node.job(name).status == "running"
        assert node.failures == [(name, "killed")]
        await asyncio.sleep(2)
        assert node.job(name).status == "queued"


@threadless
async def test_a_job_frees_its_gpu_if_the_launch_fails_and_selfplay_gets_its_part_of_the_cores(tmp_path):
    async with running_node(tmp_path, node={"cores": 8}) as node:
        node.manager.gpus.devices = lambda: (Gpu(0, "RTX", "GPU-a"), Gpu(1, "RTX", "GPU-b"))
        node.launcher.full = True
        await node.assign(selfplay(model=A), gpus=1)
        node.launcher.full = False
        await node.assign(selfplay(model=A), gpus=1)
        assert node.child.order.gpu == "GPU-a"
        assert json.loads(node.child.order.spec)["threads"] == 4


@pytest.mark.parametrize("is_freed", [True, False])
@threadless
async def test_a_run_starts_only_when_the_previous_job_of_its_gpu_has_ended(tmp_path, is_freed):
    async with running_node(tmp_path) as node:
        node.manager.gpus.devices = lambda: (Gpu(0, "RTX", "GPU-a"),)
        playing = await node.assign(selfplay(model=A), gpus=1)
        run = await node.assign(RUN, gpus=1)
        await asyncio.sleep(10)
        assert len(node.launcher.children) == 1

        if is_freed:
            node.cluster.do(commands.Cancel(job=playing, reason=""))
            await node.reconcile()
        await asyncio.sleep(60)
        assert node.job(run).status == ("running" if is_freed else "queued")
        assert (node.child.name, node.child.order.gpu) == (run if is_freed else playing, "GPU-a")


@threadless
async def test_cleanup_spares_the_folders_of_live_local_and_recently_ended_jobs(tmp_path, monkeypatch):
    monkeypatch.setattr(job_manager, "FOLDERS_KEPT", 1)
    async with running_node(tmp_path) as node:
        assert node.manager.cleanup_completed_jobs(node.cluster.state) == ()
        stopping = await node.assign(selfplay())
        queued, newer, older = (node.cluster.enqueue(selfplay()) for _ in range(3))
        for name in (stopping, older, newer):
            node.cluster.do(commands.Cancel(job=name, reason=""))
        folder = node.manager.host.folder.jobs
        for name in (queued, newer, older, "forgotten", "own-1"):
            (folder / name).mkdir()

        assert node.manager.cleanup_completed_jobs(node.cluster.state) == ("forgotten", older)
        assert {path.name for path in folder.iterdir()} == {stopping, queued, newer, "own-1"}
