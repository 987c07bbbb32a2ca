"""get_daemon_adapter, as the RingRift documents name it: keeps a daemon of the node running."""

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass

from managers.state.members import DISTILLATION_LEADER, EXTERNAL_SYNC_LEADER, LEADER, RENTER
from p2p.client.daemons import UP, DaemonType, get_daemon_manager
from ringrift_core.errors import RulesError

CHECK_S = 30.0

ROLES: Mapping[str, str] = {  # by daemon; the node takes them itself
    DaemonType.DISTILLATION: DISTILLATION_LEADER,
    DaemonType.AUTO_PROMOTION: LEADER,
    DaemonType.EXTERNAL_SYNC: EXTERNAL_SYNC_LEADER,
    DaemonType.RENTER: RENTER,
}


@dataclass(frozen=True, slots=True)
class DaemonAdapter:
    """A daemon that works on one node of the cluster at a time: on the one that holds `role`."""

    daemon: str
    role: str

    async def run(self) -> None:
        """Start the daemon whenever it is down, until this is cancelled; RulesError if the node has no such daemon."""
        while True:
            await self.check()
            await asyncio.sleep(CHECK_S)

    async def check(self) -> bool:
        """Start the daemon if it is down; returns whether it was running."""
        manager = get_daemon_manager()
        status = await asyncio.to_thread(manager.get_daemon_status, self.daemon)
        if status.state not in UP:
            await manager.start(self.daemon)
        return status.state in UP


def get_daemon_adapter(daemon: str) -> DaemonAdapter:
    """The adapter of a daemon; RulesError for one that works on all nodes."""
    if daemon not in ROLES:
        raise RulesError(f"{str(daemon)[:100]!r} runs on all nodes: start it with get_daemon_manager().start()")
    return DaemonAdapter(daemon, ROLES[daemon])
