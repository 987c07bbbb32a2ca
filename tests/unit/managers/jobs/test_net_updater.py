"""Running selfplay jobs are given the next net of their configuration, once it is on their node."""

import asyncio
import json
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from managers.jobs.net_updater import RETRY_S
from managers.machine.node_folder import NodeFolder
from managers.state.ports import ExitCause
from managers.state.records.jobs import Job
from ringrift_core.errors import RulesError
from tests.support.builders.cluster_state import A, B, StateBuilder, selfplay
from tests.unit.managers.jobs.test_job_manager import FakeChild, JobManagerHarness, assigned, run, until


class Inputs:
    """Brings nets when it is told to."""

    def __init__(self, folder: NodeFolder) -> None:
        self.folder = folder
        self.asked: list[str] = []
        self.error = ""
        self.come = asyncio.Event()

    async def fetch(self, job: Job) -> None:
        """The net that a job begins with is here."""

    async def fetch_net(self, game: str, sha256: str) -> None:
        self.asked.append(sha256)
        await self.come.wait()
        if self.error:
            raise RulesError(self.error)
        self.folder.net(sha256).write_bytes(b"a net")


class Learning(JobManagerHarness):
    """A node with a net that plays, to which others follow."""

    def __init__(self, root: Path, cluster: StateBuilder) -> None:
        self.folder = NodeFolder(root)
        self.inputs = Inputs(self.folder)
        super().__init__(root, cluster, self.inputs)
        self.folder.net(A).parent.mkdir(parents=True)
        self.folder.net(A).write_bytes(b"a net")

    def plays(self, child: FakeChild) -> Path:
        """The file that a job is to play with."""
        model = Path(json.loads(child.order.spec)["model"])
        assert model.parent == child.order.folder
        return model.readlink()

    async def looks(self, group: asyncio.TaskGroup, seconds: float) -> None:
        """It looks at the state every second."""
        for _ in range(int(seconds)):
            self.manager.reconcile(self.consensus.state, group, self.inputs)
            await asyncio.sleep(1.0)


def play(root: Path, jobs: int, main: Callable[[Learning, Inputs, asyncio.TaskGroup], Awaitable[None]]) -> None:
    """Run `main` beside jobs by net A; at its end they end."""
    cluster = StateBuilder("a")
    cluster.join()
    cluster.train_net(A)
    node = Learning(root, cluster)

    async def whole(group: asyncio.TaskGroup) -> None:
        for _ in range(jobs):
            assigned(cluster, cluster.enqueue(selfplay(model=A)))
        await node.started(group, jobs)
        await main(node, node.inputs, group)
        assert [child.stops for child in node.launcher.children] == [0] * jobs
        for child in node.launcher.children:
            child.end(ExitCause.FAILED, "enough")
        await until(lambda: not node.manager.running)

    run(whole)


def test_jobs_play_with_the_next_net_as_soon_as_it_is_here(tmp_path: Path):
    async def main(node: Learning, inputs: Inputs, group: asyncio.TaskGroup) -> None:
        await node.looks(group, 3)
        assert inputs.asked == []
        node.consensus.cluster.train_net(B)
        await node.looks(group, 3)
        assert [node.plays(child) for child in node.launcher.children] == [node.folder.net(A)] * 2
        inputs.come.set()
        await until(lambda: {node.plays(child) for child in node.launcher.children} == {node.folder.net(B)})
        await node.looks(group, 3)
        assert inputs.asked == [B], "once for both, and not again"

    play(tmp_path, 2, main)


def test_a_net_that_cannot_be_fetched_is_logged_once_and_asked_for_again(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
):
    async def main(node: Learning, inputs: Inputs, group: asyncio.TaskGroup) -> None:
        inputs.error = "net bbbb was not found on n2"
        inputs.come.set()
        node.consensus.cluster.train_net(B)
        await node.looks(group, 2 * RETRY_S + 10)
        assert inputs.asked == [B] * 7, "after 2, 4, 8, 16, 32 and 60 s"
        assert caplog.text.count(inputs.error) == 1
        assert node.plays(node.child) == node.folder.net(A)
        inputs.error = ""
        await node.looks(group, RETRY_S)
        await until(lambda: node.plays(node.child) == node.folder.net(B))

    play(tmp_path, 1, main)


def test_a_node_that_ends_does_not_wait_for_a_net(tmp_path: Path):
    cluster = StateBuilder("a")
    cluster.join()
    cluster.train_net(A)
    node = Learning(tmp_path, cluster)
    assigned(cluster, cluster.enqueue(selfplay(model=A)))

    async def main(group: asyncio.TaskGroup) -> None:
        await node.started(group)
        cluster.train_net(B)
        await node.looks(group, 3)
        assert node.inputs.asked == [B]
        await node.manager.close(cluster.state)

    run(main)


def test_the_heuristic_has_no_next_net(tmp_path: Path):
    cluster = StateBuilder("a")
    cluster.join()
    node = Learning(tmp_path, cluster)
    assigned(cluster, cluster.enqueue(selfplay()))

    async def main(group: asyncio.TaskGroup) -> None:
        child = await node.started(group)
        cluster.train_net(A)
        await node.looks(group, 3)
        assert node.inputs.asked == []
        assert json.loads(child.order.spec)["model"] == "heuristic"
        child.end(ExitCause.FAILED, "enough")
        await until(lambda: not node.manager.running)

    run(main)
