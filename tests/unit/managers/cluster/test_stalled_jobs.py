"""Started jobs that are not reported or do not advance are requeued; slow ones are not."""

import pytest

from managers.cluster.heartbeat_table import JOBS_MAX
from managers.cluster.stalled_jobs import StalledJobReaper
from managers.jobs.progress_summary import JobProgress
from managers.runtime.live_settings import LiveSettings
from managers.state.commands import HaltAll
from managers.state.records.jobs import JobStatus
from ringrift_core.config.schema import Settings
from tests.support.builders.cluster_state import StateBuilder, selfplay, training

GUEST = "guest.aa000001"
FROZEN = JobProgress(progress="step 1 of 100", silent_s=0.0)


class Leader:
    def __init__(self, node=GUEST, task=None) -> None:
        self.cluster, self.stalled, self.at = StateBuilder(node), StalledJobReaper(LiveSettings(Settings())), 0
        self.job = self.cluster.enqueue(task or training())

    def minutes_until_requeued(self, report, *, is_reporting=True, minutes=1440) -> int | None:
        """Start the job; `report` gives its progress by the minute, or None."""
        if self.cluster.job(self.job).status is JobStatus.QUEUED:
            self.cluster.start_job(self.job)
        for minute in range(minutes):
            self.at += 60
            progress = {} if report(minute) is None else {self.job: report(minute)}
            reporting = {self.cluster.node} if is_reporting else ()
            self.cluster.apply_decision(self.stalled.decide(self.cluster.state, progress, reporting, self.at))
            if self.cluster.job(self.job).status is JobStatus.QUEUED:
                return minute
        return None


@pytest.mark.parametrize("node", [GUEST, "own"])
def test_an_unnamed_job_is_requeued_and_its_node_waits_longer_each_time(node):
    leader = Leader(node)
    for pause_s in (60, 240):
        assert leader.minutes_until_requeued(lambda _: None) == 3
        assert f"in {pause_s} s" in leader.stalled.penalized_nodes(leader.at)[node]
    assert leader.cluster.job(leader.job).attempts == 0


def test_a_hung_job_that_its_node_does_not_stop_is_requeued():
    assert Leader("own").minutes_until_requeued(lambda minute: JobProgress(silent_s=60 * minute)) == 21


def test_a_guests_training_must_advance_and_gets_twice_as_long_next_time():
    leader = Leader()
    assert [leader.minutes_until_requeued(lambda _: FROZEN) for _ in range(2)] == [21, 41]


def test_games_get_hours():
    assert Leader(task=selfplay()).minutes_until_requeued(lambda _: JobProgress(progress="0 games")) == 361


def test_missing_heartbeats_do_not_prove_that_a_job_is_gone():
    assert Leader("own").minutes_until_requeued(lambda _: None, is_reporting=False) is None
    assert Leader().minutes_until_requeued(lambda _: None, is_reporting=False) == 21


def test_an_own_nodes_job_may_wait_in_a_slurm_queue():
    assert Leader("own").minutes_until_requeued(lambda _: JobProgress(silent_s=5.0)) is None


def test_a_job_that_gets_ever_slower_on_a_release_without_gauges_stays():
    assert Leader().minutes_until_requeued(lambda minute: JobProgress(progress=f"step {int(minute**0.5)}")) is None


def test_jobs_for_which_a_heartbeat_has_no_room_stay():
    leader = Leader()
    for _ in range(JOBS_MAX):
        leader.cluster.start_selfplay()
    assert leader.minutes_until_requeued(lambda _: None, minutes=30) is None


def test_nothing_is_requeued_during_a_halt():
    leader = Leader()
    leader.cluster.start_job(leader.job)
    leader.cluster.do(HaltAll(by="test", reason="test"))
    assert leader.minutes_until_requeued(lambda _: None) is None
