"""Which states of the learning loop are reported, and which are normal."""

import pytest

from managers.cluster.learning_watchdog import (
    GAMES_DEADLINE_S,
    HANG_PERIODS,
    JOB_DEADLINE_S,
    MEMORY_REMEDY,
    MEMORY_WAIT_S,
    LearningWatchdog,
    LearningWatchdogInputs,
)
from managers.deciders.decision import wait_condition
from managers.jobs.progress_summary import JobProgress
from managers.runtime.condition import ConditionRegistry
from managers.runtime.duties import DutyRegistry
from managers.state.commands import Cancel, Complete, Fail, HaltAll, QueueGauntlet
from managers.state.records.learners import SelfplayCount
from managers.state.records.tasks import GauntletOptions
from ringrift_core.config.schema import Settings
from tests.support.builders.cluster_state import (
    GAME,
    OTHER_GAME,
    START,
    A,
    StateBuilder,
    add_net_command,
    selfplay,
    training_outcome,
)
from tests.support.builders.settings import build_settings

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


class DutyBoard:
    """Shows the status of each duty, ten seconds after the previous poll."""

    def __init__(self, cluster, **sections):
        self.cluster = cluster
        self.settings = build_settings(**sections)
        self.conditions = ConditionRegistry(lambda: cluster.now)
        self.duties = DutyRegistry(self.conditions, lambda: cluster.now)
        self.watchdog = LearningWatchdog(self.duties)
        self.conditions.refresh()

    def poll(self, duty, progress=None, **inputs):
        now = self.cluster.advance(10)
        self.watchdog.update(LearningWatchdogInputs(self.cluster.state, self.settings, now, progress or {}, **inputs))
        self.conditions.refresh()
        return next(status for status in self.duties.statuses if status.name == duty)


STUCK = [wait_condition(GAME, "promotion", "refused", is_stuck=True)]


@pytest.mark.parametrize(
    ("policy", "waits", "expected"),
    [
        ({}, None, ("idle", "")),
        ({}, STUCK, ("ok", "refused")),
        ({"auto_promote": False}, [], ("ok", "")),
        ({"auto_promote": False}, STUCK, ("idle", "")),
        ({"max_promotions_per_day": 1}, STUCK, ("idle", "")),
        ({"skip_gauntlet": True}, [], ("idle", "")),
    ],
)
def test_a_passed_net_is_due_on_the_leader_unless_the_settings_hold_it_back(cluster, policy, waits, expected):
    cluster.train_and_gate(A)
    status = DutyBoard(cluster, promotion=policy).poll("promotion", promotion_waits=waits)
    assert (status.state, status.last_error) == expected


def test_without_gauntlets_any_new_net_is_due_until_it_is_promoted(cluster):
    board = DutyBoard(cluster, promotion={"skip_gauntlet": True})
    assert board.poll("promotion", promotion_waits=[], can_run_jobs=False).state == "idle"
    cluster.train_net(A)
    assert board.poll("promotion", promotion_waits=[]).waiting_s == 10
    cluster.force_promote(A)
    assert board.poll("promotion", promotion_waits=[]).last_success_at == START + 20


@pytest.mark.parametrize(
    ("is_requested", "is_skipped", "is_failing"), [(False, False, True), (True, False, False), (False, True, False)]
)
def test_a_failed_gauntlet_counts_only_if_the_loop_needs_it(cluster, is_requested, is_skipped, is_failing):
    cluster.do(add_net_command(A))
    cluster.fail_job(
        cluster.do(QueueGauntlet(game=GAME, candidate=A, seed=1, form=GauntletOptions(asked=is_requested))).job
    )
    cluster.fail_job(cluster.enqueue_training())
    board = DutyBoard(cluster, promotion={"skip_gauntlet": is_skipped})
    assert (board.poll("evaluation").state == "failing") is is_failing
    assert board.poll("training").state == "failing"


def test_only_new_games_restart_the_selfplay_deadline_which_pauses_behind_other_work(cluster):
    assert DutyBoard(cluster).poll("selfplay").last_success_at is None
    cluster.fail_job(cluster.enqueue(selfplay()))
    cluster.advance(5)
    cluster.count_games(1)
    board = DutyBoard(cluster)
    board.poll("selfplay")
    status = board.poll("selfplay")
    assert (status.state, status.last_success_at, status.waiting_s) == ("ok", START + 15, 20)

    cluster.start_job(cluster.enqueue_training(OTHER_GAME))
    assert board.poll("selfplay").waiting_s == 20
    cluster.start_selfplay()
    assert board.poll("selfplay").waiting_s == 30
    cluster.count_games(2)
    assert board.poll("selfplay").last_success_at == cluster.now


def test_a_run_without_a_figure_is_excused_for_hours_while_it_shows_activity(cluster):
    board = DutyBoard(cluster, jobs={"hang_seconds": 1000})
    job = cluster.enqueue_training()
    status = board.poll("training")
    assert (status.waiting_s, status.deadline_s) == (10, 1000 * HANG_PERIODS)

    cluster.start_job(job)
    active = {job: JobProgress(silent_s=1)}
    assert board.poll("training", active).waiting_s == 10
    cluster.advance(GAMES_DEADLINE_S)
    assert board.poll("training", active).waiting_s == 20
    assert board.poll("training", {job: JobProgress(progress="step 1", silent_s=1)}).waiting_s == 10
    assert board.poll("training", active).waiting_s == 10


def test_a_run_that_ran_out_of_memory_has_its_own_remedy_and_cancelled_or_foreign_runs_none(cluster):
    board = DutyBoard(cluster)
    cluster.do(Cancel(job=cluster.enqueue_training(), reason=""))
    cluster.fail_job(cluster.enqueue_training(OTHER_GAME))
    waits = [
        wait_condition(game, kind, "", is_stuck=True, lacks_memory=True)
        for game, kind in ((OTHER_GAME, "training"), (GAME, "canary"))
    ]
    assert board.poll("training", dispatch_waits=waits).state == "idle"

    job = cluster.enqueue_training()
    cluster.do(Fail(job=job, fence=cluster.lease(job), reason="", retry_after_s=None, cause="out_of_memory"))
    board.poll("training")
    assert MEMORY_REMEDY in board.conditions.active[0].remedy
    board.watchdog.update(None)
    assert board.poll("training").state == "failing"


def test_one_loss_of_games_between_successes_never_counts_twice(cluster):
    def lose_games():
        job = cluster.enqueue_training()
        cluster.do(Fail(job=job, fence=cluster.lease(job), reason="", retry_after_s=None, available=SelfplayCount()))

    board = DutyBoard(cluster)
    lose_games()
    board.poll("training")
    board.settings = build_settings(GAME, OTHER_GAME)
    assert board.poll("training").state == "idle"
    cluster.train_net(A)
    lose_games()
    status = board.poll("training")
    assert (status.state, status.last_success_at) == ("idle", START + 20)
