"""HealthCheckOrchestrator: probes members that send no heartbeats, to tell a dead node from a cut connection.

A node that fails to respond several times is skipped for a while (circuit_breaker.py).
"""

import asyncio
from collections.abc import Callable, Collection
from typing import Protocol

from managers.runtime.circuit_breaker import CircuitBreaker
from managers.runtime.health import Health
from managers.state.printable_line import one_line
from ringrift_core.errors import RingriftError

PROBE_S = 5.0  # how long to wait for the response of another node
PROBES_MAX = 16  # at most this many probes run at the same time
SILENT_MAX = 64  # at most this many silent nodes are probed directly


class ProbeError(RingriftError):
    """The health of another node cannot be requested, or its response cannot be understood."""


class NodeProbe(Protocol):
    """Requests the health of other nodes."""

    async def health(self, node: str, timeout_s: float) -> Health:
        """Request the health of a node. Raise ProbeError if it cannot be reached or does not respond in time."""


class HealthCheckOrchestrator:
    """Requests the health of silent members directly."""

    def __init__(self, members: Callable[[], Collection[str]], probe: NodeProbe, breaker: CircuitBreaker) -> None:
        """`members` returns the names of the present members."""
        self._members = members
        self._probe = probe
        self._breaker = breaker
        self._probe_slots = asyncio.Semaphore(PROBES_MAX)

    async def probe_silent(self, silent: Collection[str]) -> dict[str, str]:
        """Probe those of the nodes that are still members, and describe the result for each."""
        nodes = sorted(node for node in silent if node in self._members())[:SILENT_MAX]
        async with asyncio.TaskGroup() as group:
            probes = {node: group.create_task(self._probe_node(node)) for node in nodes}
        return {node: one_line(probe.result()) for node, probe in probes.items()}

    async def _probe_node(self, node: str) -> str:
        async with self._probe_slots:
            if not self._breaker.can_execute(node):
                return self._skip_reason(node)
            try:
                async with asyncio.timeout(PROBE_S):
                    health = await self._probe.health(node, PROBE_S)
            except (ProbeError, TimeoutError) as error:
                reason = str(error) or f"no answer in {PROBE_S:g} s"
                self._breaker.record_failure(node, reason)
                return reason
        self._breaker.record_success(node)
        return _describe_health(health)

    def _skip_reason(self, node: str) -> str:
        circuit = next((circuit for circuit in self._breaker.status() if circuit.target == node), None)
        if circuit is None:
            return "not checked"
        return (
            f"next check in {circuit.retry_in_s:.0f} s: failed {circuit.failures} times, last error: {circuit.reason}"
        )


def _describe_health(health: Health) -> str:
    halted = ["halted"] if health.status == "halted" else []
    reasons = health.reasons or (*halted, *health.degraded)
    return "; ".join(reasons) or "it is responding"
