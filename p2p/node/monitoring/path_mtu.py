"""PathMtuMonitor: finds the paths to peers that drop large packets, reports them, and limits the packet size on them.

It runs from the start of the process, because a node behind such a path cannot even join. Each node probes for itself:
its peers at the start, any node after a call to it has failed, and otherwise one address every two minutes.
"""

import asyncio
import logging
import ssl
from collections.abc import AsyncIterator, Collection, Iterable
from contextlib import asynccontextmanager

from managers.runtime.cancellation import exit_task_group
from managers.runtime.condition import Condition, ConditionType
from managers.runtime.every import every
from p2p.node.cluster_link import ClusterLink
from p2p.transport.path_mtu import SEGMENT_BYTES_MIN, SEGMENT_LIMITS, MtuBlackHole, PathMtuProbe
from p2p.transport.tls.key_pins import unverified_tls_context

ROUND_S = 15.0
ROUND_TIMEOUT_S = 3600.0  # each probe has its own limit
FIRST_MAX = 4  # both the limit on urgent probes per round, and the number of rounds that count as the start
ROUTINE_ROUNDS = 8  # the rounds between routine probes; a probe sends as many bytes as an idle node does in ten seconds
LOSSY_ROUNDS = 2  # the rounds between routine probes while a path is known to drop packets
SHOWN_MAX = 3  # at most this many conditions are reported

logger = logging.getLogger(__name__)


class PathMtuMonitor:
    """Watches the paths from one node."""

    def __init__(self, peers: Iterable[str], tls: ssl.SSLContext | None) -> None:
        """Start with `peers`, the addresses that are known before the node is in a cluster."""
        self.peers = set(peers)
        self._link: ClusterLink | None = None
        self._tls = None if tls is None else unverified_tls_context()  # probes measure only which packets arrive
        self._probed: dict[str, int] = {}  # the round in which each address was last probed
        self._round = 0
        self._losses: dict[str, MtuBlackHole] = {}  # by address
        self._limits: dict[str, int] = {}  # the largest segment size, by IP address

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Probe until the block ends; requests within the block keep to the limits that are found."""
        context_token = SEGMENT_LIMITS.set(self._limits)
        group = await asyncio.TaskGroup().__aenter__()
        task = group.create_task(every(ROUND_S, self.probe_due_addresses, timeout_s=ROUND_TIMEOUT_S), name="path watch")
        try:
            yield
        finally:
            task.cancel()
            SEGMENT_LIMITS.reset(context_token)
            await exit_task_group(group, None)

    def attach_cluster(self, link: ClusterLink) -> None:
        """From now on also watch the paths to the members of the cluster that the node has entered."""
        self._link = link

    def members_by_address(self) -> dict[str, str]:
        """Return the names of the other members, by the first address of each."""
        if self._link is None:
            return {}
        own_name = self._link.basics.settings.node.node_id
        members = self._link.state.members.values()
        return {member.addresses[0]: member.node for member in members if member.addresses and member.node != own_name}

    def pop_failed_nodes(self) -> Collection[str]:
        """Return the nodes to which calls have failed since this was last called."""
        link = self._link
        return () if link is None else link.calls.pop_failed_nodes() | link.file_calls.pop_failed_nodes()

    def conditions(self, node: str) -> tuple[Condition, ...]:
        """Return the conditions of the paths from this node, whose name is `node`."""
        names = self.members_by_address() if self._losses else {}
        lossy_paths = [(names.get(address, ""), address, loss) for address, loss in self._losses.items()][:SHOWN_MAX]
        return tuple(
            Condition(
                type=ConditionType.PATH_MTU_TOO_SMALL,
                message=loss.describe(node, name or address),
                remedy=loss.advice,
                node=name,
                subject=address,
            )
            for name, address, loss in lossy_paths
        )

    async def probe_due_addresses(self) -> None:
        """Run one round of probes.

        An address is urgent if a call to it has failed, or if it was never probed and the node is starting or has found
        a lossy path. Every few rounds, the address that has waited longest is probed too.
        """
        self._round += 1
        names = self.members_by_address()
        failed_nodes = self.pop_failed_nodes()
        self._probed = {address: self._probed.get(address, 0) for address in (*self.peers, *names)}
        self._losses = {address: loss for address, loss in self._losses.items() if address in self._probed}

        # the hash differs between processes, so that the nodes of a cluster do not all probe the same one
        oldest_first = sorted(
            self._probed, key=lambda address: (self._probed[address], address not in self.peers, hash(address))
        )
        is_eager = self._round <= FIRST_MAX or bool(self._losses)
        urgent = [
            address
            for address in oldest_first
            if names.get(address) in failed_nodes or (is_eager and not self._probed[address])
        ]
        routine_rounds = LOSSY_ROUNDS if self._losses else ROUTINE_ROUNDS
        routine = oldest_first[:1] if self._round % routine_rounds == 0 else []

        async with asyncio.TaskGroup() as probes:
            for address in {*urgent[:FIRST_MAX], *routine}:
                probes.create_task(self._probe(address))

    async def _probe(self, address: str) -> None:
        probe = await PathMtuProbe.from_address(address, self._tls)
        drops_packets = None if probe is None else await probe.drops_large_packets()
        # In the first rounds, a probe without a result is repeated, because the other node may still be starting.
        if drops_packets is not None or self._round > FIRST_MAX:
            self._probed[address] = self._round
        if probe is None or drops_packets is None:
            return

        if not drops_packets:
            self._losses.pop(address, None)
            self._limits.pop(probe.ip, None)
        elif address not in self._losses:
            self._limits[probe.ip] = SEGMENT_BYTES_MIN  # requests get through while the path is measured
            if (loss := await probe.measure_mtu()) is not None:
                self._losses[address] = loss
                self._limits[probe.ip] = loss.segment_bytes
                logger.warning("%s: %s", loss.describe("this node", address), loss.advice)
