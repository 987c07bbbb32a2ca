"""Which absences are outages, and how severe they are."""

from dataclasses import replace
from functools import cache

import pytest

from managers.report.diagnostics.outages import MemberReachability, OutageDetector
from managers.runtime.condition import ConditionType
from managers.state.commands import Drain, SetVoters
from managers.state.records.members import NodeTrustOrigin
from tests.support.builders.cluster_state import StateBuilder
from tests.unit.managers.rental.ledger_records import build_ledger, build_rental

RENTED = "guest.aaaaaaaa"


@cache
def build_state(own="abc", spot="", voters="", draining="", has_guest=False, cores=1):
    cluster = StateBuilder()
    for node in own + spot:
        cluster.join(node, cores=cores, spot=node in spot)
    if has_guest:
        cluster.join(RENTED, raft_address="")
    if voters:
        cluster.do(SetVoters(voters=tuple(voters)))
    for node in draining:
        cluster.do(Drain(node=node, draining=True))
    return cluster.state


def observe(detector, view, start, seconds):
    for now in range(start, start + seconds + 1, 10):
        conditions = detector.update(now, view)
    return conditions


def detect(state, seconds=30, **view):
    """The conditions some time after all members were last reachable."""
    detector = OutageDetector()
    detector.update(1000, MemberReachability(state, reachable=state.members))
    return observe(detector, MemberReachability(state, **view), 1001, seconds)


@pytest.mark.parametrize(
    ("members", "view", "reasons"),
    [
        ({}, {"seconds": 0}, []),
        ({}, {}, ["Unreachable"]),
        ({}, {"stopped": ["b"]}, ["Restarting"]),
        ({}, {"stopped": ["b"], "seconds": 300}, ["Unreachable"]),
        ({}, {"paused": ["b"]}, ["Planned"]),
        ({"voters": "abc"}, {"paused": ["b"]}, ["Unreachable"]),
        ({"draining": "b"}, {}, ["Planned"]),
        ({"own": "a", "spot": "b"}, {}, ["Preempted"]),
        ({"own": "a", "spot": "b"}, {"stopped": ["b"]}, ["Planned"]),
        ({"has_guest": True}, {"unreachable": [RENTED]}, ["Preempted"]),
        ({"has_guest": True}, {"unreachable": [RENTED], "stopped": [RENTED]}, []),
        ({"spot": "tuvwxy"}, {"unreachable": set("tuv")}, ["Unreachable"] * 3),
        ({"spot": "tuvwxyz"}, {"unreachable": set("tuv")}, ["Preempted"] * 3),
    ],
)
def test_only_an_unexplained_absence_needs_attention(members, view, reasons):
    conditions = detect(build_state(**members), **{"unreachable": ["b"]} | view)
    down = [condition for condition in conditions if condition.type is ConditionType.NODE_DOWN]
    assert [condition.reason for condition in down] == reasons
    assert all(condition.needs_attention == (condition.reason == "Unreachable") for condition in down)


def test_after_a_sleep_absent_nodes_get_time_to_come_back():
    present = MemberReachability(build_state(), reachable=set("abc"))
    absent = replace(present, reachable={"a"}, unreachable={"b"})
    detector = OutageDetector()
    detector.update(1000, present)
    observe(detector, absent, 1001, 30)
    assert not detector.is_any_node_restarting
    assert detector.update(5000, absent) == []
    detector.update(5001, present)  # gossip is still out of date
    assert [condition.reason for condition in observe(detector, absent, 5002, 40)] == ["Restarting"]
    observe(detector, present, 5043, 10)
    assert detector.is_any_node_restarting
    observe(detector, present, 5054, 30)
    assert not detector.is_any_node_restarting


@pytest.mark.parametrize(
    ("voters", "missing", "stopped", "expected"),
    [
        ("a", "", "", []),
        ("abcde", "a", "", []),
        ("abc", "a", "", [("warning", "The quorum is at risk: 2 of 3 voters responding.")]),
        ("abc", "a", "a", [("info", "The quorum is at risk: 2 of 3 voters responding.")]),
        ("abc", "ab", "ab", [("critical", "No majority: 1 of 3 voters responding.")]),
        ("a", "a", "", [("critical", "No majority: the only voter is not responding.")]),
    ],
)
def test_disconnected_voters_count_against_the_quorum_without_being_down(voters, missing, stopped, expected):
    conditions = detect(build_state("abcde", voters=voters), disconnected_voters=set(missing), stopped=set(stopped))
    assert [(condition.severity, condition.message) for condition in conditions] == expected


@pytest.mark.parametrize(
    ("members", "view", "reason", "remedy"),
    [
        ({"own": "ab"}, {"unreachable": ["a"], "unschedulable": {"b": "hot"}}, "WorkersFailed", "a (down) and b (hot)"),
        ({"own": "a"}, {"unreachable": ["a"], "ledger": build_ledger(end_all_at=1)}, "WorkersFailed", "a (down)"),
        (
            {"own": "ab", "spot": "c", "draining": "a"},
            {"paused": ["b"], "stopped": ["c"], "unreachable": ["c"]},
            "Drained",
            "resume",
        ),
        (
            {"cores": 0, "has_guest": True},
            {"unreachable": [RENTED], "ledger": build_ledger(end_all_at=1)},
            "RentalEnded",
            "",
        ),
        ({"cores": 0}, {"ledger": build_ledger(build_rental(phase="starting"))}, "RentalStarting", ""),
        ({"cores": 0}, {"ledger": build_ledger()}, "NoWorkers", "No machine has been rented"),
        ({"cores": 0}, {}, "NoWorkers", "only coordinate"),
    ],
)
def test_a_cluster_without_workers_names_the_cause_after_its_start(members, view, reason, remedy):
    assert detect(build_state(**members), seconds=0, **view) == []
    condition = detect(build_state(**members), **view)[0]
    assert condition.reason == reason
    assert remedy in condition.remedy


def test_a_coordinator_that_expects_guests_or_has_had_them_is_not_misconfigured():
    cluster = StateBuilder()
    former = cluster.state.model_copy(update={"former_members": {RENTED: NodeTrustOrigin.RENTED}})
    cluster.invite(RENTED)
    assert [detect(state)[0].reason for state in (cluster.state, former)] == ["NoGuests", "NoGuests"]
