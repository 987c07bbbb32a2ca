"""Which conditions a member forwards in its heartbeats, and how far the leader trusts them; pure."""

from collections.abc import Collection, Iterable, Iterator, Mapping

from managers.cluster.heartbeat_table import FORWARDED_MAX, NodeReport
from managers.runtime.condition import Condition, ConditionType, Severity, pick_top_conditions
from managers.state.cluster_state import ClusterState

# The leader detects these conditions itself, so it ignores them in heartbeats.
LEADER_TYPES = frozenset(
    {
        ConditionType.NODE_DOWN,
        ConditionType.QUORUM_AT_RISK,
        ConditionType.QUORUM_LOST,
        ConditionType.NO_COMPUTE,
        ConditionType.HALTED,
        ConditionType.NODE_UNSCHEDULABLE,
        ConditionType.GPU_DEGRADED,
    }
)
# These conditions are about another node, but are forwarded because only the observing node can detect them.
OBSERVED_TYPES = frozenset({ConditionType.GAMES_UNVERIFIED})


def select_forwarded(active: Iterable[Condition], node: str) -> tuple[Condition, ...]:
    """Select the conditions of `node` that need attention and that the leader cannot see."""
    own = (condition for condition in active if condition.node == node or condition.type in OBSERVED_TYPES)
    return pick_top_conditions(filter(_is_forwardable, own), FORWARDED_MAX)


def collect_member_conditions(
    state: ClusterState, reports: Mapping[str, NodeReport], silent: Collection[str]
) -> Iterator[Condition]:
    """Yield the conditions in the latest heartbeats of live members.

    Each condition is attributed to the member that sent it. Guests are untrusted and replaceable, so their conditions
    are never critical.
    """
    for node, report in reports.items():
        member = state.members.get(node)
        if member is None or member.session != report.session or node in silent:
            continue
        for condition in filter(_is_forwardable, report.conditions):
            severity = Severity.WARNING if member.is_guest else condition.severity
            game = condition.game if condition.game in state.learners else ""
            yield condition.model_copy(update={"node": node, "forwarded": True, "severity": severity, "game": game})


def _is_forwardable(condition: Condition) -> bool:
    return condition.needs_attention and condition.type not in LEADER_TYPES
