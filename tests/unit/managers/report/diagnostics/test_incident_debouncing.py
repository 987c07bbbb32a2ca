"""When a condition becomes an incident, and what proves that the incident is over."""

from dataclasses import replace

import pytest

from managers.report.diagnostics.incident_debouncing import (
    ALL_KNOWN_S,
    DEBOUNCE_S,
    OUTAGES_KNOWN_S,
    QUIET_START_S,
    QUORUM_WAIT_S,
    IncidentChange,
    IncidentTracker,
    TrackerContext,
    summarize_changes,
)
from managers.report.diagnostics.outages import RESTART_S
from managers.runtime.condition import Condition, ConditionType, Severity
from managers.runtime.duties import DutyStatus

LEADING = TrackerContext(node="a")
FOLLOWING = TrackerContext(node="a", is_leader=False)
CUT_OFF = TrackerContext(node="a", has_quorum=False)
DISK = Condition(type=ConditionType.DISK_FILLING, node="b", message="low disk", detail="big logs", remedy="clean up")
DOWN = Condition(type=ConditionType.NODE_DOWN, node="b", message="b is down.")
NO_QUORUM = Condition(type=ConditionType.QUORUM_LOST, message="no majority")


def on_nodes(condition, nodes):
    return [condition.model_copy(update={"node": node}) for node in nodes]


class Watch:
    """A tracker that is updated every five seconds."""

    def __init__(self):
        self.tracker = IncidentTracker()
        self.now = 1000.0

    def run(self, seconds, *conditions, observer=LEADING):
        """Return each change with the seconds that had passed."""
        changes = []
        for passed_s in range(0, int(seconds) + 1, 5):
            self.now += 5
            changes += [(passed_s, change) for change, _ in self.tracker.update(self.now, conditions, observer)]
        return changes


def test_only_a_condition_that_lasts_is_raised_and_again_only_with_another_severity():
    watch = Watch()
    watch.run(30)
    assert watch.run(0, DISK) + watch.run(10) == []
    assert watch.run(20, DISK) == [(DEBOUNCE_S, "raised")]
    assert watch.tracker.active_duration_s(DISK.key) == 20
    assert watch.run(10, DISK.model_copy(update={"severity": Severity.CRITICAL})) == [(0, "raised")]
    assert watch.tracker.update(watch.now + 1, [], LEADING) == []
    assert watch.run(10) == [(0, "resolved")]


@pytest.mark.parametrize("has_slept", [False, True])
@pytest.mark.parametrize(
    ("condition", "observer", "raised_s"),
    [(DISK, LEADING, 5 + QUIET_START_S), (DISK, CUT_OFF, RESTART_S), (NO_QUORUM, CUT_OFF, QUORUM_WAIT_S)],
)
def test_a_starting_or_waking_node_first_looks_for_its_quorum(has_slept, condition, observer, raised_s):
    watch = Watch()
    if has_slept:
        watch.run(0, condition, DOWN)
        watch.now += 3600
    assert watch.run(RESTART_S, condition, observer=observer) == [(raised_s, "raised")]
    assert watch.tracker.active_duration_s(condition.key) == RESTART_S


@pytest.mark.parametrize(
    ("condition", "observer", "changes"),
    [
        (DISK, replace(LEADING, unreachable={"b"}), []),
        (DISK, replace(LEADING, members={"a"}), [(0, "removed")]),
        (DISK, replace(LEADING, members={"b"}), [(0, "resolved")]),
        (DISK, CUT_OFF, [(0, "resolved")]),
        (DISK, FOLLOWING, [(ALL_KNOWN_S, "handed_over")]),
        (NO_QUORUM, CUT_OFF, []),
        (NO_QUORUM, replace(LEADING, members={"a"}), [(0, "resolved")]),
    ],
)
def test_a_missing_condition_ends_an_incident_only_if_this_node_could_see_it(condition, observer, changes):
    watch = Watch()
    watch.run(30, condition)
    assert watch.run(200, observer=observer) == changes


@pytest.mark.parametrize(
    ("condition", "observer", "changes"),
    [
        (DOWN, LEADING, [(OUTAGES_KNOWN_S, "resolved")]),
        (DISK, LEADING, [(ALL_KNOWN_S, "resolved")]),
        (DISK, CUT_OFF, []),
        (DISK, replace(FOLLOWING, node="b"), [(ALL_KNOWN_S, "resolved")]),
    ],
)
def test_after_a_sleep_an_incident_stays_open_until_it_would_have_been_detected_again(condition, observer, changes):
    watch = Watch()
    watch.run(30, condition)
    watch.now += 3600
    assert watch.run(200, observer=observer) == changes


def test_a_condition_from_the_last_status_as_leader_is_handed_over():
    watch = Watch()
    watch.run(30, DISK)
    watch.run(0, DISK, observer=FOLLOWING)
    assert [change for _, change in watch.run(200, observer=FOLLOWING)] == ["handed_over"]


@pytest.mark.parametrize(
    ("node", "fields", "outcome"),
    [
        ("a", {}, None),
        ("a", {"last_success_at": 900}, None),
        ("a", {"last_success_at": 1000}, "resolved"),
        ("a", {"state": "idle"}, "resolved"),
        ("a", {"name": "other"}, "resolved"),
        ("b", {}, "resolved"),
    ],
)
def test_an_inherited_incident_of_a_pending_duty_ends_only_with_a_success(node, fields, outcome):
    duty = DutyStatus(**{"name": "backup", "state": "ok", "deadline_s": 600} | fields)
    watch = Watch()
    watch.run(200, observer=replace(LEADING, duties=[duty]))
    assert watch.tracker.resolution((ConditionType.BACKUP_STALLED, node, "", "backup")) == outcome


@pytest.mark.parametrize(
    ("change", "conditions", "text"),
    [
        ("raised", [DOWN], "b is down."),
        ("raised", [NO_QUORUM], "No majority."),
        ("raised", on_nodes(DOWN, "bc"), "2 machines are down: b and c."),
        ("raised", on_nodes(DISK, "bc"), "b: low disk. Big logs. c: low disk. Big logs. Clean up."),
        ("resolved", on_nodes(DISK, "b"), "Resolved: b is no longer about to run out of disk space."),
        (
            "resolved",
            on_nodes(DISK.model_copy(update={"type": ConditionType.FILES_INACCESSIBLE}), "bcde"),
            "Resolved: b: low disk. There are 3 similar problems.",
        ),
        ("resolved", [DOWN], "Resolved: b is back after being down."),
        ("removed", on_nodes(DOWN, "bc"), "Resolved: b and c are no longer in the cluster."),
        ("handed_over", [DISK], "Now tracked by the leader: b: low disk."),
    ],
)
def test_similar_changes_share_one_text(change, conditions, text):
    assert summarize_changes(IncidentChange(change, condition) for condition in conditions) == [(change, text)]
