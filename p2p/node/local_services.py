"""What a running node stores for itself at intervals, and the health checks of other nodes (docs/design/runtime.md)."""

import ssl
from collections.abc import Callable, Sequence

from managers.cluster.health_check_orchestrator import HealthCheckOrchestrator, OwnCondition
from managers.pipeline import Pipeline
from managers.runtime.circuit_breaker import CircuitBreaker
from managers.runtime.every import every
from managers.runtime.health import Health
from managers.runtime.node_keeper import KEEP_S, NodeKeeper
from managers.runtime.service import Beat, Service
from managers.runtime.state_manager import StateManager
from p2p.api.health_probe import HttpNodeProbe

PROBE_S = 10.0  # between two rounds of questions to silent nodes
PROBE_TIMEOUT_S = 60.0


async def local_services(
    pipeline: Pipeline,
    kept: StateManager,
    health: Callable[[], Health],
    addresses_of: Callable[[str], Sequence[str]],
    tls: ssl.SSLContext | None = None,
) -> tuple[Service, ...]:
    """The services that store facts of the node and ask silent nodes; StorageError if what was stored cannot be read.

    `addresses_of` gives the addresses of another node, the best first. `tls`: for calls to other nodes over https;
    None: plain HTTP.
    """
    local_status, machine, consensus = pipeline.node.status, pipeline.node.machine, pipeline.consensus
    breaker = CircuitBreaker()
    keeper = NodeKeeper(kept, pipeline.node.clock, consensus, machine, breaker)
    await keeper.restore()
    checks = HealthCheckOrchestrator(
        pipeline.node.name,
        lambda: OwnCondition(health(), machine.resources),
        lambda: consensus.state.members,
        HttpNodeProbe(lambda node: next(iter(addresses_of(node)), None), tls),
        breaker,
        pipeline.node.clock,
    )

    async def ask_silent() -> None:
        silent = pipeline.node.silent if pipeline.node.leads else {}
        local_status.probed = await checks.ask_silent(silent)

    async def probe(beat: Beat) -> None:
        await every(PROBE_S, ask_silent, timeout_s=PROBE_TIMEOUT_S, beat=beat)

    return (
        Service(name="STATE_MANAGER", run=keeper.run, progress_s=10 * KEEP_S),
        Service(name="HEALTH_CHECKS", run=probe, progress_s=10 * PROBE_S),
    )
