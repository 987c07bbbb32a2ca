"""Pauses after jobs that failed, and what people read of them."""

import pytest

from managers.deciders.decision import Decision, FailureStreak, backoff_condition, failure_streak, wait_condition
from managers.runtime.unschedulable_reasons import INSUFFICIENT_MEMORY
from managers.state.commands import Cancel, Fail, HaltAll
from managers.state.records.jobs import LOSSES_MAX, JobEndCause
from tests.support.builders.cluster_state import GAME, OTHER_GAME, START, A, StateBuilder, selfplay, training
from tests.unit.managers.deciders.snapshots import make_ended_job, make_run, make_state


@pytest.fixture
def cluster() -> StateBuilder:
    made = StateBuilder("a")
    made.join()
    return made


def test_decisions_add_up_in_order():
    one = Decision((HaltAll(by="a", reason="x"),), (wait_condition(GAME, "training", "x"),))
    two = Decision((HaltAll(by="b", reason="y"),))
    assert [body.by for body in (one + two).commands if isinstance(body, HaltAll)] == ["a", "b"]
    assert (one + two).waits == one.waits


@pytest.mark.parametrize(
    ("count", "pause_s"), [(0, 0), (1, 60), (2, 120), (3, 240), (6, 1920), (7, 3600), (100, 3600), (10**6, 3600)]
)
def test_the_pause_doubles_up_to_an_hour(count, pause_s):
    assert FailureStreak(count, 1000.0, "").backoff_left_s(1000.0, 100) == pause_s
    assert FailureStreak(count, 1000.0, "").backoff_left_s(1000.0 + pause_s, 100) == 0
    assert FailureStreak(count, 1000.0, "").backoff_left_s(1e9, 100) == 0


def test_after_so_many_failures_in_a_row_the_pause_is_the_longest():
    assert [FailureStreak(count, 0.0, "").backoff_left_s(0.0, 3) for count in (1, 2, 3)] == [60, 120, 3600]


def test_without_failures_nothing_pauses(cluster: StateBuilder):
    assert failure_streak(cluster.state, GAME, "training").count == 0
    assert backoff_condition(cluster.state, GAME, "training", cluster.now, 100) is None


def test_failures_in_a_row_count_and_the_last_one_is_told(cluster: StateBuilder):
    for reason in ("first", "second", "third"):
        cluster.advance(10)
        cluster.fail_job(cluster.enqueue(training()), reason)
    assert failure_streak(cluster.state, GAME, "training") == FailureStreak(3, cluster.now, "third")
    cluster.advance(40)
    assert backoff_condition(cluster.state, GAME, "training", cluster.now, 100) == wait_condition(
        GAME, "training", "failed 3 times in a row (third); next attempt in 200 s", is_stuck=True
    )


def test_jobs_that_fail_side_by_side_are_one_failure(cluster: StateBuilder):
    """What all nodes lack for a moment ends a job of each: that is no row of tries that were in vain."""
    for _ in range(2):
        cluster.advance(10)
        jobs = [cluster.enqueue(selfplay()) for _ in range(4)]
        for job in jobs:
            cluster.advance(1)
            cluster.fail_job(job, "its net is nowhere")
    assert failure_streak(cluster.state, GAME, "selfplay") == FailureStreak(2, cluster.now, "its net is nowhere")


def test_a_job_that_was_there_all_the_while_hides_no_row(cluster: StateBuilder):
    long = cluster.enqueue(selfplay())
    for _ in range(3):
        cluster.advance(10)
        cluster.fail_job(cluster.enqueue(selfplay()))
    cluster.advance(10)
    cluster.fail_job(long, "the last one")
    assert failure_streak(cluster.state, GAME, "selfplay") == FailureStreak(3, cluster.now, "the last one")


def test_a_row_whose_pause_is_over_is_looked_for_no_further_than_the_longest_pause(cluster: StateBuilder):
    """Or every look would go through all the jobs that are remembered."""
    cluster.fail_job(cluster.enqueue(training()))
    cluster.advance(3600)
    cluster.enqueue(selfplay())
    assert failure_streak(cluster.state, GAME, "training").count == 1
    cluster.advance(1)
    cluster.enqueue(selfplay())
    assert failure_streak(cluster.state, GAME, "training").count == 0


def test_a_failure_within_the_longest_pause_counts_those_before_it(cluster: StateBuilder):
    for _ in range(3):
        cluster.fail_job(cluster.enqueue(training()))
        cluster.advance(3000)
    assert failure_streak(cluster.state, GAME, "training").count == 3


def test_a_success_ends_the_row(cluster: StateBuilder):
    cluster.fail_job(cluster.enqueue(training()))
    cluster.train_net(A)
    assert failure_streak(cluster.state, GAME, "training").count == 0
    cluster.fail_job(cluster.enqueue(training()))
    assert failure_streak(cluster.state, GAME, "training").count == 1


def test_other_kinds_and_configurations_do_not_count(cluster: StateBuilder):
    cluster.fail_job(cluster.enqueue(selfplay()))
    cluster.fail_job(cluster.enqueue(training(OTHER_GAME)))
    assert failure_streak(cluster.state, GAME, "training").count == 0


def test_a_cancelled_job_says_nothing(cluster: StateBuilder):
    cluster.fail_job(cluster.enqueue(training()))
    cluster.do(Cancel(job=cluster.enqueue(training()), reason="not wanted"))
    assert failure_streak(cluster.state, GAME, "training").count == 1


def test_an_attempt_that_is_tried_again_is_no_setback(cluster: StateBuilder):
    name = cluster.enqueue(training())
    cluster.do(Fail(job=name, fence=cluster.start_job(name), reason="it broke", retry_after_s=5))
    assert failure_streak(cluster.state, GAME, "training").count == 0


def test_a_job_under_which_node_after_node_vanished_counts_as_failed(cluster: StateBuilder):
    name = cluster.enqueue(training())
    for session in range(2, LOSSES_MAX + 3):
        cluster.start_job(name)
        cluster.join(session=session)
    assert failure_streak(cluster.state, GAME, "training").count == 1


def test_selfplay_that_was_ended_after_it_had_played_ends_the_row_too(cluster: StateBuilder):
    """Selfplay never ends by itself: without this its failures of weeks would be a row."""
    for _ in range(3):
        cluster.fail_job(cluster.enqueue(selfplay()))
        name = cluster.enqueue(selfplay())
        cluster.start_job(name)
        cluster.advance(600)
        cluster.do(Cancel(job=name, reason="its time is over"))
    assert failure_streak(cluster.state, GAME, "selfplay").count == 0
    cluster.fail_job(cluster.enqueue(selfplay()))
    assert failure_streak(cluster.state, GAME, "selfplay").count == 1


@pytest.mark.parametrize("played_s", [None, 1, 59])
def test_selfplay_that_was_ended_at_once_proves_nothing(cluster: StateBuilder, played_s):
    cluster.fail_job(cluster.enqueue(selfplay()))
    name = cluster.enqueue(selfplay())
    cluster.advance(600)  # time in the queue does not count
    if played_s is not None:
        cluster.start_job(name)
        cluster.advance(played_s)
    cluster.do(Cancel(job=name, reason="selfplay has switched to another net"))
    assert failure_streak(cluster.state, GAME, "selfplay").count == 1


def test_a_cancelled_run_does_not_end_a_streak_of_failures_for_lack_of_memory():
    failure = make_ended_job(make_run(), ago_s=1, status="failed", cause=JobEndCause.OUT_OF_MEMORY)
    state = make_state(failure, make_ended_job(make_run(), took_s=600, status="cancelled"))
    assert backoff_condition(state, GAME, "training", START, 3).reason == INSUFFICIENT_MEMORY
