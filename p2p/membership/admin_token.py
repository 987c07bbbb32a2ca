"""AdminTokenSync: keeps the digest of the cluster's one admin token in the state (p2p/auth/access_tokens.py).

The first leader with an admin token sets it, as soon as there is another node. The state also names its holder:
a node that has this token, preferably the leader. When the nodes get a new token one by one, the cluster's
token changes as soon as the holder has loaded it. A node that joins with a different token changes nothing,
even if it later becomes the leader.
"""

import logging

from managers.local_node import LocalNode
from managers.runtime.every import every
from managers.runtime.service import Beat, Service
from managers.state.cluster_state import ClusterState
from managers.state.commands import CommandPayload, RevokeAdminToken, SetAdminToken
from p2p.auth.access_tokens import ClusterTokenVerifier
from p2p.membership.voters.monitor import VoterMonitor
from ringrift_core.errors import StorageError

POLL_S = 2.0
POLL_TIMEOUT_S = 60.0

logger = logging.getLogger(__name__)


def plan_admin_token_commands(
    state: ClusterState, node: str, own_digest: str | None, *, leads: bool
) -> tuple[CommandPayload, ...]:
    """Return the commands with which a voter brings the cluster's admin token up to date.

    `own_digest` is the digest of the voter's own admin token, or None if it has no token.
    """
    cluster_token = state.admin_token
    own_record = state.members.get(node)
    if own_record is None:
        return ()

    set_token = () if own_digest is None else (SetAdminToken(digest=own_digest, node=node, session=own_record.session),)
    if cluster_token is None:
        return set_token if leads and len(state.members) > 1 else ()
    if cluster_token.digest == own_digest:
        # The token stays the same, but the leader becomes its holder.
        return set_token if leads and cluster_token.node != node else ()
    if cluster_token.node == node or (leads and cluster_token.node not in state.members):
        # The holder has another token now, or has left the cluster.
        return (
            *set_token,
            RevokeAdminToken(digest=cluster_token.digest, node=cluster_token.node, session=cluster_token.session),
        )
    return ()


class AdminTokenSync:
    """Keeps the admin token of the cluster in the state, on one of its voters."""

    def __init__(self, node: LocalNode, voters: VoterMonitor, tokens: ClusterTokenVerifier) -> None:
        self._node = node
        self._voters = voters
        self._tokens = tokens

    @property
    def service(self) -> Service:
        """The service that calls `sync_token_digest` periodically."""
        return Service(name="ADMIN_TOKEN", run=self._sync_loop, progress_s=2 * POLL_TIMEOUT_S)

    async def _sync_loop(self, beat: Beat) -> None:
        await every(POLL_S, self.sync_token_digest, timeout_s=POLL_TIMEOUT_S, beat=beat)

    async def sync_token_digest(self) -> None:
        """Propose the commands that bring the state's admin token up to date, if there are any."""
        if not self._voters.is_voter or (self._node.state.admin_token is None and not self._node.is_leader):
            return
        digest = await self._tokens.hash_own_admin_token()
        for payload in plan_admin_token_commands(self._node.state, self._node.name, digest, leads=self._node.is_leader):
            try:
                result = await self._node.proposer("ADMIN_TOKEN").propose_once(payload)
            except StorageError:
                return  # the next check tries again
            logger.info("cluster admin token: %s %s", payload.kind, result.reason or "done")
