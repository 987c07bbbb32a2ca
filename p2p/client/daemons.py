"""DaemonManager and LoopManager: clients for the services and the periodic loops of a node."""

import asyncio
from collections.abc import Mapping
from enum import StrEnum

from managers.report.status_records import DaemonRow, NodeStatus, PeriodicLoopRow
from managers.runtime.service import ServiceState
from p2p.api.schemas.responses import DaemonResponse
from p2p.client.attached import node_on_this_thread
from p2p.client.cluster_status import STATUS
from p2p.client.node_http import node_http, quote_path_segment
from p2p.transport.client.errors import NodeRefusal
from ringrift_core.errors import InvalidArgumentError, PreconditionError

UP = {ServiceState.WAITING.value, ServiceState.RUNNING.value, ServiceState.BACKOFF.value, ServiceState.STOPPING.value}


class DaemonType(StrEnum):
    """The daemons of a node; AUTO_SYNC is SHARD_SYNC. Some exist only with their settings, such as EXTERNAL_SYNC."""

    JOB_MANAGER = "JOB_MANAGER"
    QUEUE_POPULATOR = "QUEUE_POPULATOR"
    TRAINING_COORDINATOR = "TRAINING_COORDINATOR"
    FEEDBACK_LOOP = "FEEDBACK_LOOP"
    SHADOW_TOURNAMENT = "SHADOW_TOURNAMENT"
    AUTO_PROMOTION = "AUTO_PROMOTION"
    ROLLBACK = "ROLLBACK"
    CURRICULUM = "CURRICULUM"
    DISPATCHER = "DISPATCHER"
    JOB_REAPER = "JOB_REAPER"
    MODEL_DISTRIBUTION = "MODEL_DISTRIBUTION"
    DATA_COUNTER = "DATA_COUNTER"
    RESOURCE_WATCH = "RESOURCE_WATCH"
    PROMOTION_DESK = "PROMOTION_DESK"
    STATUS_BOARD = "STATUS_BOARD"
    CONDITIONS = "CONDITIONS"
    AUTO_SYNC = "AUTO_SYNC"
    DISTILLATION = "DISTILLATION"
    EXTERNAL_SYNC = "EXTERNAL_SYNC"
    RENTER = "RENTER"


DAEMON_ALIASES: Mapping[str, str] = {DaemonType.AUTO_SYNC: "SHARD_SYNC"}
NEEDS_PROVIDER_KEY = "start the node with VAST_API_KEY or RUNPOD_API_KEY, then set a budget"
ABSENCE_REASONS: Mapping[str, str] = {  # why a node may lack a daemon or a loop
    "EXTERNAL_SYNC": "start the node with the setting exchange.backup_folder",
    "EloSyncLoop": "ratings are part of the replicated state, so every node has them",
    **dict.fromkeys(("RENTER", "AUTO_SCALING", "IDLE_SHUTDOWN", "AutoScalingLoop"), NEEDS_PROVIDER_KEY),
}


class DaemonManager:
    """Starts and stops daemons; the node itself starts them all and keeps them running."""

    async def start_all(self) -> tuple[str, ...]:
        """Start all daemons that are down, and return their names."""
        statuses = await asyncio.to_thread(self.get_all_daemon_status)
        stopped_daemons = tuple(name for name, status in statuses.items() if status.state not in UP)
        for name in stopped_daemons:
            await self.start(name)
        return stopped_daemons

    async def start(self, daemon: str) -> None:
        """Start a daemon. Nothing changes if it runs already. Raises InvalidArgumentError for an unknown one."""
        await asyncio.to_thread(_send_daemon_action, daemon, "start")

    async def stop(self, daemon: str) -> None:
        """Stop a daemon, and before it those that depend on it. They stay down until they are started."""
        await asyncio.to_thread(_send_daemon_action, daemon, "stop")

    async def restart(self, daemon: str) -> None:
        """Stop and start a daemon."""
        await asyncio.to_thread(_send_daemon_action, daemon, "restart")

    def get_daemon_status(self, daemon: str) -> DaemonRow:
        """Return the status of a daemon. Raises InvalidArgumentError for an unknown one."""
        name = _resolve_daemon_alias(daemon)
        statuses = self.get_all_daemon_status()
        if name not in statuses:
            _raise_if_daemon_unsupported(name)
            raise InvalidArgumentError(f"unknown daemon {name[:100]!r}; choose one of {', '.join(sorted(statuses))}")
        return statuses[name]

    def get_all_daemon_status(self) -> Mapping[str, DaemonRow]:
        """Return the status of every daemon, by name."""
        pipeline = node_on_this_thread()
        if pipeline is not None:
            from managers.report.node_status import build_daemon_row  # noqa: PLC0415 - only a process with a node needs it

            return {name: build_daemon_row(service) for name, service in pipeline.node.service_statuses.items()}
        return node_http().get(STATUS, NodeStatus).daemons


class LoopManager:
    """Shows the status of the node's periodic loops."""

    def get_loop_status(self, loop: str) -> PeriodicLoopRow:
        """Return the status of a loop, such as JobReaperLoop. Raises RulesError for one that the node does not have."""
        loops = self.get_all_loop_status()
        if loop not in loops:
            _raise_if_daemon_unsupported(loop)
            choices = ", ".join(sorted(loops)) or "none"
            raise InvalidArgumentError(f"unknown loop {loop[:100]!r}; choose one of {choices}")
        return loops[loop]

    def get_all_loop_status(self) -> Mapping[str, PeriodicLoopRow]:
        """Return the status of every loop, by name."""
        return node_http().get(STATUS, NodeStatus).loops


def get_daemon_manager() -> DaemonManager:
    """Return a client for the daemons of the node."""
    return DaemonManager()


def get_loop_manager() -> LoopManager:
    """Return a client for the periodic loops of the node."""
    return LoopManager()


def _resolve_daemon_alias(daemon: str) -> str:
    return DAEMON_ALIASES.get(daemon, str(daemon))


def _raise_if_daemon_unsupported(name: str) -> None:
    if name in ABSENCE_REASONS:
        raise PreconditionError(f"this node does not run {name}: {ABSENCE_REASONS[name]}")


def _send_daemon_action(daemon: str, action: str) -> None:
    try:
        name = quote_path_segment(_resolve_daemon_alias(daemon))
        node_http().post(f"/admin/daemons/{name}/{action}", DaemonResponse, {})
    except NodeRefusal as refusal:
        if refusal.status == 404:
            _raise_if_daemon_unsupported(daemon)
            raise InvalidArgumentError(str(refusal)) from refusal
        raise
