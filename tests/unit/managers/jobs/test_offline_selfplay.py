"""A node that nobody can give a job to plays on by itself, where it has played, for six hours and no longer."""

import asyncio
import json
from pathlib import Path

import pytest

from managers.jobs.offline_selfplay import (
    JOB_PREFIX,
    OFFLINE_MAX_S,
    RETRY_S,
    START_DELAY_S,
    NoQuorumSelfplay,
    latest_selfplay_task,
)
from managers.machine.gpu_probe import Gpu
from managers.machine.node_folder import NodeFolder
from managers.runtime.unschedulable_reasons import (
    DISK_PRESSURE,
    unschedulable_condition,
)
from managers.state.commands import Cancel, Drain, HaltAll
from managers.state.ports import ExitCause
from tests.support.builders.cluster_state import GAME, OTHER_GAME, A, B, StateBuilder, selfplay
from tests.support.system.threadless_loop import threadless
from tests.unit.managers.jobs.test_job_manager import FakeChild, JobManagerHarness, assigned, run, until

TROUBLE = "the raft process has not responded for 11 s"


class Alone(JobManagerHarness):
    """A node with a core, whose consensus has trouble at times."""

    def __init__(self, root: Path, cluster: StateBuilder) -> None:
        super().__init__(root, cluster)
        self.now = 0.0
        self.own = NoQuorumSelfplay(self.manager, self.machine, lambda: self.now)

    async def look(self, group: asyncio.TaskGroup, trouble: str = TROUBLE, after_s: float = 0.0) -> None:
        self.now += after_s
        await self.own.start_or_stop_processes(self.consensus.state, trouble, group)

    @property
    def played(self) -> list[FakeChild]:
        """Its own processes, ended ones too."""
        return [it for it in self.launcher.children if it.name.startswith(JOB_PREFIX)]


@pytest.fixture
def cluster() -> StateBuilder:
    made = StateBuilder("a")
    made.join(cores=1)
    return made


async def begun(node: Alone, group: asyncio.TaskGroup) -> FakeChild:
    """Its job has ended, and it plays on."""
    child = await node.started(group)
    node.consensus.refuses = lambda _: True
    child.end(ExitCause.FAILED, "killed")
    await until(lambda: all(it.ended for it in node.manager.running.values()))
    await node.look(group)
    await node.look(group, after_s=START_DELAY_S)
    (own,) = node.played
    return own


def net_of(child: FakeChild) -> Path:
    """The file that its model leads to."""
    return Path(json.loads(child.order.spec)["model"]).readlink()


async def over(node: Alone) -> None:
    """What is told to the state can be written again."""
    node.consensus.refuses = lambda _: False
    await asyncio.wait([it.task for it in node.manager.running.values()])
    await node.own.close()


def test_a_core_whose_job_has_ended_goes_on_with_the_same_net_and_ends_when_there_is_a_majority(
    tmp_path: Path, cluster: StateBuilder
):
    node, name = Alone(tmp_path, cluster), assigned(cluster, cluster.enqueue(selfplay()))

    async def main(group: asyncio.TaskGroup) -> None:
        own = await begun(node, group)
        assert own.order.kind == "selfplay"
        assert own.order.folder == NodeFolder(tmp_path).job(own.name)
        own.emit({"event": "progress", "games": 7})
        await asyncio.sleep(0)
        await node.look(group, after_s=1.0)
        (wait,) = node.own.waits
        assert wait.message == f"playing independently (7 games): {TROUBLE}"
        assert len(node.played) == 1, "a node with one core has one"
        await node.look(group, trouble="")
        assert own.stops == 1
        await until(lambda: not node.own.processes and not own.order.folder.exists())
        await over(node)
        assert node.job(name).attempts == 1

    run(main)


def test_its_net_computes_on_the_gpu_of_the_job_before_it(tmp_path: Path, cluster: StateBuilder):
    cluster.add_champion(A)
    node = Alone(tmp_path, cluster)
    node.manager.gpus.devices = lambda: (Gpu(0, "H100", "GPU-a"),)
    cluster.start_job(cluster.enqueue(selfplay(model=A)), gpus=1)

    async def main(group: asyncio.TaskGroup) -> None:
        own = await begun(node, group)
        assert own.order.gpu == "GPU-a"
        assert node.manager.gpus.try_allocate("another") == ()
        await over(node)
        assert node.manager.gpus.try_allocate("another")

    run(main)


def test_it_plays_with_the_net_that_the_job_has_changed_to(tmp_path: Path, cluster: StateBuilder):
    cluster.train_net(A)
    node = Alone(tmp_path, cluster)
    assigned(cluster, cluster.enqueue(selfplay(model=A)))
    cluster.train_net(B)
    NodeFolder(tmp_path).net(B).parent.mkdir(parents=True)
    NodeFolder(tmp_path).net(B).write_bytes(b"a net")

    async def main(group: asyncio.TaskGroup) -> None:
        assert net_of(await begun(node, group)) == NodeFolder(tmp_path).net(B)
        await over(node)

    run(main)


def test_what_runs_is_left_alone_and_short_troubles_begin_nothing(tmp_path: Path, cluster: StateBuilder):
    node = Alone(tmp_path, cluster)
    assigned(cluster, cluster.enqueue(selfplay()))

    async def main(group: asyncio.TaskGroup) -> None:
        child = await node.started(group)
        await node.look(group)
        await node.look(group, after_s=OFFLINE_MAX_S / 2)
        assert not node.played
        child.end(ExitCause.FAILED, "killed")
        await until(lambda: not node.manager.running)
        await node.look(group, trouble="")
        await node.look(group)
        await node.look(group, after_s=START_DELAY_S / 2)
        assert not node.played

    run(main)


def test_after_six_hours_nothing_is_played_and_given_selfplay_rests_until_there_is_a_majority(
    tmp_path: Path, cluster: StateBuilder
):
    node = Alone(tmp_path, cluster)
    cluster.start_job(cluster.enqueue(selfplay()))

    async def main(group: asyncio.TaskGroup) -> None:
        child = await node.started(group)
        node.consensus.refuses = lambda _: True
        await node.look(group)
        await node.look(group, after_s=OFFLINE_MAX_S)
        node.manager.reconcile(cluster.state, group)
        await until(lambda: child.stops == 1 and not node.manager.running)
        node.manager.reconcile(cluster.state, group)
        assert not node.manager.running
        assert not node.played
        node.consensus.refuses = lambda _: False
        await node.look(group, trouble="")
        await node.started(group, 2)
        node.child.end()
        await until(lambda: not node.manager.running)

    run(main)


def test_own_games_end_after_six_hours(tmp_path: Path, cluster: StateBuilder):
    node = Alone(tmp_path, cluster)
    cluster.start_job(cluster.enqueue(selfplay()))

    async def main(group: asyncio.TaskGroup) -> None:
        own = await begun(node, group)
        await node.look(group, after_s=OFFLINE_MAX_S)
        assert own.stops == 1
        await until(lambda: not node.own.processes)
        await over(node)

    run(main)


@pytest.mark.parametrize("why", ["halted", "draining", "unfit"])
def test_where_nothing_should_be_played_nothing_is(tmp_path: Path, cluster: StateBuilder, why: str):
    node, name = Alone(tmp_path, cluster), cluster.enqueue(selfplay())
    cluster.start_job(name)
    cluster.do(Cancel(job=name, reason="its time is over"))
    if why == "halted":
        cluster.do(HaltAll(by="people", reason="a look"))
    if why == "draining":
        cluster.do(Drain(node="a"))
    node.machine.unschedulable = unschedulable_condition(DISK_PRESSURE, "full") if why == "unfit" else None

    async def main(group: asyncio.TaskGroup) -> None:
        await node.look(group)
        await node.look(group, after_s=START_DELAY_S)
        assert not node.played

    run(main)


def test_one_that_fails_is_begun_again_after_a_while(tmp_path: Path, cluster: StateBuilder):
    node = Alone(tmp_path, cluster)
    cluster.start_job(cluster.enqueue(selfplay()))

    async def main(group: asyncio.TaskGroup) -> None:
        own = await begun(node, group)
        own.end(ExitCause.FAILED, "no memory")
        await until(lambda: not node.own.processes)
        await node.look(group, after_s=1.0)
        assert len(node.played) == 1
        await node.look(group, after_s=60.0)
        assert len({it.name for it in node.played}) == 2, "a name, and so a seed, comes once"
        await over(node)

    run(main)


def test_folders_of_an_earlier_life_are_removed(tmp_path: Path, cluster: StateBuilder):
    node, left = Alone(tmp_path, cluster), NodeFolder(tmp_path).job(f"{JOB_PREFIX}-a-0-1")
    left.mkdir(parents=True)

    async def main(group: asyncio.TaskGroup) -> None:
        await node.look(group, trouble="")
        assert not left.exists()

    run(main)


def end_selfplay(cluster, task, node="a"):
    name = cluster.enqueue(task)
    cluster.start_job(name, node)
    cluster.do(Cancel(job=name, reason=""))


@pytest.mark.parametrize(
    ("task", "has_current_net", "played"),
    [(selfplay(), True, ["heuristic"]), (selfplay(model=A), False, [A]), (selfplay(OTHER_GAME), True, [])],
)
@threadless
async def test_only_an_active_game_continues_and_only_a_net_is_replaced_by_one_that_is_here(
    tmp_path, cluster, task, has_current_net, played
):
    cluster.configure({"games": (GAME,)})
    end_selfplay(cluster, task)
    end_selfplay(cluster, selfplay(model="random"), "b")
    cluster.train_net(B)
    assert latest_selfplay_task(cluster.state, "a") == task
    if has_current_net:
        NodeFolder(tmp_path).net(B).mkdir(parents=True)
    node = Alone(tmp_path, cluster)
    async with asyncio.TaskGroup() as group:
        await node.look(group)
        await node.look(group, after_s=START_DELAY_S)
        assert [process.job.task.model for process in node.own.processes.values()] == played
        await node.own.close()
        assert not list(NodeFolder(tmp_path).jobs.glob("*"))


@threadless
async def test_a_failed_launch_frees_its_gpu_and_a_stuck_process_does_not_block_the_shutdown(tmp_path, cluster, caplog):
    end_selfplay(cluster, selfplay(model=A).model_copy(update={"games": 8}))
    node = Alone(tmp_path, cluster)
    node.manager.gpus.devices = lambda: (Gpu(0, "H100", "GPU-a"),)
    node.launcher.full = True
    node.launcher.stuck = True
    async with asyncio.TaskGroup() as group:
        await node.look(group, after_s=OFFLINE_MAX_S)
        await node.look(group, after_s=START_DELAY_S)
        node.launcher.full = False
        await node.look(group, after_s=RETRY_S - 1)
        assert not node.played
        await node.look(group, after_s=1)
        node.child.emit({"event": "device", "device": "cpu"})
        await node.own.close()
    assert "granted GPU-a but is running on CPU cores" in caplog.text
    assert node.manager.gpus.granted_gpus(node.child.name) == ()
