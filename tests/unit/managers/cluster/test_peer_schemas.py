"""How long a node's report of its state schema counts."""

from managers.cluster.peer_schemas import OUTDATED_S, PeerSchemaTracker
from managers.state.schema import SCHEMA_NEWEST
from tests.support.builders.cluster_state import StateBuilder


def test_an_upgrade_needs_a_recent_report_from_the_current_session_of_each_member():
    cluster = StateBuilder(schema=1)
    cluster.join("a")
    cluster.join("b")
    tracker = PeerSchemaTracker()
    tracker.record(cluster.state, "b", SCHEMA_NEWEST, at=10)
    assert tracker.by_member(cluster.state) == {"b": SCHEMA_NEWEST}
    assert tracker.can_finalize(cluster.state, "a", since=10)
    assert not tracker.can_finalize(cluster.state, "a", since=11)

    cluster.join("b", session=2)
    assert tracker.by_member(cluster.state) == {}
    assert not tracker.can_finalize(cluster.state, "a", since=10)


def test_outdated_nodes_are_forgotten_with_time_or_when_newer_reports_displace_them(monkeypatch):
    monkeypatch.setattr("managers.cluster.peer_schemas.MEMBERS_MAX", 2)
    state = StateBuilder().state
    tracker = PeerSchemaTracker()
    for node in "abac":
        tracker.record(state, node, 1, at=0)
    assert tracker.outdated_nodes(state, OUTDATED_S) == ["a", "c"]
    assert tracker.outdated_nodes(state, OUTDATED_S + 1) == []
