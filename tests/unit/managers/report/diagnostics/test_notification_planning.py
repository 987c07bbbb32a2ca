"""A receiver hears of each incident once, and of its end."""

import pytest

from managers.report.diagnostics.notification_planning import (
    BURST,
    THROTTLED_S,
    WINDOW_S,
    NotificationLogEntry,
    merge_notification_logs,
    plan_notifications,
)
from managers.runtime.condition import Severity
from tests.unit.managers.report.diagnostics.test_incident_debouncing import DISK, DOWN, FOLLOWING, Watch, on_nodes

CRITICAL = DISK.model_copy(update={"severity": Severity.CRITICAL})


def plan(watch, delay_s=45, **entry):
    log = {DISK.type.value: NotificationLogEntry(**entry)}
    return plan_notifications(watch.now, watch.tracker, log, lambda _: delay_s)


@pytest.mark.parametrize(
    ("condition", "firing", "delay_s", "is_sent"),
    [
        (DISK, (), 45, True),
        (DISK, (), 50, False),
        (DISK, (), None, False),
        (DISK, (DISK,), 45, False),
        (DISK, (CRITICAL,), 45, False),
        (CRITICAL, (DISK,), 45, True),
        (DISK.model_copy(update={"severity": Severity.INFO}), (), 45, False),
    ],
)
def test_an_incident_is_sent_once_it_has_lasted_and_again_if_it_gets_worse(condition, firing, delay_s, is_sent):
    watch = Watch()
    watch.run(45, condition)
    assert len(plan(watch, delay_s, firing=firing)) == is_sent


def test_a_young_incident_joins_a_due_message_unless_it_has_just_vanished():
    watch = Watch()
    watch.run(45, DISK)
    watch.run(5, DISK, DOWN)
    assert "b is down" in plan(watch)[0].text
    watch.tracker.update(watch.now + 1, [DISK], watch.tracker.observer)
    assert "b is down" not in plan(watch)[0].text


@pytest.mark.parametrize(
    ("first_ago_s", "last_ago_s", "count", "messages"),
    [(3600, 60, BURST, 0), (3600, 60, BURST - 1, 2), (3600, THROTTLED_S, BURST, 2), (WINDOW_S, 60, BURST, 2)],
)
def test_a_burst_delays_all_messages_but_the_final_resolution(first_ago_s, last_ago_s, count, messages):
    ended, lasting, new = on_nodes(DISK, "bcd")
    watch = Watch()
    watch.now += WINDOW_S
    watch.run(200, lasting, new)
    sent_at = (watch.now - first_ago_s, *[watch.now - last_ago_s] * (count - 1))
    assert len(plan(watch, firing=(ended, lasting), sent_at=sent_at)) == messages
    watch.run(10)
    [resolution] = plan(watch, firing=(ended, lasting), sent_at=sent_at)
    assert resolution.entries[DISK.type] == NotificationLogEntry(at=watch.now, sent_at=sent_at)


def test_the_log_follows_each_message_even_if_the_previous_senders_clock_was_ahead():
    watch = Watch()
    watch.run(200, DISK)
    raised, resolved = (message.entries for message in plan(watch, at=9999, firing=on_nodes(DISK, "c")))
    assert [condition.node for condition in raised[DISK.type].firing] == ["c", "b"]
    assert [condition.node for condition in resolved[DISK.type].firing] == ["b"]
    assert 9999 < raised[DISK.type].at < resolved[DISK.type].at
    for own, other in ((raised, resolved), (resolved, raised), ({}, resolved)):
        assert merge_notification_logs(own, other) == resolved


def test_an_incident_that_the_leader_tracks_is_not_announced_as_over():
    watch = Watch()
    watch.run(200, observer=FOLLOWING)
    assert plan(watch, firing=(DISK,)) == []
