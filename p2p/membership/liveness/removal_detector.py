"""OwnRemovalDetector: notices that this node is no longer a member of its cluster.

Either a user has removed it, or the leader has forgotten it after a long silence. Usually the replicated state shows
that. A node that was cut off at that moment never gets this state, because the voters no longer know its key. So a node
without a leader asks the voters, and has left the cluster if a majority does not know it.

A removed node stops, and joins no cluster until the user makes it leave this one (repair/leave_cluster.py). A forgotten
one joins again.
"""

from collections.abc import Callable, Mapping
from enum import Enum
from pathlib import Path

from managers.machine.node_store import Json
from managers.state.cluster_state import ClusterState
from managers.state.records.members import LEADER
from p2p.consensus.nonvoter.polling_replica import SignedRequestSender
from p2p.membership.repair.stopped_node import GUEST_FACT, NAME_FACT, REMOVED_FACT
from p2p.membership.voters.monitor import fetch_voter_reports
from p2p.transport.client.signed_calls import CallError
from ringrift_core.errors import RingriftError

UNKNOWN = "unknown_sender"  # the error code with which a voter refuses a non-member


class MembershipStatus(Enum):
    """Whether a node belongs to its cluster."""

    MEMBER = "member"
    REMOVED = "removed"
    FORGOTTEN = "forgotten"


class OwnRemovalDetector:
    """Watches the membership of one node; call `check_membership` every few seconds."""

    def __init__(
        self, node: str, calls: SignedRequestSender, forget_after_s: Callable[[], float], wall: Callable[[], float]
    ) -> None:
        """Create the detector of one node.

        `forget_after_s` returns the silence after which a node like this one is forgotten, 0 for never. `wall` gives
        unix seconds by the machine's clock, which keeps running while the machine sleeps.
        """
        self._node = node
        self._calls = calls
        self._forget_after_s = forget_after_s
        self._wall = wall
        self._connected_at: float | None = None  # when it last was a member in contact with the cluster

    def mark_known_to_cluster(self) -> None:
        """Record that the cluster knows this node now, so that its later absence from the state is a removal."""
        self._connected_at = self._wall()

    async def check_membership(self, state: ClusterState, write_problem: str) -> MembershipStatus:
        """Return whether this node is still a member, was removed, or was forgotten.

        `write_problem` says why the state cannot be written, and is "" if it can.
        """
        is_member = state.find_node(self._node) is not None
        if is_member and (not write_problem or self._connected_at is None):
            self.mark_known_to_cluster()
        if self._connected_at is None:  # it has not joined yet
            return MembershipStatus.MEMBER
        if is_member and write_problem:  # its copy of the state may be outdated
            is_member = not await self._is_unknown_to_voters(state)
        if is_member:
            return MembershipStatus.MEMBER

        away_s = self._wall() - self._connected_at
        return MembershipStatus.FORGOTTEN if 0 < self._forget_after_s() <= away_s else MembershipStatus.REMOVED

    async def _is_unknown_to_voters(self, state: ClusterState) -> bool:
        """Return whether a majority of the other voters refuses this node because it is not a member."""
        leadership = state.roles.get(LEADER)
        voters = set(state.voters)
        if leadership is not None:
            voters.add(leadership.node)
        voters.discard(self._node)

        responses = await fetch_voter_reports(self._calls, sorted(voters))
        refusal_count = sum(
            isinstance(response, CallError) and UNKNOWN in response.codes for response in responses.values()
        )
        return 2 * refusal_count > len(voters)


def describe_removed_node(node: str, data_dir: Path) -> str:
    """Return a message for the user of a removed node: what has happened, and how the node can join again."""
    return (
        f"{node} was removed from its cluster and will not rejoin automatically; to rejoin, run: ringrift "
        f"voters leave --data-dir {data_dir}, then start it with --peers"
    )


def describe_removed_guest(node: str, data_dir: Path) -> str:
    """Return the message for the user of a removed guest, which cannot tell why it was removed."""
    return (
        f"{node} was removed from its cluster: its token expired or was revoked, or the machine was offline for too "
        "long; ask the cluster's owner for a new token (ringrift tokens create), then run: ringrift tokens use "
        f"TOKEN --data-dir {data_dir}"
    )


def require_not_removed(facts: Mapping[str, Json], data_dir: Path) -> None:
    """Raise a RingriftError if a person has removed the node with these stored facts."""
    if facts.get(REMOVED_FACT):
        describe = describe_removed_guest if facts.get(GUEST_FACT) else describe_removed_node
        raise RingriftError(describe(str(facts.get(NAME_FACT)), data_dir))
