"""Suspicion, timetable, rings and view by themselves."""

import pytest

from p2p.gossip.member_record import Dialability, MemberStatus
from p2p.gossip.member_table import MemberState, MemberTable
from p2p.gossip.neighbour_rings import ANCHORS, RINGS, HashRings
from p2p.gossip.suspicion_timer import SuspicionTimer
from p2p.gossip.timer_queue import TimerQueue
from tests.unit.gossip.scripted_peers import record


def test_confirmations_shorten_a_suspicion():
    suspicion = SuspicionTimer(100.0, 10.0, 60.0, expected=3)
    ends = []
    for accuser in (1, 2, 2, 3, 4, 5):
        suspicion.add_confirmations([accuser])
        ends.append(suspicion.expires_at - 100)
    assert ends == pytest.approx([60, 35, 35, 60 - 50 * 0.79248, 10, 10], abs=0.01)
    assert suspicion.suspecters == (1, 2, 3, 4)


def test_a_suspicion_that_nobody_else_can_confirm_is_short():
    assert SuspicionTimer(0.0, 10.0, 60.0, expected=0).expires_at == 10


def test_time_stands_still_with_the_node():
    table, called = TimerQueue(0.0, lag_s=0.25), []
    table.call_later(1.0, called.append, "first")
    table.call_later(5.0, called.append, "second")
    assert not table.advance_clock(101.0)
    table.run_due()
    assert (called, table.next_due_at) == ([], 101.25)
    assert table.advance_clock(101.3)
    table.run_due()
    assert (called, table.next_due_at) == (["first"], 105.25)


def test_a_node_that_is_always_late_gets_on():
    table, called = TimerQueue(0.0, lag_s=0.25), []
    for at in range(5):
        table.call_later(at + 1.0, called.append, at)
    for _ in range(10):
        table.advance_clock(table.next_due_at + 0.4)
        table.run_due()
    assert called == [0, 1, 2, 3, 4]


def test_who_observes_whom_is_mutual_and_bounded():
    rings = HashRings()
    reach = {f"n{at}": Dialability.OUTBOUND if at % 4 == 0 else Dialability.DIALABLE for at in range(200)}
    for node, it in reach.items():
        rings.add(node, it)
    near = {node: rings.neighbours(node, it) for node, it in reach.items()}
    for node, others in near.items():
        assert all(node in near[it] for it in others)
        if reach[node] is Dialability.OUTBOUND:
            assert len(others) == ANCHORS
            assert {reach[it] for it in others} == {Dialability.DIALABLE}
        else:
            assert len([it for it in others if reach[it] is Dialability.DIALABLE]) <= 2 * RINGS
    reached, edge = {"n1"}, {"n1"}
    while edge := {it for node in edge for it in near[node]} - reached:
        reached |= edge
    assert len(reached) == 200


def test_few_nodes_observe_each_other():
    rings = HashRings()
    for node in ("a", "b", "c"):
        rings.add(node, Dialability.DIALABLE)
    rings.add("hidden", Dialability.OUTBOUND)
    assert rings.neighbours("a", Dialability.DIALABLE) == ("b", "c", "hidden")
    assert rings.neighbours("hidden", Dialability.OUTBOUND) == ("a", "b", "c")
    for node in ("a", "b", "c"):
        rings.remove(node, Dialability.DIALABLE)
    assert rings.neighbours("hidden", Dialability.OUTBOUND) == ()


def test_digests_are_equal_where_the_same_is_known():
    one, other = MemberTable(), MemberTable()
    for name in ("a", "b", "c"):
        one.upsert(MemberState(record(name), MemberStatus.ALIVE, 0))
    for name in ("c", "a", "b"):
        other.upsert(MemberState(record(name), MemberStatus.SUSPECT, 7))
    assert (one.digest, one.find_differing_ranges(other.bucket_digests)) == (other.digest, [])
    other.upsert(MemberState(record("b"), MemberStatus.DEAD, 8))
    assert one.digest != other.digest
    ((low, high),) = one.find_differing_ranges(other.bucket_digests)
    assert "b" in one.members_in_range(low, high)
    other.remove("b")
    one.remove("b")
    assert one.digest == other.digest


def test_a_copy_of_a_table_has_the_same_view_and_is_independent():
    table = MemberTable()
    table.upsert(MemberState(record("a"), MemberStatus.ALIVE, 0))
    table.upsert(MemberState(record("hidden", reach=Dialability.OUTBOUND), MemberStatus.ALIVE, 0))
    copy = table.copy()
    assert (copy.members, copy.digest, copy.bucket_digests) == (table.members, table.digest, table.bucket_digests)
    table.upsert(MemberState(record("a"), MemberStatus.DEAD, 0))
    assert (len(copy.rings), len(table.rings)) == (2, 1)
