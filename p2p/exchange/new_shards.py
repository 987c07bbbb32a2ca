"""NEW_SHARDS: has another node copy the shards of a spot machine as soon as they are written.

SHARD_SYNC would copy them within seconds, but the machine may be gone by then.
"""

import asyncio
import logging
from collections.abc import Callable
from functools import partial

from managers.files.ref import Ref
from managers.files.shard_table import ShardTable
from managers.runtime.every import every
from managers.runtime.service import Beat, Service
from managers.state.jobs import Job
from managers.state.ports import Report
from p2p.exchange.replicas import LivingNodes, takers
from p2p.net.node_calls import CallError, NodeCalls
from ringrift_core.selfplay.manifest import ARRAYS

IDLE_S = 60.0
STEP_S = 60.0  # for all shards that wait
OFFER_S = 20.0  # for one shard to be copied
ANSWER_BYTES_MAX = 1000
WAITING_MAX = 100  # shards; what is beyond is left to SHARD_SYNC

logger = logging.getLogger(__name__)


class NewShards:
    """The shards of this node that no other node knows yet."""

    def __init__(self, table: ShardTable, calls: NodeCalls, alive: Callable[[], LivingNodes]) -> None:
        self._table = table
        self._calls = calls
        self._alive = alive
        self._waiting: list[str] = []  # names of shards
        self._wake = asyncio.Event()

    @property
    def service(self) -> Service:
        """The service that offers a shard whenever one was added."""
        return Service(name="NEW_SHARDS", run=self._run, progress_s=IDLE_S + 2 * STEP_S)

    def on_report(self, _job: Job, report: Report) -> None:
        """Offer the shard that a job reports, if it does."""
        if report.get("event") == "shard":
            self._waiting = [*self._waiting, str(report.get("name")).removesuffix(ARRAYS)][-WAITING_MAX:]
            self._wake.set()

    async def offer(self) -> None:
        """Have the nodes that should keep the waiting shards copy them now."""
        waiting, self._waiting = set(self._waiting), []
        refs = await self._table.refs(at_once=True) if waiting else ()
        alive = self._alive()
        async with asyncio.TaskGroup() as group:
            for ref in (it for it in refs if it.stem in waiting):
                for node in {*takers(ref, [(alive.me, ref)], alive)} - {alive.me}:
                    group.create_task(self._offer(ref, node))

    async def _run(self, beat: Beat) -> None:
        await every(IDLE_S, self.offer, timeout_s=STEP_S, wake=self._wake, beat=beat)

    async def _offer(self, ref: Ref, node: str) -> None:
        ask = partial(self._calls.ask, timeout_s=OFFER_S, bytes_max=ANSWER_BYTES_MAX)
        try:
            await ask(node, "POST", "/cluster/shards", ref.model_dump_json().encode())
        except CallError as error:  # versions without this request refuse it
            logger.info("%s is not copying shard %s now: %s", node, ref.stem, error)
