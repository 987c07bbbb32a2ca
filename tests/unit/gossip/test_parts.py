"""Suspicion, timetable, rings and view by themselves."""

import pytest

from p2p.gossip.member import Reach, Status
from p2p.gossip.neighbours import ANCHORS, RINGS, Rings
from p2p.gossip.suspicion import Suspicion
from p2p.gossip.timetable import Timetable
from p2p.gossip.view import Member, View
from tests.unit.gossip.hand import record


def test_confirmations_shorten_a_suspicion():
    suspicion = Suspicion(100.0, 10.0, 60.0, expected=3)
    ends = []
    for accuser in (1, 2, 2, 3, 4, 5):
        suspicion.add_confirmations([accuser])
        ends.append(suspicion.ends_at - 100)
    assert ends == pytest.approx([60, 35, 35, 60 - 50 * 0.79248, 10, 10], abs=0.01)
    assert suspicion.accusers == (1, 2, 3, 4)


def test_a_suspicion_that_nobody_else_can_confirm_is_short():
    assert Suspicion(0.0, 10.0, 60.0, expected=0).ends_at == 10


def test_time_stands_still_with_the_node():
    table, called = Timetable(0.0, lag_s=0.25), []
    table.after(1.0, called.append, "first")
    table.after(5.0, called.append, "second")
    assert not table.advance(101.0)
    table.run()
    assert (called, table.due_at) == ([], 101.25)
    assert table.advance(101.3)
    table.run()
    assert (called, table.due_at) == (["first"], 105.25)


def test_a_node_that_is_always_late_gets_on():
    table, called = Timetable(0.0, lag_s=0.25), []
    for at in range(5):
        table.after(at + 1.0, called.append, at)
    for _ in range(10):
        table.advance(table.due_at + 0.4)
        table.run()
    assert called == [0, 1, 2, 3, 4]


def test_who_observes_whom_is_mutual_and_bounded():
    rings = Rings()
    reach = {f"n{at}": Reach.OUTBOUND if at % 4 == 0 else Reach.DIALABLE for at in range(200)}
    for node, it in reach.items():
        rings.add(node, it)
    near = {node: rings.neighbours(node, it) for node, it in reach.items()}
    for node, others in near.items():
        assert all(node in near[it] for it in others)
        if reach[node] is Reach.OUTBOUND:
            assert len(others) == ANCHORS
            assert {reach[it] for it in others} == {Reach.DIALABLE}
        else:
            assert len([it for it in others if reach[it] is Reach.DIALABLE]) <= 2 * RINGS
    reached, edge = {"n1"}, {"n1"}
    while edge := {it for node in edge for it in near[node]} - reached:
        reached |= edge
    assert len(reached) == 200


def test_few_nodes_observe_each_other():
    rings = Rings()
    for node in ("a", "b", "c"):
        rings.add(node, Reach.DIALABLE)
    rings.add("hidden", Reach.OUTBOUND)
    assert rings.neighbours("a", Reach.DIALABLE) == ("b", "c", "hidden")
    assert rings.neighbours("hidden", Reach.OUTBOUND) == ("a", "b", "c")
    for node in ("a", "b", "c"):
        rings.remove(node, Reach.DIALABLE)
    assert rings.neighbours("hidden", Reach.OUTBOUND) == ()


def test_digests_are_equal_where_the_same_is_known():
    one, other = View(), View()
    for name in ("a", "b", "c"):
        one.put(Member(record(name), Status.ALIVE, 0))
    for name in ("c", "a", "b"):
        other.put(Member(record(name), Status.SUSPECT, 7))
    assert (one.digest, one.differences(other.summary)) == (other.digest, [])
    other.put(Member(record("b"), Status.DEAD, 8))
    assert one.digest != other.digest
    ((low, high),) = one.differences(other.summary)
    assert "b" in one.between(low, high)
    other.forget("b")
    one.forget("b")
    assert one.digest == other.digest
