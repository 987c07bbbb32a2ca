"""ForeignPeerMonitor: warns about nodes in `node.peers` that belong to another cluster.

A member stays in its cluster whatever its list of peers contains, and two clusters are never merged. So only the user
can correct such a list; the warning stays until that is done.
"""

import asyncio
import logging
from collections.abc import Sequence
from typing import Protocol

from managers.runtime.condition import Condition, ConditionType
from managers.runtime.every import every
from managers.runtime.service import Beat
from managers.state.ports import StateSource
from p2p.membership.join.bootstrap import NodeInfo
from p2p.membership.join.client import PeerError
from p2p.transport.client.failure_reasons import TLS_ERROR_CODES

POLL_S = 20.0
SETTLED_POLLS = 15  # a peer that is in this cluster is queried only once in this many checks
POLL_TIMEOUT_S = 60.0
CONCURRENCY_MAX = 16  # peers that are queried at once
REMEDY = "remove that node from the peers, or correct its settings (ringrift doctor)"

logger = logging.getLogger(__name__)


class NodeInfoClient(Protocol):
    """Requests the node info at an address. client.py implements this."""

    async def fetch_node_info(self, address: str) -> NodeInfo:
        """Request a peer's node info.

        Raises PeerError if it does not respond.
        """


class ForeignPeerMonitor:
    """Checks the peers of one node; `health_conditions` has the warnings of the latest check."""

    def __init__(self, node: str, peers: Sequence[str], source: StateSource) -> None:
        """Create a monitor for `peers`, the addresses of other nodes."""
        self._node = node
        self._peers = tuple(peers)
        self._source = source
        self.health_conditions: tuple[Condition, ...] = ()
        self._skips_left: dict[str, int] = {}  # by address: how many more checks skip a peer that is in this cluster

    async def run(self, client: NodeInfoClient, beat: Beat) -> None:
        """Check all peers at intervals until cancelled."""
        await every(POLL_S, lambda: self.check_peer_cluster_ids(client), timeout_s=POLL_TIMEOUT_S, beat=beat)

    async def check_peer_cluster_ids(self, client: NodeInfoClient) -> None:
        """Ask the peers which cluster they are in. A peer that does not respond causes no warning."""
        semaphore = asyncio.Semaphore(CONCURRENCY_MAX)

        async def check_peer(address: str) -> str:
            if skips := self._skips_left.pop(address, 0):
                self._skips_left[address] = skips - 1
                return ""
            async with semaphore:
                try:
                    info = await client.fetch_node_info(address)
                    if info.cluster_id is not None and info.cluster_id == self._source.state.cluster_id:
                        self._skips_left[address] = SETTLED_POLLS - 1
                    return self._describe_other_cluster(address, info)
                except PeerError as error:
                    return str(error) if error.code in TLS_ERROR_CODES else ""

        messages = await asyncio.gather(*(check_peer(address) for address in self._peers))
        kind = ConditionType.PEER_MISCONFIGURED
        conditions = tuple(
            Condition(type=kind, message=message, remedy=REMEDY, node=self._node, subject=address)
            for address, message in zip(self._peers, messages, strict=True)
            if message
        )
        for condition in conditions:
            if condition not in self.health_conditions:
                logger.error("%s", condition.summary)
        self.health_conditions = conditions

    def _describe_other_cluster(self, address: str, info: NodeInfo) -> str:
        """Return the warning about a peer that is in another cluster, or "" if it is in this one, or in none yet."""
        own_cluster = self._source.state.cluster_id
        peer_cluster = info.cluster_id or (None if info.adopted is None else info.adopted.cluster_id)
        if not own_cluster or peer_cluster in {None, own_cluster} or info.node == self._node:
            return ""
        return (
            f"waiting for your decision: the peer {address} ({info.node}) is in the cluster {peer_cluster}, but this "
            f"node is in {own_cluster}; clusters are never merged"
        )
