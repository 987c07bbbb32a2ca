"""JobReaper: expires the leases of silent nodes, which requeues their jobs.

Leases belong to nodes, not to jobs, and are renewed outside the log: a node keeps its jobs as long as it is in contact
(managers/cluster/silence.py).
"""

from collections.abc import Collection

from managers.deciders.decision import Decision
from managers.state.cluster_state import ClusterState
from managers.state.commands import ExpireLeases


def expire_silent_leases(state: ClusterState, silent: Collection[str]) -> Decision:
    """Expire the leases of nodes that have jobs and were silent for a full lease period."""
    working = state.jobs.by_node() if silent else {}
    gone = (it for it in state.members.values() if it.node in silent and it.node in working)
    return Decision(tuple(ExpireLeases(node=it.node, session=it.session) for it in gone))
