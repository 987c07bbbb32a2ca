"""Finds the public keys of other nodes in the replicated state, to verify their signed requests."""

from collections.abc import Callable

from managers.state.cluster_state import ClusterState
from p2p.auth.node_key import decode_base64url
from p2p.auth.principals import Principal
from p2p.auth.request_signatures import MemberIdentity


class MemberKeys:
    """The keys in the current member records. A node never calls itself, so its own key is left out."""

    def __init__(self, state: Callable[[], ClusterState], own: str) -> None:
        self._state = state
        self._own = own

    def known(self, node_id: str) -> MemberIdentity | None:
        """Return the key and role of a member or an invited guest, or None if the node is neither or has no key."""
        state = self._state()
        member = state.find_node(node_id)
        if member is None or node_id == self._own or not member.public_key:
            return None
        principal = Principal.VOTER if is_acting_voter(state, node_id) else Principal.WORKER
        return MemberIdentity(decode_base64url(member.public_key), principal, state.is_guest(node_id))


def is_acting_voter(state: ClusterState, node: str) -> bool:
    """Return whether a node is a voter. In a cluster without a list of voters, the leader is the only one."""
    return node in state.acting_voters
