"""Reads the network counters of rented machines, from which managers/rental/traffic_costs.py computes their cost."""

import logging
from collections.abc import Callable

import psutil
from pydantic import ValidationError

from managers.rental.ledger import Ledger, RentalPhase
from managers.rental.traffic_costs import FREE, READING_S, TrafficCounters, TrafficReading
from p2p.consensus.nonvoter.polling_replica import SignedRequestSender
from p2p.rental.concurrency import run_concurrently
from p2p.transport.client.signed_calls import CallError

PATH = "/cluster/traffic"
LOOPBACK = frozenset({"lo", "lo0"})
CALL_S = 10.0
CALLS = 4  # few concurrent calls, so that a thousand machines do not fill the owner's link
BYTES_MAX = 1024

logger = logging.getLogger(__name__)


def read_network_counters() -> TrafficCounters:
    """Read the network counters of this machine or container. This call blocks."""
    interfaces = [counters for name, counters in psutil.net_io_counters(pernic=True).items() if name not in LOOPBACK]
    return TrafficCounters(
        received_bytes=sum(counters.bytes_recv for counters in interfaces),
        sent_bytes=sum(counters.bytes_sent for counters in interfaces),
    )


class TrafficPoller:
    """Keeps the latest reading of each machine whose traffic costs money."""

    def __init__(self, calls: SignedRequestSender, clock: Callable[[], float]) -> None:
        self._calls = calls
        self._clock = clock
        self._polled_at: dict[str, float] = {}
        self.readings: dict[str, TrafficReading] = {}  # by node

    async def poll(self, ledger: Ledger) -> None:
        """Read the counters, those polled longest ago first; call it every READING_S."""
        running = (
            rental for rental in ledger.rentals.values() if rental.phase in {RentalPhase.JOINED, RentalPhase.DRAINING}
        )
        nodes = [rental.node_name for rental in running if rental.traffic.price != FREE]
        self._polled_at = {node: self._polled_at.get(node, 0.0) for node in nodes}
        self.readings = {node: self.readings[node] for node in nodes if node in self.readings}
        await run_concurrently(sorted(nodes, key=self._polled_at.__getitem__), self._fetch_counters, CALLS, READING_S)

    async def _fetch_counters(self, node: str) -> None:
        self._polled_at[node] = self._clock()
        try:
            content = await self._calls.request(node, "GET", PATH, timeout_s=CALL_S, bytes_max=BYTES_MAX)
            counters = TrafficCounters.model_validate_json(content, extra="ignore")
        except (CallError, ValidationError) as error:
            logger.info("cannot read the traffic counters of %s, so an estimate is charged: %s", node, error)
        else:
            self.readings[node] = TrafficReading(at=self._clock(), **dict(counters))
