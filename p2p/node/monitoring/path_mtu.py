"""PathMtuMonitor: finds the paths to peers that drop large packets, names them, and has requests use smaller ones.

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
FIRST_MAX = 4  # addresses that a round probes, and rounds that count as the start
ROUTINE_ROUNDS = 8  # between two probes without a cause; one costs as many bytes as ten seconds of an idle node
LOSSY_ROUNDS = 2  # the same while a path is known to drop packets
SHOWN_MAX = 3  # conditions

logger = logging.getLogger(__name__)


class PathMtuMonitor:
    """Watches the paths from one node."""

    def __init__(self, peers: Iterable[str], tls: ssl.SSLContext | None) -> None:
        """`peers` are the addresses that are known before the node is in a cluster."""
        self.peers = set(peers)
        self._link: ClusterLink | None = None
        self._tls = None if tls is None else unverified_tls_context()  # probes measure only which packets arrive
        self._probed: dict[str, int] = {}  # the round in which each address was last probed
        self._round = 0
        self._losses: dict[str, MtuBlackHole] = {}  # by address
        self._limits: dict[str, int] = {}  # by IP address

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Probe until the block ends; requests within the block keep to the limits that are found."""
        before = SEGMENT_LIMITS.set(self._limits)
        group = await asyncio.TaskGroup().__aenter__()
        task = group.create_task(every(ROUND_S, self.probe_due_addresses, timeout_s=ROUND_TIMEOUT_S), name="path watch")
        try:
            yield
        finally:
            task.cancel()
            SEGMENT_LIMITS.reset(before)
            await exit_task_group(group, None)

    def attach_cluster(self, link: ClusterLink) -> None:
        """From now on also watch the paths to the members of the cluster that the node has entered."""
        self._link = link

    def members_by_address(self) -> dict[str, str]:
        """The names of the other members, by the first address of each."""
        if self._link is None:
            return {}
        own = self._link.basics.settings.node.node_id
        members = self._link.state.members.values()
        return {it.addresses[0]: it.node for it in members if it.addresses and it.node != own}

    def pop_failed_nodes(self) -> Collection[str]:
        """The nodes to which calls have failed since this was last called."""
        link = self._link
        return () if link is None else link.calls.pop_failed_nodes() | link.file_calls.pop_failed_nodes()

    def conditions(self, node: str) -> tuple[Condition, ...]:
        """What is wrong with the paths from this node, whose name is `node`."""
        names = self.members_by_address() if self._losses else {}
        lossy = [(names.get(address, ""), address, it) for address, it in self._losses.items()][:SHOWN_MAX]
        return tuple(
            Condition(
                type=ConditionType.PATH_MTU_TOO_SMALL,
                message=it.describe(node, name or address),
                remedy=it.advice,
                node=name,
                subject=address,
            )
            for name, address, it in lossy
        )

    async def probe_due_addresses(self) -> None:
        """Probe some addresses that are suspect, or new at the start or after a loss, and rarely the oldest one."""
        self._round += 1
        names = self.members_by_address()
        failed = self.pop_failed_nodes()
        self._probed = {it: self._probed.get(it, 0) for it in (*self.peers, *names)}
        self._losses = {address: it for address, it in self._losses.items() if address in self._probed}
        # the hash differs between processes, so that the nodes of a cluster do not all probe the same one
        waiting = sorted(self._probed, key=lambda it: (self._probed[it], it not in self.peers, hash(it)))
        is_eager = self._round <= FIRST_MAX or bool(self._losses)
        urgent = [it for it in waiting if names.get(it) in failed or (is_eager and not self._probed[it])]
        routine = waiting[:1] if self._round % (LOSSY_ROUNDS if self._losses else ROUTINE_ROUNDS) == 0 else []
        async with asyncio.TaskGroup() as probes:
            for address in {*urgent[:FIRST_MAX], *routine}:
                probes.create_task(self._probe(address))

    async def _probe(self, address: str) -> None:
        probe = await PathMtuProbe.from_address(address, self._tls)
        drops = None if probe is None else await probe.drops_large_packets()
        if drops is not None or self._round > FIRST_MAX:  # in the first rounds the other node may still be starting
            self._probed[address] = self._round
        if probe is None or drops is None:
            return
        if not drops:
            self._losses.pop(address, None)
            self._limits.pop(probe.ip, None)
        elif address not in self._losses:
            self._limits[probe.ip] = SEGMENT_BYTES_MIN  # requests get through while the path is measured
            if (loss := await probe.measure_mtu()) is not None:
                self._losses[address] = loss
                self._limits[probe.ip] = loss.segment_bytes
                logger.warning("%s: %s", loss.describe("this node", address), loss.advice)
