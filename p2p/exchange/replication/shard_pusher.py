"""NEW_SHARDS: has another node copy the shards of a spot or ephemeral machine as soon as they are written.

SHARD_SYNC would copy them within seconds, but the machine may be gone by then. Audited guests have
GUEST_REPLICATION instead.
"""

import asyncio

from managers.deciders.sync_strategy import needs_urgent_game_copies
from managers.runtime.every import periodic_service
from managers.state.ports import JobMessage
from managers.state.records.jobs import Job
from p2p.exchange.context import FileExchangeContext
from p2p.exchange.replication.placement import choose_copy_targets
from ringrift_core.selfplay.shard_manifest import ARRAYS_SUFFIX

IDLE_S = 60.0
STEP_S = 60.0  # timeout for offering all waiting shards
OFFER_S = 20.0  # how long the other node may take to copy one shard
WAITING_MAX = 100  # older shards beyond this many are left to SHARD_SYNC


class SpotNodeShardPusher:
    """Offers this node's new shards to the nodes that should copy them."""

    def __init__(self, files: FileExchangeContext, guest_replication: asyncio.Event) -> None:
        """Create the pusher. Setting `guest_replication` starts a pass of that service."""
        self._guest_replication = guest_replication
        self._files = files
        self._waiting: list[str] = []  # names of shards
        self._wake = asyncio.Event()
        self.service = periodic_service("NEW_SHARDS", IDLE_S, self.push_pending, timeout_s=STEP_S, wake=self._wake)

    def queue_reported_shard(self, _job: Job, report: JobMessage) -> None:
        """Queue the shard that a job has reported, if this node must have its games copied at once."""
        if report.get("event") != "shard":
            return
        node = self._files.node
        is_urgent = needs_urgent_game_copies(node.live_settings.current, node.state, node.name)
        if self._files.policy.is_audited_guest(node.name):
            if is_urgent:
                self._guest_replication.set()
        elif is_urgent or node.settings.node.spot:
            stem = str(report.get("name")).removesuffix(ARRAYS_SUFFIX)
            self._waiting = [*self._waiting, stem][-WAITING_MAX:]
            self._wake.set()

    async def push_pending(self) -> None:
        """Have the nodes that should store the waiting shards copy them now."""
        waiting = set(self._waiting)
        self._waiting = []
        refs = await self._files.table.list_shards(at_once=True) if waiting else ()
        alive = self._files.live_nodes().without_audited_guests
        async with asyncio.TaskGroup() as group:
            for ref in (shard for shard in refs if shard.stem in waiting):
                for node in {*choose_copy_targets(ref, [(alive.me, ref)], alive)} - {alive.me}:
                    body = ref.model_dump_json().encode()
                    offer = self._files.offer_file(f"shard {ref.stem}", [node], "/cluster/shards", body, OFFER_S)
                    group.create_task(offer)
