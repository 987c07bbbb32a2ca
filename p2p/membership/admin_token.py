"""AdminToken: the cluster has one admin token, and the replicated state knows its digest (p2p/net/cluster_tokens.py).

The first leader with an admin token sets it, as soon as there is another node. The role with the digest in its name is
held by a node that has this token, preferably the leader. When the nodes get a new token one by one, the cluster's
token changes as soon as the role's holder restarts with it. A node that joins with a different token changes nothing,
even if it later becomes the leader.
"""

import logging

from managers.local_node import LocalNode
from managers.runtime.every import every
from managers.runtime.service import Beat, Service
from managers.state.cluster_state import ClusterState
from managers.state.commands import Body, TakeRole, YieldRole
from managers.state.members import is_invitation
from p2p.membership.voter_view import VoterView
from p2p.net.cluster_tokens import ClusterTokens, admin_role
from ringrift_core.errors import StorageError

LOOK_S = 2.0
LOOK_TIMEOUT_S = 60.0
LEASE_S = 1.0  # the role involves no work: another node with the same token may take it at any time

logger = logging.getLogger(__name__)


def changes(state: ClusterState, node: str, own_role: str | None, *, leads: bool) -> tuple[Body, ...]:
    """What a voter writes to the state; `own_role` is the role for its admin token, None if it has no token."""
    present, me = admin_role(state), state.members.get(node)
    if me is None:
        return ()
    take = () if own_role is None else (TakeRole(role=own_role, node=node, session=me.session, lease_s=LEASE_S),)
    if present is None:
        others = any(it.node != node and not is_invitation(it) for it in state.members.values())
        return take if leads and others else ()
    if present.name == own_role:
        return take if leads and present.node != node else ()
    if present.node == node or (leads and present.node not in state.members):
        return (*take, YieldRole(role=present.name, node=present.node, session=present.session))
    return ()


class AdminToken:
    """Keeps the admin token of the cluster in the state, on one of its voters."""

    def __init__(self, node: LocalNode, voters: VoterView, tokens: ClusterTokens) -> None:
        self._node = node
        self._voters = voters
        self._tokens = tokens

    @property
    def service(self) -> Service:
        """The service that does it."""
        return Service(name="ADMIN_TOKEN", run=self._run, progress_s=2 * LOOK_TIMEOUT_S)

    async def _run(self, beat: Beat) -> None:
        await every(LOOK_S, self.check, timeout_s=LOOK_TIMEOUT_S, beat=beat)

    async def check(self) -> None:
        """Write what has changed."""
        if not self._voters.is_voter or (admin_role(self._node.state) is None and not self._node.leads):
            return
        role = await self._tokens.own_role()
        for body in changes(self._node.state, self._node.name, role, leads=self._node.leads):
            try:
                answer = await self._node.proposer("ADMIN_TOKEN").propose_once(body)
            except StorageError:
                return  # the next check tries again
            logger.info("cluster admin token: %s %s", body.kind, answer.reason or "done")
