"""Builds two services of a node: saving its local state, and probing silent nodes (docs/design/runtime.md).

They share a circuit breaker, so that failed probes are remembered across a restart.
"""

from managers.cluster.health_check_orchestrator import HealthCheckOrchestrator
from managers.local_node import LocalNode
from managers.machine.state_saver import SAVE_S, LocalStateSaver
from managers.runtime.circuit_breaker import CircuitBreaker
from managers.runtime.every import every
from managers.runtime.service import Beat, Service
from p2p.api.peer_health import HttpNodeProbe
from p2p.node.cluster_link import ClusterLink

PROBE_S = 10.0  # the time between two rounds of probes
PROBE_TIMEOUT_S = 60.0


async def build_saver_and_peer_probe(node: LocalNode, link: ClusterLink) -> tuple[Service, ...]:
    """Build the services STATE_MANAGER and HEALTH_CHECKS. Raise StorageError if the saved state cannot be read."""
    breaker = CircuitBreaker()
    saver = LocalStateSaver(link.basics.store, node.clock, node, node.machine, breaker)
    await saver.restore()
    node.conditions.add_source(lambda: saver.save_failure_conditions(node.name))

    def first_address(peer: str) -> str | None:
        return next(iter(link.addresses_of(peer)), None)

    http_probe = HttpNodeProbe(first_address, link.basics.tls, link.find_tls_pin)
    checks = HealthCheckOrchestrator(lambda: node.state.members, http_probe, breaker)

    async def probe_silent() -> None:
        node.status.probe_results = await checks.probe_silent(node.silent_nodes if node.is_leader else {})

    async def probe(beat: Beat) -> None:
        await every(PROBE_S, probe_silent, timeout_s=PROBE_TIMEOUT_S, beat=beat)

    return (
        Service(name="STATE_MANAGER", run=saver.run, progress_s=10 * SAVE_S),
        Service(name="HEALTH_CHECKS", run=probe, progress_s=10 * PROBE_S),
    )
