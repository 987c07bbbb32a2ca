"""When a duty is reported, and when it is cleared."""

from dataclasses import replace

import pytest

from managers.runtime.condition import ConditionRegistry, ConditionType
from managers.runtime.duties import DutyRegistry, DutySpec

SPEC = DutySpec("backup", ConditionType.BACKUP_STALLED, "The backup", "Connect the drive.")


class Monitor:
    """One duty with a deadline of 60 s, on a manual clock."""

    def __init__(self, spec=SPEC):
        self.now, self.is_pending = 1000.0, True
        self.conditions = ConditionRegistry(lambda: self.now)
        self.duties = DutyRegistry(self.conditions, lambda: self.now, "a")
        self.duty = self.duties.register(spec, 60.0, is_pending=lambda: self.is_pending)
        self.conditions.refresh()

    def run(self, seconds):
        for _ in range(seconds):
            self.now += 1
            self.conditions.refresh()
        return [condition.summary for condition in self.conditions.active]


def test_silent_work_is_overdue_at_its_deadline_until_it_succeeds():
    monitor = Monitor()
    assert not monitor.run(59)
    assert monitor.run(1) == ["The backup has made no progress for 60 s. Connect the drive."]
    monitor.duty.record_success()
    assert not monitor.run(1)
    (status,) = monitor.duties.statuses
    assert (status.state, status.last_success_at, status.deadline_s, status.waiting_s) == ("ok", 1060, 60, 1)


def test_failure_is_reported_at_the_deadline_and_outlasts_the_next_attempt():
    monitor = Monitor()
    monitor.duty.record_failure("disk full", "Free some space.")
    assert not monitor.run(59)
    assert monitor.run(1) == ["The backup is failing: disk full. Free some space."]
    monitor.duty.record_progress()
    assert monitor.run(1)
    monitor.duty.record_success()
    assert not monitor.run(1)


def test_repeated_failures_are_reported_before_the_deadline():
    monitor = Monitor(replace(SPEC, failures_max=2))
    monitor.duty.record_failure("disk full")
    assert not monitor.run(1)
    monitor.duty.record_failure("disk full")
    assert monitor.run(1)


def test_long_work_that_progresses_is_not_overdue():
    monitor = Monitor()
    for _ in range(5):
        assert not monitor.run(59)
        monitor.duty.record_progress()


def test_deadline_starts_when_work_arrives():
    monitor = Monitor()
    monitor.is_pending = False
    assert not monitor.run(600)
    monitor.is_pending = True
    assert not monitor.run(59)
    assert monitor.run(1)


def test_sleep_does_not_count_toward_the_deadline():
    monitor = Monitor()
    monitor.now += 8 * 3600
    assert not monitor.run(45)


def test_stored_success_counts_once():
    monitor = Monitor()
    monitor.duty.record_success(at=5.0)
    assert not monitor.run(59)
    monitor.duty.record_success(at=5.0)
    assert monitor.run(1)


@pytest.mark.parametrize(("error", "text"), [(OSError("disk full"), "disk full"), (TimeoutError(), "TimeoutError")])
def test_a_tracked_attempt_succeeds_unless_it_raises_or_records_a_failure(error, text):
    duty = Monitor().duty
    with pytest.raises(type(error)), duty.track_attempt():
        raise error
    assert duty.status.last_error == text
    with duty.track_attempt():
        duty.record_failure("refused")
    assert duty.status.last_success_at is None
    with duty.track_attempt():
        pass
    assert (duty.status.state, duty.status.last_success_at, duty.status.last_error) == ("ok", 1000, "")


@pytest.mark.parametrize(("seconds", "text"), [(150, "2 minutes"), (7199, "119 minutes"), (7200, "2 hours")])
def test_a_failure_is_forgotten_once_no_work_is_pending(seconds, text):
    monitor = Monitor()
    monitor.duty.record_failure("disk full", "Free some space.")
    monitor.is_pending = False
    monitor.run(1)
    monitor.is_pending = True
    monitor.duty.advance_time(seconds)
    condition = monitor.duty.build_condition("a")
    assert (condition.node, condition.summary) == (
        "a",
        f"The backup has made no progress for {text}. Connect the drive.",
    )
