"""Daemon adapters: each keeps one daemon of a node running. `get_daemon_adapter` returns them by name."""

import asyncio
import logging
from collections.abc import Mapping
from dataclasses import dataclass
from typing import ClassVar

from managers.state.records.members import DISTILLATION_LEADER, EXTERNAL_SYNC_LEADER, LEADER, RENTER
from p2p.client.daemons import UP, DaemonType, get_daemon_manager
from p2p.transport.client.errors import NodeUnreachable

CHECK_S = 30.0

logger = logging.getLogger(__name__)

ROLES: Mapping[str, str] = {  # the role that each daemon needs; the node acquires it by itself
    DaemonType.DISTILLATION: DISTILLATION_LEADER,
    DaemonType.AUTO_PROMOTION: LEADER,
    DaemonType.EXTERNAL_SYNC: EXTERNAL_SYNC_LEADER,
    DaemonType.RENTER: RENTER,
}


@dataclass(frozen=True, slots=True)
class DaemonAdapter:
    """Keeps a daemon running. A daemon with a `role` works only on the node that holds that role."""

    daemon: str
    role: str

    async def run(self) -> None:
        """Start the daemon whenever it is down, until this is cancelled.

        Raises RulesError if the node has no such daemon.
        """
        await self.check()
        while True:
            await asyncio.sleep(CHECK_S)
            try:
                await self.check()
            except NodeUnreachable as error:  # the node may be restarting
                logger.warning("cannot check %s: %s", self.daemon, error)

    async def check(self) -> bool:
        """Start the daemon if it is down. Returns whether it was running."""
        manager = get_daemon_manager()
        status = await asyncio.to_thread(manager.get_daemon_status, self.daemon)
        if status.state not in UP:
            await manager.start(self.daemon)
        return status.state in UP


class _NamedDaemonAdapterBase(DaemonAdapter):
    DAEMON: ClassVar[str]

    def __init__(self) -> None:
        super().__init__(self.DAEMON, ROLES.get(self.DAEMON, ""))


class DistillationDaemonAdapter(_NamedDaemonAdapterBase):
    """Trains small nets of `training.distilled_size`."""

    DAEMON = DaemonType.DISTILLATION


class PromotionDaemonAdapter(_NamedDaemonAdapterBase):
    """Promotes the candidates that pass their gauntlet."""

    DAEMON = DaemonType.AUTO_PROMOTION


class ExternalDriveSyncAdapter(_NamedDaemonAdapterBase):
    """Backs the node up to `exchange.backup_folder`."""

    DAEMON = DaemonType.EXTERNAL_SYNC


class VastCpuPipelineAdapter(_NamedDaemonAdapterBase):
    """Rents machines within the budget, for all kinds of jobs."""

    DAEMON = DaemonType.RENTER


class UnifiedDistributionDaemon(_NamedDaemonAdapterBase):
    """Installs champions."""

    DAEMON = DaemonType.MODEL_DISTRIBUTION


class UnifiedReplicationDaemon(_NamedDaemonAdapterBase):
    """Copies shards between nodes."""

    DAEMON = DaemonType.AUTO_SYNC


class UnifiedQueuePopulator(_NamedDaemonAdapterBase):
    """Fills free cores with selfplay."""

    DAEMON = DaemonType.QUEUE_POPULATOR


class UnifiedIdleShutdownDaemon(_NamedDaemonAdapterBase):
    """Returns idle rented machines."""

    DAEMON = "IDLE_SHUTDOWN"


class AutoEvaluationDaemon(_NamedDaemonAdapterBase):
    """Queues the gauntlets of new candidates."""

    DAEMON = DaemonType.FEEDBACK_LOOP


class CurriculumIntegration(_NamedDaemonAdapterBase):
    """Publishes changes of the curriculum weights."""

    DAEMON = DaemonType.CURRICULUM


ADAPTERS = {adapter.DAEMON: adapter for adapter in _NamedDaemonAdapterBase.__subclasses__()}


def get_daemon_adapter(daemon: str) -> DaemonAdapter:
    """Return the adapter of any daemon."""
    return ADAPTERS[daemon]() if daemon in ADAPTERS else DaemonAdapter(daemon, "")
