"""Which states of the learning loop are reported, and which are normal."""

import pytest

from managers.cluster.learning_watchdog import (
    JOB_DEADLINE_S,
    MEMORY_WAIT_S,
    LearningWatchdog,
    LearningWatchdogInputs,
)
from managers.deciders.decision import wait_condition
from managers.jobs.progress_summary import JobProgress
from managers.runtime.condition import ConditionRegistry
from managers.runtime.duties import DutyRegistry
from managers.state.commands import Complete, Fail, HaltAll
from managers.state.records.learners import SelfplayCount
from ringrift_core.config.schema import Settings
from tests.support.builders.cluster_state import GAME, A, StateBuilder, selfplay, training_outcome

LATE_S = JOB_DEADLINE_S + 30


class Voter:
    """A process that monitors a cluster."""

    def __init__(self, cluster):
        self.cluster, self.settings = cluster, Settings(games=(GAME,))
        self.conditions = ConditionRegistry(lambda: cluster.now)
        self.learning = LearningWatchdog(DutyRegistry(self.conditions, lambda: cluster.now))

    def run(self, seconds=10, progress=None, **more):
        for _ in range(int(seconds) // 10):
            now = self.cluster.advance(10)
            self.learning.update(LearningWatchdogInputs(self.cluster.state, self.settings, now, progress or {}, **more))
            self.conditions.refresh()
        return {condition.subject: condition.reason for condition in self.conditions.active}


@pytest.fixture
def cluster():
    cluster = StateBuilder()
    cluster.join()
    return cluster


def test_failed_training_is_reported_until_a_run_succeeds(cluster):
    voter = Voter(cluster)
    cluster.fail_job(cluster.enqueue_training())
    assert voter.run(4000) == {"training": "Failing"}
    fence = cluster.start_job(job := cluster.enqueue_training())
    assert voter.run(progress={job: JobProgress(progress="step 1", silent_s=0)}) == {"training": "Failing"}
    assert Voter(cluster).run() == {"training": "Failing"}, "after a restart or an election"
    cluster.do(Complete(job=job, fence=fence, outcome=training_outcome(A)))
    assert not voter.run()


def test_long_run_is_overdue_only_when_its_steps_stop(cluster):
    voter = Voter(cluster)
    cluster.start_job(job := cluster.enqueue_training())
    for step in range(3):
        progress = {job: JobProgress(progress=f"step {step}", silent_s=0)}
        assert not voter.run(JOB_DEADLINE_S - 100, progress)
    assert voter.run(100, progress) == {"training": "Overdue"}


def test_run_that_is_due_but_never_queued_is_overdue(cluster):
    voter = Voter(cluster)
    assert not voter.run(LATE_S), "no work"
    cluster.count_games(8000)
    assert not voter.run(LATE_S, can_run_jobs=False)
    assert voter.run(LATE_S) == {"training": "Overdue"}
    cluster.do(HaltAll(by="me", reason=""))
    assert not voter.run(LATE_S)


def test_paused_game_has_no_duties(cluster):
    voter = Voter(cluster)
    cluster.fail_job(cluster.enqueue_training())
    assert voter.run()
    voter.settings = Settings(games=(GAME,), paused_games=(GAME,))
    assert not voter.run()


def test_slow_gauntlet_and_the_run_behind_it_are_normal_while_it_is_active(cluster):
    voter = Voter(cluster)
    cluster.start_job(job := cluster.add_candidate(A))
    cluster.enqueue_training()
    assert not voter.run(LATE_S, {job: JobProgress(progress="playing its first games", silent_s=1)})
    assert voter.run(LATE_S, {job: JobProgress(silent_s=200)}) == {"evaluation": "Overdue"}


def test_failed_selfplay_is_normal_while_other_machines_play(cluster):
    cluster.fail_job(cluster.enqueue(selfplay()))
    voter = Voter(cluster)
    assert voter.run() == {"selfplay": "Failing"}
    cluster.start_selfplay()
    assert voter.run() == {"selfplay": "Failing"}
    cluster.count_games(10)
    cluster.fail_job(cluster.enqueue(selfplay()))
    assert not voter.run()


def test_lost_games_are_a_failure_only_the_second_time(cluster):
    voter = Voter(cluster)
    for expected in ({}, {"training": "Failing"}):
        job = cluster.enqueue_training()
        cluster.do(Fail(job=job, fence=cluster.lease(job), reason="", retry_after_s=None, available=SelfplayCount()))
        assert voter.run() == expected


@pytest.mark.parametrize(("is_busy", "limit_s"), [(False, MEMORY_WAIT_S), (True, JOB_DEADLINE_S)])
def test_run_that_fits_on_no_machine_is_reported(cluster, is_busy, limit_s):
    if is_busy:
        cluster.start_job(cluster.add_candidate(A))
    cluster.enqueue_training()
    voter, waits = Voter(cluster), [wait_condition(GAME, "training", "it needs 9 GB", is_stuck=True, lacks_memory=True)]
    assert not voter.run(limit_s - 10, dispatch_waits=waits)
    assert voter.run(40, dispatch_waits=waits)["training"] == "Failing"
