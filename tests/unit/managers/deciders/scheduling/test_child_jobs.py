"""Helper jobs: when they are queued, where they run, and when they end."""

from functools import partial

import pytest

from managers.deciders.scheduling.child_jobs import EXCLUDED_S, rank_nodes_for_child_job
from managers.deciders.scheduling.job_dispatcher import Dispatcher
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler
from managers.deciders.scheduling.training_groups import (
    HELPERS_MAX,
    decide_helper_jobs,
)
from managers.report.job_details import DispatchContext, explain_job_status
from managers.report.status_lists import render_wait_row
from managers.state.commands import (
    Cancel,
    Complete,
    Drain,
    Enqueue,
    ExpireLeases,
    Fail,
    HaltAll,
    ReportSoloTrainingTime,
    RequeueJob,
)
from managers.state.records.jobs import SoloTrainingTime
from tests.support.builders.cluster_state import (
    GAME,
    OTHER_GAME,
    START,
    A,
    StateBuilder,
    selfplay,
    training,
    training_outcome,
)
from tests.support.builders.settings import build_settings
from tests.unit.managers.deciders.snapshots import (
    make_ended_job,
    make_helper,
    make_job,
    make_member,
    make_play,
    make_run,
    make_state,
)
from tests.unit.p2p.auth.test_command_authorization import refused


class SharedRun(StateBuilder):
    """A run on the first of some one-core nodes."""

    def __init__(self, nodes="abc", machines=2):
        super().__init__(nodes[0])
        for node in nodes:
            self.join(node, cores=1)
        self.settings = build_settings(training={"machines": machines})
        self.run = self.enqueue(training().model_copy(update={"size": "nano"}))
        self.fence = self.start_job(self.run)
        self.do(self.pace("nano"))

    def pace(self, size):
        return ReportSoloTrainingTime(job=self.run, fence=self.fence, pace=SoloTrainingTime(size=size, alone_s=500))

    def decide(self, unfit=(), doubted=()):
        """One pass by a leader that remembers nothing; returns the helper jobs."""
        self.apply_decision(decide_helper_jobs(self.settings, self.state, self.now))
        dispatcher = Dispatcher(self.settings, SelfplayScheduler(self.settings), lambda: dict(doubted))
        self.decision = dispatcher.decide(self.state, self.now, dict(unfit))
        self.apply_decision(self.decision)
        return self.state.jobs.active_for_game(GAME, "helper")


def failure(job):
    return Fail(job=job.id, fence=job.fence, reason="late", retry_after_s=None)


def test_each_rank_gets_its_own_node_and_seed_and_takes_a_core_from_selfplay():
    cluster = SharedRun(machines=3)
    cluster.start_job(playing := cluster.enqueue(selfplay()), "b")
    cluster.join("c", cores=16, session=2)
    helpers = cluster.decide()
    assert [(job.task.rank, job.task.world_size) for job in helpers] == [(1, 3), (2, 3)]
    assert {job.node for job in helpers} == {"b", "c"}
    assert len({cluster.job(cluster.run).task.seed, *(job.task.training.seed for job in helpers)}) == 3
    assert cluster.job(playing).status == "cancelled"
    assert cluster.decide() == helpers


def test_a_run_is_not_split_for_machines_that_are_dead():
    cluster = SharedRun(machines=3)
    (helper,) = decide_helper_jobs(cluster.settings, cluster.state, cluster.now, silent={"c"}).commands
    assert helper.task.world_size == 2


def test_a_single_machine_queues_no_helper():
    assert SharedRun("a", machines=8).decide() == ()


@pytest.mark.parametrize("problem", ["silent", "bad results", "memory", "already training"])
def test_a_helper_without_a_node_says_why_and_is_no_trouble(problem):
    cluster = SharedRun("ab")
    cluster.join("b", cores=16, session=2, memory_bytes=1000 * (problem == "memory"))
    if problem == "already training":
        cluster.start_job(cluster.enqueue(training(OTHER_GAME)), "b")
    unfit, doubted = ({"b": problem} if problem == cause else {} for cause in ("silent", "bad results"))
    (helper,) = cluster.decide(unfit, doubted)
    (wait,) = cluster.decision.waits
    assert (helper.status, wait.subject, render_wait_row(wait).is_trouble) == ("queued", "helper", False)
    why = explain_job_status(helper, DispatchContext(cluster.state, cluster.now, unfit, {}, cluster.settings, doubted))
    assert problem in why.partition("b: ")[2].partition("a: ")[0]
    assert why in wait.message


def test_a_helper_that_has_waited_long_does_not_hold_up_other_jobs():
    cluster = SharedRun("ab")
    cluster.decide({"b": "silent"})
    cluster.advance(86_400)
    other = cluster.enqueue(training(OTHER_GAME), priority=70)
    cluster.decide()
    assert cluster.job(other).node == "b"


@pytest.mark.parametrize("ending", ["complete", "fail", "cancel", "release", "expire"])
@pytest.mark.parametrize("unfit", [{}, {"b": "silent"}])
def test_helpers_end_in_the_command_that_ends_their_run(ending, unfit):
    cluster = SharedRun("ab")
    (helper,) = cluster.decide(unfit)
    run = cluster.job(cluster.run)
    bodies = {
        "complete": Complete(job=run.id, fence=run.fence, outcome=training_outcome(A)),
        "fail": failure(run),
        "cancel": Cancel(job=run.id, reason=""),
        "release": RequeueJob(job=run.id, fence=run.fence, reason=""),
        "expire": ExpireLeases(node="a", session=1),
    }
    cluster.do(bodies[ending])
    assert cluster.job(helper.id).status == "cancelled"
    assert "not a training run" in cluster.expect_refusal(Enqueue(task=helper.task, priority=1))
    assert not cluster.decide()


@pytest.mark.parametrize("fault", ["fail", "expire", "drain"])
def test_another_node_takes_over_the_rank_and_the_run_is_untouched(fault):
    cluster = SharedRun()
    (first,), run = cluster.decide(), cluster.job(cluster.run)
    bodies = {
        "fail": failure(first),
        "expire": ExpireLeases(node=first.node, session=1),
        "drain": Drain(node=first.node),
    }
    cluster.do(bodies[fault])
    cluster.decide()
    (second,) = cluster.decide()
    assert {first.node, second.node} == {"b", "c"}
    assert cluster.job(run.id) == run


def test_replacements_are_delayed_on_the_same_node_and_limited():
    cluster = SharedRun("ab")
    for _ in range(HELPERS_MAX):
        cluster.do(failure(*cluster.decide()))
        assert not any(job.node for job in cluster.decide())
        cluster.advance(EXCLUDED_S)
    assert cluster.decide() == ()


def test_a_cancelled_helper_is_not_replaced():
    cluster = SharedRun()
    cluster.do(Cancel(job=cluster.decide()[0].id, reason="a person"))
    assert cluster.decide() == ()


def test_a_halted_cluster_queues_no_helper():
    cluster = SharedRun()
    cluster.do(HaltAll(by="owner", reason="maintenance"))
    assert cluster.decide() == ()


def test_a_run_reports_one_pace():
    cluster = SharedRun()
    for size in ("nano", "micro"):
        cluster.expect_refusal(cluster.pace(size))


@pytest.mark.parametrize(("nodes", "code"), [("wb", ""), ("ab", "not_allowed")])
def test_only_the_node_of_the_run_reports_its_pace_and_fails_its_helpers(nodes, code):
    cluster = SharedRun(nodes)
    assert refused(cluster.pace("micro"), cluster) == refused(failure(*cluster.decide()), cluster) == code


def test_helpers_prefer_the_hosts_gpu_model_and_each_other_node_has_its_own_reason():
    inside = partial(make_member, gpus=1, trusted_address="10.0.0.1")
    members = [
        inside(),
        *(inside(node, gpu_model="other") for node in "bcde"),
        inside("same"),
        inside("leaving", draining=True),
        make_member("outside"),
    ]
    failures = [
        make_ended_job(make_play(), "same", status="failed"),
        make_ended_job(make_helper(), "outside", status="failed"),
    ]
    state = make_state(*members, make_job(make_run(), "a"), *failures)
    configured = build_settings(training={"trusted_network": "10.0.0.0/24", "machines": 2})
    reasons = rank_nodes_for_child_job(state, configured, make_job(make_helper(engine="ddp")), START)
    assert next(iter(reasons.items())) == ("same", "")
    assert reasons["leaving"] == "is not available"
    assert "no address" in reasons["outside"]
