"""HealthCheckOrchestrator: a client that checks the health of any node in the cluster."""

import asyncio
from collections.abc import Mapping
from typing import Literal

from managers.report.status_records import NodeRow
from managers.runtime.health import Health
from managers.state.printable_line import Line
from managers.state.records.base import StateRecord
from p2p.api.schemas.responses import HealthResponse, NodesResponse
from p2p.client.node_http import node_http
from ringrift_core.errors import InvalidArgumentError

HealthLabel = Literal["healthy", "degraded", "unhealthy", "unknown"]
HEALTH_LABELS: Mapping[str, HealthLabel] = {"ok": "healthy", "failing": "unhealthy"}


class NodeHealth(StateRecord):
    """The health of a node, and why it is not healthy."""

    node: str
    status: HealthLabel
    reasons: tuple[Line, ...] = ()


class HealthCheckOrchestrator:
    """Checks the health of nodes."""

    async def check_node_health(self, node_id: str) -> NodeHealth:
        """Return the health of a node. Raises InvalidArgumentError if it is unknown.

        This queries the node of this process, or else the one at `p2p_url()`, which knows the other members through
        gossip, even without a leader.
        """
        return await asyncio.to_thread(_fetch_node_health, node_id)


def get_health_check_orchestrator() -> HealthCheckOrchestrator:
    """Return an object that checks the health of the cluster's nodes."""
    return HealthCheckOrchestrator()


def _fetch_node_health(node_id: str) -> NodeHealth:
    http = node_http()
    own_health = http.get("/health", HealthResponse, ok_statuses=(503,))
    if own_health.node_id == node_id:
        return _health_from_self_report(node_id, own_health)
    rows = {row.node_id: row for row in http.get("/nodes", NodesResponse).nodes}
    if node_id not in rows:
        names = ", ".join(sorted(rows))
        raise InvalidArgumentError(f"{node_id[:100]!r} is not a node of this cluster; its nodes are {names}")
    return _health_from_gossip(rows[node_id])


def _health_from_gossip(row: NodeRow) -> NodeHealth:
    """Return the health of another node, from gossip. Without gossip, it is known only to be alive."""
    node = row.node_id
    if not row.alive:
        reasons = ("not alive", row.unfit) if row.unfit else ("not alive",)
        return NodeHealth(node=node, status="unhealthy", reasons=reasons)
    if row.health is None:
        return NodeHealth(node=node, status="unknown", reasons=("alive; query that node directly for its health",))
    label, _, cause = row.health.partition(": ")
    status = HEALTH_LABELS.get(label, "degraded")
    return NodeHealth(node=node, status=status, reasons=(cause or label,) if status != "healthy" else ())


def _health_from_self_report(node: str, health: Health) -> NodeHealth:
    if health.status == "failing":
        return NodeHealth(node=node, status="unhealthy", reasons=(*health.reasons, *health.degraded))
    halt_reasons = ("halted: not starting any jobs",) if health.status == "halted" else ()
    reasons = (*halt_reasons, *health.degraded)
    return NodeHealth(node=node, status="degraded" if reasons else "healthy", reasons=reasons)
