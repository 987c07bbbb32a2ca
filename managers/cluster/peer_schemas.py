"""PeerSchemaTracker: the newest state schema that each other node supports. Pure: `at` is monotonic seconds.

Nodes name it in every request. A report holds for one session, since a restart may change the release.
"""

from collections.abc import Iterator
from typing import NamedTuple

from managers.runtime.condition import Condition, ConditionType
from managers.state.cluster_state import ClusterState
from managers.state.records.members import MEMBERS_MAX
from managers.state.schema import SCHEMA_NEWEST

OUTDATED_S = 3600.0  # a refused node is reported for this long; most exit at their first refusal
NAMED_MAX = 8
TOO_OLD = "its release is too old for the cluster's state schema: upgrade RingRift there"


class SchemaReport(NamedTuple):
    """What a node supported at its latest contact."""

    schema: int
    session: int | None  # None: it was not a member
    at: float


class PeerSchemaTracker:
    """Holds the latest schema report of each node."""

    def __init__(self) -> None:
        self._reports: dict[str, SchemaReport] = {}

    def record(self, state: ClusterState, node: str, schema: int, at: float) -> None:
        """Record what a node supports."""
        self._reports.pop(node, None)  # keeps the reports ordered by age, for the eviction below
        self._reports[node] = SchemaReport(schema, _current_session(state, node), at)
        if len(self._reports) > MEMBERS_MAX:
            del self._reports[next(iter(self._reports))]

    def newest_supported(self, state: ClusterState, node: str, since: float) -> int | None:
        """Return the newest schema that a node supports, or None unless its current session reported after `since`."""
        report = self._reports.get(node)
        if report is None or report.at < since or report.session != _current_session(state, node):
            return None
        return report.schema

    def by_member(self, state: ClusterState) -> dict[str, int]:
        """Return the newest supported schema of each member that has reported it in its current session."""
        return {
            node: self._reports[node].schema
            for node, member in state.members.items()
            if node in self._reports and self._reports[node].session == member.session
        }

    def can_finalize(self, state: ClusterState, own_node: str, since: float) -> bool:
        """Whether all other members have reported support for a newer schema than the cluster uses."""
        if state.schema_version >= SCHEMA_NEWEST:
            return False
        others = state.members.keys() - {own_node}
        return all((self.newest_supported(state, node, since) or 0) >= SCHEMA_NEWEST for node in others)

    def outdated_nodes(self, state: ClusterState, at: float) -> list[str]:
        """List the nodes, members or not, that are too old for the cluster's schema."""
        required_schema = state.schema_version
        too_old = (node for node, report in self._reports.items() if report.schema < required_schema)
        return sorted(node for node in too_old if self.newest_supported(state, node, at - OUTDATED_S) is not None)

    def outdated_node_conditions(self, state: ClusterState, at: float) -> Iterator[Condition]:
        """Yield a condition for each of the first NAMED_MAX outdated nodes."""
        for node in self.outdated_nodes(state, at)[:NAMED_MAX]:
            text = f"the node {node} is too old for this cluster, which uses state schema {state.schema_version}"
            remedy = f"upgrade RingRift on {node} and restart it with the same data folder"
            yield Condition(type=ConditionType.NODE_OUTDATED, message=text, remedy=remedy, node=node)


def _current_session(state: ClusterState, node: str) -> int | None:
    member = state.members.get(node)
    return None if member is None else member.session
