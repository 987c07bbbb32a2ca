"""A small net is trained once a day after a larger champion has come, on one node, and only while that may work."""

import asyncio
import os
from collections.abc import Callable, Coroutine
from pathlib import Path
from types import SimpleNamespace

import pytest

from managers.deciders.scheduling.training_coordinator import TrainingCoordinator
from managers.jobs import distillation
from managers.jobs.distillation import RETRY_S, DistillationService
from managers.machine.gpu_probe import Gpu
from managers.runtime.unschedulable_reasons import (
    DISK_PRESSURE,
    unschedulable_condition,
)
from managers.state.commands import Drain, HaltAll, ResumeAll, TakeRole
from managers.state.exclusive_role import ExclusiveRole
from managers.state.ports import ExitCause
from managers.state.proposer import Proposer
from managers.state.records.members import DISTILLATION_LEADER
from managers.state.records.tasks import TrainingTask
from ringrift_core.units import DAY_S
from tests.support.builders.cluster_state import GAME, A, B, StateBuilder
from tests.support.system.threadless_loop import settle, threadless
from tests.unit.managers.jobs.test_job_manager import FakeChild, Inputs, JobManagerHarness, until

SMALL = "5" * 64
TRAINED = {
    "event": "done", "sha256": SMALL, "size_bytes": 1, "arch": "nano",
    "version": 1, "samples_total": 2560, "rows": 1000,
    "evaluations": 0, "steps": 10, "validation": {},
}  # fmt: skip


class Trainer(JobManagerHarness):
    """A node whose champion is larger than `nano`."""

    def __init__(self, root: Path, cluster: StateBuilder) -> None:
        super().__init__(root, cluster)
        self.arch = "micro"
        write = Proposer(self.consensus, "a/1/DISTILLATION", lambda: cluster.now).propose_once
        role = ExclusiveRole(DISTILLATION_LEADER, "a", 1, cluster, write, lambda: cluster.now)
        training = distillation.LocalTrainingRunner(self.manager, self.inputs, cluster, self.machine)
        self.made = DistillationService(training, role, lambda: cluster.now)
        self.made._registry = SimpleNamespace(production=lambda _: SimpleNamespace(arch=self.arch))
        net = self.manager.host.folder.net(SMALL)
        net.parent.mkdir(parents=True)
        net.write_bytes(b"a small net")
        self.result = root / "models" / f"distilled_{GAME}.pth"

    async def look(self, end: Callable[[FakeChild], None]) -> None:
        """Look once; `end` is given the training, if one begins."""
        before = len(self.launcher.children)
        looking = asyncio.ensure_future(self.made.train_due_nets(lambda: None))
        await until(lambda: looking.done() or len(self.launcher.children) > before)
        if len(self.launcher.children) > before:
            end(self.child)
        await looking
        if len(self.launcher.children) > before and self.result.exists():
            os.utime(self.result, (self.made._clock(),) * 2)


def succeed(child: FakeChild) -> None:
    child.emit(TRAINED)
    child.end()


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> StateBuilder:
    monkeypatch.setattr(distillation, "CHECK_S", 0.001)
    made = StateBuilder("a")
    made.join()
    made.count_games(1000)
    made.add_champion(A)
    return made


def run(test: Coroutine[None, None, None]) -> None:
    asyncio.run(test)


def test_the_first_one_comes_at_once_and_others_a_day_later_after_another_champion(
    tmp_path: Path, cluster: StateBuilder
):
    node = Trainer(tmp_path, cluster)

    async def test() -> None:
        await node.look(succeed)
        assert node.result.read_bytes() == b"a small net"
        order = node.child.order
        assert (order.kind, order.cores, order.folder.exists()) == ("training", 1, False)
        assert b'"size":"nano"' in order.spec
        assert order.gpu is None
        cluster.add_champion(B)
        cluster.advance(DAY_S - 1)
        await node.look(succeed)
        assert len(node.launcher.children) == 1, "a day has not passed"
        cluster.advance(2)
        await node.look(succeed)
        cluster.advance(DAY_S + 1)
        await node.look(succeed)
        assert len(node.launcher.children) == 2, "there is no other champion"

    run(test())


def test_there_is_none_without_a_larger_champion_or_room_for_jobs(tmp_path: Path, cluster: StateBuilder):
    node = Trainer(tmp_path, cluster)

    async def test() -> None:
        node.arch = "nano"
        await node.look(succeed)
        node.arch = "of another version"
        await node.look(succeed)
        node.arch, node.machine.unschedulable = "micro", unschedulable_condition(DISK_PRESSURE, "full")
        await node.look(succeed)
        assert node.launcher.children == []

    run(test())


def test_it_rests_while_another_node_has_the_role_and_while_the_cluster_is_halted(
    tmp_path: Path, cluster: StateBuilder
):
    node = Trainer(tmp_path, cluster)
    cluster.join("b")

    async def test() -> None:
        cluster.do(TakeRole(role=DISTILLATION_LEADER, node="b", session=1, lease_s=100.0))
        await node.look(succeed)
        cluster.advance(101.0)
        cluster.do(HaltAll(by="a person", reason="a test"))
        await node.look(succeed)
        assert node.launcher.children == []
        cluster.do(ResumeAll(by="a person"))
        await node.look(lambda _: cluster.do(HaltAll(by="a person", reason="a test")))
        assert node.child.stops > 0
        assert not node.result.exists()
        cluster.do(ResumeAll(by="a person"))
        await node.look(succeed)
        assert node.result.exists()

    run(test())


def test_one_that_fails_is_tried_again_after_an_hour(tmp_path: Path, cluster: StateBuilder):
    node = Trainer(tmp_path, cluster)

    async def test() -> None:
        await node.look(lambda child: child.end(ExitCause.FAILED, "no memory"))
        await node.look(succeed)
        assert len(node.launcher.children) == 1
        cluster.advance(RETRY_S + 1)
        await node.look(succeed)
        assert node.result.exists()

    run(test())


def test_its_task_is_a_training_from_nothing_without_a_gate(cluster: StateBuilder, tmp_path: Path):
    node = Trainer(tmp_path, cluster)
    task = TrainingCoordinator(node.manager.host.settings).distillation_task(cluster.state, GAME, "nano")
    assert isinstance(task, TrainingTask)
    assert (task.parent, task.size, task.gate) == (None, "nano", None)


@threadless
async def test_a_run_holds_its_role_and_folder_only_while_it_trains(tmp_path, cluster, caplog):
    node = Trainer(tmp_path, cluster)
    node.manager.gpus.devices = lambda: (Gpu(0, "H100", "GPU-a"),)
    inputs = Inputs()
    node.inputs.fetch = inputs.fetch
    name = f"{distillation.JOB_PREFIX}-{GAME}"
    leftover = node.manager.host.folder.job(name) / "leftover"
    leftover.mkdir(parents=True)
    service = node.made.service
    assert service.progress_s > distillation.POLL_S
    assert service.stop_timeout_s > node.manager.stop_timeout_s

    beats = []
    task = asyncio.create_task(service.run(lambda: beats.append(1)))
    await asyncio.sleep(5 * distillation.CHECK_S)
    assert (node.launcher.children, leftover.exists()) == ([], False)
    assert [job.id for job in node.manager.training_jobs] == [name]
    assert len(beats) >= 4

    inputs.come.set()
    await settle()
    assert node.child.order.gpu is None
    node.manager.host.folder.net(SMALL).unlink()
    succeed(node.child)
    await settle()
    task.cancel()
    assert "is not in the registry" in caplog.text
    assert node.manager.training_jobs == []
    cluster.join("b")
    cluster.do(TakeRole(role=DISTILLATION_LEADER, node="b", session=1, lease_s=100.0))


@pytest.mark.parametrize(
    "command", [Drain(node="a"), TakeRole(role=DISTILLATION_LEADER, node="b", session=1, lease_s=100.0)]
)
@threadless
async def test_a_run_stops_when_its_node_drains_or_loses_the_role(tmp_path, cluster, command):
    node = Trainer(tmp_path, cluster)
    cluster.join("b")
    async with asyncio.timeout(10 * distillation.CHECK_S):
        await node.look(lambda _: cluster.do(command, after_s=DAY_S))
    assert node.child.stops == 1
