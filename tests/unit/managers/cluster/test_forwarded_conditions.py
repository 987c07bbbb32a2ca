"""Which conditions travel in heartbeats, and how far the leader trusts them."""

from managers.cluster.forwarded_conditions import collect_member_conditions, select_forwarded
from managers.cluster.hardware_reports import OWN_VERSIONS
from managers.cluster.heartbeat_table import NodeReport
from managers.runtime.condition import Condition
from tests.support.builders.cluster_state import GAME, StateBuilder

GUEST = "guest.00000001"


def test_a_node_forwards_what_needs_attention_and_only_it_can_see():
    forwarded = (
        Condition(type="ServiceDown", message="", node="a"),
        Condition(type="GamesUnverified", message="", node="b"),
    )
    others = (
        Condition(type="ServiceDown", message="", node="b"),
        Condition(type="QuorumLost", message="", node="a"),
        Condition(type="NodeIdle", message="", node="a", severity="info"),
    )
    assert select_forwarded(others + forwarded, "a") == forwarded


def test_only_live_sessions_are_heard_and_a_guest_is_never_critical():
    cluster = StateBuilder("own")
    for node, session in (("own", 1), (GUEST, 1), ("silent", 1), ("restarted", 2)):
        cluster.join(node, session=session)
    cluster.count_games(1)
    condition = Condition(type="ServiceDown", message="", node="another", severity="critical", game=GAME)
    report = NodeReport(session=1, versions=OWN_VERSIONS, conditions=(condition,))

    heard = collect_member_conditions(
        cluster.state, dict.fromkeys([*cluster.state.members, "gone"], report), {"silent"}
    )
    assert [(entry.node, entry.severity, entry.game) for entry in heard] == [
        ("own", "critical", GAME),
        (GUEST, "warning", GAME),
    ]
