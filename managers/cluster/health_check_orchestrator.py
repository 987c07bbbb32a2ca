"""HealthCheckOrchestrator: the health of this node or another, as one record with its reasons.

    health = await checks.check_node_health("gpu-node-1")

This node is checked by its services, its machine and whether its state can be written. Other nodes are probed, with the
timeout PROBE_S. One that fails to respond several times is skipped for a while (circuit_breaker.py) and reported as
unknown.
"""

import asyncio
import time
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from typing import Literal, Protocol

from managers.machine.resource_monitor import ResourceSnapshot
from managers.runtime.circuit_breaker import CircuitBreaker
from managers.runtime.health import Health
from managers.state.printable_line import Line
from managers.state.records.base import StateRecord
from ringrift_core.errors import InvalidArgumentError, RingriftError, RulesError

PROBE_S = 5.0  # how long to wait for the response of another node
PROBES_MAX = 16  # at most this many probes run at the same time
CHECKED_MAX = 1000  # a check of the whole cluster covers at most this many nodes
SILENT_MAX = 64  # at most this many silent nodes are probed directly

HealthStatus = Literal["healthy", "degraded", "unhealthy", "unknown"]
WORST_FIRST: tuple[HealthStatus, ...] = ("unhealthy", "degraded", "unknown", "healthy")


class ProbeError(RingriftError):
    """The health of another node cannot be requested, or its response cannot be understood."""


class NodeProbe(Protocol):
    """Requests the health of other nodes."""

    async def health(self, node: str, timeout_s: float) -> Health:
        """Request the health of a node. Raise ProbeError if it cannot be reached or does not respond in time."""


class HealthCheckResult(StateRecord):
    """The result of one check."""

    name: str
    status: HealthStatus
    reason: Line = ""
    latency_ms: float = 0.0  # how long the check took


class NodeHealth(StateRecord):
    """The health of a node; its status is that of its worst check."""

    node: str
    status: HealthStatus
    reasons: tuple[Line, ...]
    checks: tuple[HealthCheckResult, ...]
    at: float  # unix seconds


@dataclass(frozen=True, slots=True)
class LocalHealthInputs:
    """What this node knows of itself."""

    health: Health
    resources: ResourceSnapshot | None  # None: not polled yet


class HealthCheckOrchestrator:
    """Checks the health of nodes on request."""

    def __init__(
        self,
        node: str,
        own: Callable[[], LocalHealthInputs],
        members: Callable[[], Collection[str]],
        probe: NodeProbe,
        breaker: CircuitBreaker,
        clock: Callable[[], float],
        *,
        monotonic: Callable[[], float] = time.monotonic,
    ) -> None:
        """Set up the checks of the node named `node`.

        `own` and `members` return what is currently known. `clock` returns unix seconds.
        """
        self._node = node
        self._own = own
        self._members = members
        self._probe = probe
        self._breaker = breaker
        self._clock = clock
        self._monotonic = monotonic
        self._probe_slots = asyncio.Semaphore(PROBES_MAX)

    async def check_node_health(self, node_id: str) -> NodeHealth:
        """Check the health of a node. Raise InvalidArgumentError if it is not a member."""
        if node_id == self._node:
            return self._combine_checks(node_id, check_local_health(self._own()))
        if node_id not in self._members():
            raise InvalidArgumentError(f"unknown node {node_id[:100]!r}; `/status` lists the members")
        async with self._probe_slots:
            return self._combine_checks(node_id, (await self._probe_node(node_id),))

    async def check_all(self) -> tuple[NodeHealth, ...]:
        """Check the health of the members in the order of their names, up to CHECKED_MAX of them."""
        return await self._check_nodes(sorted({self._node, *self._members()})[:CHECKED_MAX])

    async def probe_silent(self, silent: Collection[str]) -> dict[str, str]:
        """Probe nodes that send no heartbeats; the result distinguishes a dead node from a cut connection."""
        results = await self._check_nodes(sorted(silent)[:SILENT_MAX])
        return {
            health.node: "; ".join(check.reason for check in health.checks) or "it is responding" for health in results
        }

    async def _check_nodes(self, names: Sequence[str]) -> tuple[NodeHealth, ...]:
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(self._check_if_member(name)) for name in names]
        results = (task.result() for task in tasks)
        return tuple(health for health in results if health is not None)

    async def _check_if_member(self, name: str) -> NodeHealth | None:
        try:
            return await self.check_node_health(name)
        except RulesError:  # it has left meanwhile
            return None

    async def _probe_node(self, node: str) -> HealthCheckResult:
        if not self._breaker.can_execute(node):
            return HealthCheckResult(name="probe", status="unknown", reason=self._skip_reason(node))

        started = self._monotonic()
        try:
            async with asyncio.timeout(PROBE_S):
                response = await self._probe.health(node, PROBE_S)
        except (ProbeError, TimeoutError) as error:
            reason = str(error) or f"no answer in {PROBE_S:g} s"
            self._breaker.record_failure(node, reason)
            return HealthCheckResult(
                name="probe", status="unhealthy", reason=reason, latency_ms=self._elapsed_ms(started)
            )
        self._breaker.record_success(node)
        return health_to_check("probe", response, self._elapsed_ms(started))

    def _skip_reason(self, node: str) -> str:
        circuit = next((circuit for circuit in self._breaker.status() if circuit.target == node), None)
        if circuit is None:
            return "not checked"
        return (
            f"next check in {circuit.retry_in_s:.0f} s: failed {circuit.failures} times, last error: {circuit.reason}"
        )

    def _elapsed_ms(self, started: float) -> float:
        return 1000 * (self._monotonic() - started)

    def _combine_checks(self, node: str, checks: tuple[HealthCheckResult, ...]) -> NodeHealth:
        statuses = {check.status for check in checks}
        worst = next(status for status in WORST_FIRST if status in statuses)
        reasons = tuple(f"{check.name}: {check.reason}" for check in checks if check.reason)
        return NodeHealth(node=node, status=worst, reasons=reasons, checks=checks, at=self._clock())


def check_local_health(own: LocalHealthInputs) -> tuple[HealthCheckResult, ...]:
    """Check this node's own services, machine and GPUs."""
    services = health_to_check("services", own.health)
    resources = own.resources
    if resources is None:
        return services, HealthCheckResult(name="machine", status="unknown", reason="not checked yet")
    problems = {"machine": resources.unfit, "gpus": describe_gpu_problems(resources)}
    checks = (
        HealthCheckResult(name=name, status="degraded" if reason else "healthy", reason=reason)
        for name, reason in problems.items()
    )
    return services, *checks


def describe_gpu_problems(resources: ResourceSnapshot) -> str:
    """Describe what is wrong with the GPUs. The text is empty if they work."""
    broken = (f"GPU {gpu.index}: {gpu.trouble}" for gpu in resources.gpus.devices if gpu.trouble)
    return "; ".join(filter(None, (resources.gpus.trouble, *broken)))


def health_to_check(name: str, health: Health, latency_ms: float = 0.0) -> HealthCheckResult:
    """Convert a response of `/health` to the result of a check. A halted node counts as degraded."""
    halted = ["halted"] if health.status == "halted" else []
    reasons = health.reasons or (*halted, *health.degraded)
    status: HealthStatus = "healthy"
    if health.status == "failing":
        status = "unhealthy"
    elif reasons:
        status = "degraded"
    return HealthCheckResult(name=name, status=status, reason="; ".join(reasons), latency_ms=latency_ms)
