"""The larger net that has lost a contest is trained on its node, while the loop runs on another."""

import asyncio
import json

import pytest

from managers.deciders.net_growth import Rival, rival_beside
from managers.jobs import own_training
from managers.jobs.rival_training import RivalTraining
from managers.state.commands import Cancel
from managers.state.ports import EndCause
from tests.commanded import GAME, A, Commanded, training, training_outcome
from tests.game_settings import settings_of
from tests.unit.managers.deciders.test_dispatcher import decide
from tests.unit.managers.jobs.test_job_manager import Node, until
from tests.unit.managers.report.test_pace_text import said

TWO = {"machines": 2}
CONTEST = training().model_copy(update={"size": "nano", "rival_size": "micro"})


def after_contest(winner="nano") -> Commanded:
    cluster = Commanded("a")
    cluster.join()
    cluster.join("b")
    cluster.counted(10_000)
    made = training_outcome(A).model_copy(update={"arch": winner})
    cluster.done(cluster.queued(CONTEST), made)
    return cluster


class Keeper(Node):
    """Node `a`, while the loop has a run."""

    def __init__(self, root):
        self.loop = cluster = after_contest()
        super().__init__(root, cluster, training=TWO)
        self.job = cluster.queued(training(parent=A))
        own = own_training.OwnTraining(self.manager, self.inputs, cluster, self.machine)
        self.service = RivalTraining(own, lambda: cluster.now)
        self.kept = self.manager.host.folder.rival(GAME)
        self.kept.parent.mkdir(parents=True)
        self.kept.write_text("old")

    def next_run(self, task):
        self.loop.do(Cancel(job=self.job, reason="the next one"))
        self.job = self.loop.queued(task)

    def succeed(self):
        (self.child.order.folder / "run").mkdir()
        (self.child.order.folder / "run" / "candidate.pth").write_text("new")
        self.child.say({"event": "done"})
        self.child.end()

    def trains(self, *meanwhile) -> bool:
        async def look():
            looking = asyncio.ensure_future(self.service.train_due())
            await until(lambda: looking.done() or self.launcher.children)
            for action in meanwhile if self.launcher.children else ():
                action()
            await looking

        self.launcher.children.clear()
        asyncio.run(look())
        return bool(self.launcher.children)


@pytest.fixture
def keeper(tmp_path, monkeypatch):
    monkeypatch.setattr(own_training, "CHECK_S", 0.01)
    return Keeper(tmp_path)


def test_it_needs_a_lost_contest_a_second_machine_and_a_free_choice_of_size():
    assert rival_beside(after_contest().state, GAME, settings_of(training=TWO)) == Rival("a", "micro")
    assert rival_beside(after_contest("micro").state, GAME, settings_of(training=TWO)) is None
    assert rival_beside(after_contest().state, GAME, settings_of()) is None
    assert rival_beside(after_contest().state, GAME, settings_of(training=TWO | {"size": "nano"})) is None


def test_the_status_names_the_net_and_its_node():
    text = "Up to 2 machines share a run. A micro net on a will take over if it becomes stronger."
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
    assert keeper.trains(lambda: keeper.next_run(CONTEST), *[keeper.succeed] * finishes)
    assert keeper.kept.read_text() == "old"


def test_a_failure_is_not_repeated_within_an_hour(keeper):
    assert keeper.trains(lambda: keeper.child.end(EndCause.FAILED, "not enough memory"))
    keeper.next_run(training(parent=A, rows_made=299_999))
    assert not keeper.trains(keeper.succeed)
    keeper.loop.later(3601)
    assert keeper.trains(keeper.succeed)
