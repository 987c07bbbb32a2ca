"""The larger net that has lost a contest is trained on its node, while the loop runs on another."""

import asyncio
import json

import pytest

from managers.deciders.learning.growth import RivalNet, find_rival_net_to_train
from managers.deciders.learning.training_coordinator import TrainingCoordinator
from managers.deciders.scheduling.child_jobs import decide_rival_training
from managers.machine.gpu_probe import Gpu
from managers.state.commands import Cancel, Complete
from managers.state.ports import ExitCause
from tests.e2e.training.test_run_helpers import until
from tests.support.builders.cluster_state import GAME, A, B, StateBuilder, training, training_outcome
from tests.support.builders.settings import build_settings
from tests.unit.managers.deciders.scheduling.test_job_dispatcher import decide
from tests.unit.managers.jobs.test_job_manager import JobManagerHarness
from tests.unit.managers.report.test_pace_text import said

TWO = {"machines": 2}
CONTEST = training().model_copy(update={"size": "nano", "rival_size": "micro"})


def after_contest(winner="nano", schema=2) -> StateBuilder:
    cluster = StateBuilder("a", schema=schema)
    cluster.join()
    cluster.join("b")
    cluster.count_games(10_000)
    made = training_outcome(A).model_copy(update={"arch": winner})
    cluster.complete(cluster.enqueue(CONTEST), made)
    return cluster


class Keeper(JobManagerHarness):
    """Node `a`, while the loop has a run."""

    def __init__(self, root):
        self.loop = cluster = after_contest()
        super().__init__(root, cluster, training=TWO)
        self.job = cluster.enqueue(training(parent=A))
        self.kept = self.manager.host.folder.rival(GAME)
        self.kept.parent.mkdir(parents=True)
        self.kept.write_text("old")

    def next_run(self, task):
        self.loop.do(Cancel(job=self.job, reason="the next one"))
        self.job = self.loop.enqueue(task)

    def succeed(self):
        (self.child.order.folder / "run").mkdir()
        (self.child.order.folder / "run" / "candidate.pth").write_text("new")
        self.child.emit({"event": "done", "steps": 100})
        self.child.end()

    def queue(self, training=TWO):
        if self.loop.job(self.job).node is None:
            self.loop.start_job(self.job, "b")
        settings = build_settings(training=training)
        return self.loop.apply_decision(
            decide_rival_training(settings, TrainingCoordinator(settings), self.loop.state, self.loop.now)
        )

    def reconcile(self):
        self.manager.reconcile(self.loop.state, self.group)

    def trains(self, *meanwhile) -> bool:
        async def run():
            async with asyncio.TaskGroup() as self.group:
                self.reconcile()
                await until(lambda: self.loop.job(self.rival).status != "leased")
                for action in meanwhile:
                    action()
                    self.reconcile()

        for job in (queued := self.queue()):
            assert decide(self.loop, training=TWO) == [f"+{job.id} a"]
            assert decide(self.loop, {"a": "silent"}, training=TWO) == []
            self.rival = job.id
            self.loop.lease(job.id)
            asyncio.run(run())
        return bool(queued)

    def complete_run(self):
        outcome = training_outcome(B).model_copy(update={"arch": "nano"})
        self.loop.do(Complete(job=self.job, fence=self.loop.job(self.job).fence, outcome=outcome))


@pytest.fixture
def keeper(tmp_path):
    return Keeper(tmp_path)


def test_it_needs_a_lost_contest_a_second_machine_and_a_free_choice_of_size():
    assert find_rival_net_to_train(after_contest().state, GAME, build_settings(training=TWO)) == RivalNet("a", "micro")
    assert find_rival_net_to_train(after_contest(schema=1).state, GAME, build_settings(training=TWO)) is None
    assert find_rival_net_to_train(after_contest("micro").state, GAME, build_settings(training=TWO)) is None
    assert find_rival_net_to_train(after_contest().state, GAME, build_settings()) is None
    assert find_rival_net_to_train(after_contest().state, GAME, build_settings(training=TWO | {"size": "nano"})) is None


def test_the_status_names_the_net_and_its_node():
    text = "Up to 2 machines share a run through DiLoCo. A micro net on a will take over if it becomes stronger."
    assert said(after_contest(), training=TWO).endswith(text)


def test_the_loop_trains_elsewhere_if_it_can_and_returns_for_the_next_contest(keeper):
    assert decide(keeper.loop) == [f"+{keeper.job} a"]
    assert decide(keeper.loop, training=TWO) == [f"+{keeper.job} b"]
    assert decide(keeper.loop, {"b": "silent"}, training=TWO) == [f"+{keeper.job} a"]
    keeper.next_run(CONTEST)
    assert decide(keeper.loop, training=TWO) == [f"+{keeper.job} a"]


def test_the_kept_net_has_one_run_for_each_run_of_the_loop(keeper):
    assert keeper.trains(keeper.succeed)
    spec = json.loads(keeper.child.order.spec)
    assert (spec["parent"], spec["size"], spec["registry"], spec["steps"]) == (str(keeper.kept), "micro", None, 100)
    assert (keeper.kept.read_text(), keeper.child.order.folder.exists()) == ("new", False)
    assert not keeper.trains(keeper.succeed)
    keeper.next_run(training(parent=A, rows_made=299_999))
    assert keeper.trains(keeper.succeed)


@pytest.mark.parametrize("finishes", [False, True])
def test_a_contest_gets_the_net_as_it_is(keeper, finishes):
    assert keeper.trains(keeper.complete_run, lambda: keeper.loop.enqueue(CONTEST), *[keeper.succeed] * finishes)
    assert keeper.loop.job(keeper.rival).reason == "a contest needs the larger net"
    assert keeper.kept.read_text() == "old"


def test_a_failure_is_not_repeated_within_an_hour(keeper):
    assert keeper.trains(lambda: keeper.child.end(ExitCause.FAILED, "not enough memory"))
    keeper.next_run(training(parent=A, rows_made=299_999))
    assert not keeper.trains(keeper.succeed)
    keeper.loop.advance(3601)
    assert keeper.trains(keeper.succeed)


def test_a_started_rival_may_finish_after_its_run_has_succeeded(keeper):
    assert keeper.trains(keeper.complete_run, keeper.succeed)
    assert (keeper.loop.job(keeper.rival).status, keeper.kept.read_text()) == ("succeeded", "new")


def test_a_queued_rival_ends_with_its_run(keeper):
    (rival,) = keeper.queue()
    keeper.complete_run()
    assert keeper.loop.job(rival.id).status == "cancelled"


@pytest.mark.parametrize("cause", ["run cancelled", "size fixed"])
def test_a_rival_without_a_purpose_is_stopped(keeper, cause):
    actions = {
        "run cancelled": lambda: keeper.next_run(training(parent=A)),
        "size fixed": lambda: keeper.queue(TWO | {"size": "nano"}),
    }
    assert keeper.trains(actions[cause])
    assert (keeper.loop.job(keeper.rival).status, keeper.kept.read_text()) == ("cancelled", "old")


def test_a_machine_with_a_full_gpu_does_not_train_the_rival_on_its_cores(keeper):
    keeper.manager.gpus.devices = lambda: (Gpu(0, memory_free_bytes=2 << 30),)
    assert keeper.trains()
    assert keeper.loop.job(keeper.rival).reason == "no GPU is available"
