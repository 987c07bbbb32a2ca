"""What the job manager does with one attempt: when it starts, stops, fails or returns to the queue."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from managers.jobs import job_manager
from managers.jobs.job_manager import parent_net_size
from managers.machine.gpu_probe import Gpu
from managers.state import commands
from managers.state.ports import ExitCause, LaunchError, LaunchMemoryError
from managers.state.records.jobs import SoloTrainingTime
from managers.state.records.tasks import TrainingHelperTask
from ringrift_core.errors import RulesError
from tests.support.builders.cluster_state import A, B, StateBuilder, canary, selfplay, training
from tests.support.system.threadless_loop import settle, threadless
from tests.unit.managers.jobs.test_job_manager import JobManagerHarness
from tests.unit.managers.jobs.test_spec_builder import job_of

RUN = training().model_copy(update={"size": "nano"})


class Node(JobManagerHarness):
    def __init__(self, root, group, **sections):
        self.cluster = StateBuilder("a")
        self.cluster.join()
        super().__init__(root, self.cluster, **sections)
        self.group = group
        self.failures = []
        self.manager.failure_listeners.append(self._record_failure)

    async def _record_failure(self, _job, process, reason):
        self.failures.append((process, reason))

    async def reconcile(self):
        self.manager.reconcile(self.cluster.state, self.group)
        await settle()

    async def assign(self, task, cores=1):
        name = self.cluster.enqueue(task, cores=cores)
        self.cluster.lease(name)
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
async def test_a_failed_launch_stops_the_other_processes_and_is_retried_unless_the_job_is_invalid(
    tmp_path, error, status, cause
):
    class OneProcessLauncher:
        async def start(self, request):
            if node.launcher.children:
                raise error("refused")
            return await node.launcher.start(request)

    async with running_node(tmp_path) as node:
        node.manager.launcher = OneProcessLauncher()
        job = node.job(await node.assign(selfplay(), cores=2))
        assert (job.status, job.cause, job.attempts) == (status, cause, 1)
        assert node.child.stops == 1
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
    ("machines", "gpus", "engine", "reason"),
    [
        (1, (), "diloco", "training.machines is 1 on this node"),
        ("auto", (Gpu(0, "RTX", "GPU-a", trouble="lost"),), "diloco", "no GPU is available"),
        ("auto", (), "ddp", "this node is not in training.trusted_network"),
    ],
)
@threadless
async def test_a_node_that_cannot_help_a_run_says_why(tmp_path, machines, gpus, engine, reason):
    async with running_node(tmp_path, training={"machines": machines}) as node:
        node.manager.gpus.devices = lambda: gpus
        name = await node.assign_helper(engine)
        assert node.failures == [(name, reason)]


@threadless
async def test_a_killed_canary_frees_its_gpu_at_once_and_is_requeued_after_the_backoff(tmp_path):
    async with running_node(tmp_path, jobs={"backoff_seconds": 20}) as node:
        node.manager.gpus.devices = lambda: (Gpu(0, "RTX", "GPU-a"),)
        node.cluster.force_promote(A)
        name = await node.assign(canary(A))
        assert node.manager.running[name].gpus == (0,)
        node.child.end(ExitCause.KILLED, "killed")
        await asyncio.sleep(19)
        assert (node.job(name).status, node.manager.gpus.get(name)) == ("running", None)
        assert node.failures == [(name, "killed")]
        await asyncio.sleep(2)
        assert node.job(name).status == "queued"


@threadless
async def test_selfplay_with_a_game_limit_keeps_its_gpu_and_frees_it_if_the_launch_fails(tmp_path):
    task = selfplay(model=A).model_copy(update={"games": 8})
    async with running_node(tmp_path) as node:
        node.manager.gpus.devices = lambda: (Gpu(0, "RTX", "GPU-a"),)
        node.launcher.full = True
        await node.assign(task)
        node.launcher.full = False
        name = await node.assign(task)
        assert node.child.order.gpu == "GPU-a"
        assert node.child.order.gpu_leases.is_dir()
        assert not node.manager.gpus.get(name).preemptible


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


def test_only_a_run_from_a_known_net_has_a_parent_size():
    cluster = StateBuilder()
    cluster.train_net(A)
    tasks = (training(parent=A), training(parent=B), training(), selfplay(model=A))
    assert [parent_net_size(job_of(task), cluster.state) for task in tasks] == ["nano", None, None, None]
