"""Leadership: whether this node decides for the cluster.

The leader of the consensus claims the role LEADER by a command that names its term. It decides nothing until that
command is applied. From then on all its commands carry the epoch, the seq of that claim; those that are not in the log
when another node takes over are refused.
"""

from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.commands import TakeRole
from managers.state.ports import LeaderAwareConsensus
from managers.state.records.members import LEADER

LEASE_S = 86_400.0  # matters only without elections, in a cluster of one; otherwise a later term overrides the lease


class Leadership:
    """The leadership, as seen by one session of one node."""

    def __init__(self, consensus: LeaderAwareConsensus[ClusterState, CommandResult], node: str, session: int) -> None:
        self._consensus = consensus
        self._node = node
        self._session = session

    @property
    def is_leader(self) -> bool:
        """Whether this node holds the leadership and may decide."""
        return self.epoch is not None

    @property
    def epoch(self) -> int | None:
        """The epoch of this node's leadership; None while it does not lead."""
        term = self._consensus.leader_term
        role = self._consensus.state.roles.get(LEADER)
        if term is None or role is None or (role.node, role.session, role.term) != (self._node, self._session, term):
            return None
        return role.seq

    def claim_or_renew_command(self, now: float) -> TakeRole | None:
        """The command to propose, if any: it claims the leadership after a won election, or renews the lease."""
        term = self._consensus.leader_term
        role = self._consensus.state.roles.get(LEADER)
        if term is None:
            return None
        if self.is_leader and role is not None and role.until - now > LEASE_S / 2:
            return None
        return TakeRole(role=LEADER, node=self._node, session=self._session, lease_s=LEASE_S, term=term)
