"""SHARD_SYNC: copies new shards to a second node within seconds, so that no data is lost with one node.

Every few seconds a node polls the manifests of its neighbours and fetches the shards that it should hold
(placement.py), newest first. The same responses show which of its own shards are announced: stored on
enough nodes. An announced shard stays so. Shards that only guests hold are verified first
(audits/verifying_fetcher.py). Audited guests take no part in this (audits/), so they announce their shards at once.
"""

import asyncio
import logging
from collections.abc import Collection, Iterable, Iterator

from managers.files.file_ref import FileRef
from managers.files.records import PlannedDownload
from managers.runtime.condition import ConditionType
from managers.runtime.duties import DutySpec
from managers.runtime.every import periodic_service
from managers.state.cluster_state import is_large_cluster
from p2p.exchange.audits.shard_source import GuestShardSource
from p2p.exchange.audits.verifying_fetcher import VerifyingShardFetcher
from p2p.exchange.context import FileExchangeContext
from p2p.exchange.replication.placement import (
    Holders,
    LiveNodes,
    choose_copy_targets,
    find_unavailable_shards,
    fit_shards_to_quota,
    holder_names,
    missing_assigned_shards,
    superseded_shards,
)
from p2p.exchange.replication.sync_progress import SyncPassTracker
from p2p.exchange.transfer.parallel_download import FetchError
from ringrift_core.errors import StorageError

GB = 1_000_000_000
FETCHED_AT_ONCE = 2
FETCHED_PER_PASS = 64  # then the newest shards are determined again
# Between the first passes of a node that has announced nothing, so that the games of a small cluster count early.
SOON_S = 1.0
SOON_PASSES = 120
PASS_MAX_S = 600.0  # for one pass, its fetches included
REFUSED_PASSES = 12  # passes before a shard that could not be fetched is tried again
DEADLINE_PASSES = 3 * REFUSED_PASSES  # without a copy, but at least PASS_MAX_S
REPLICATION = DutySpec(
    "replication",
    ConditionType.REPLICATION_STALLED,
    "Replication of games",
    "Games count only once two nodes have them. Check that the nodes can reach each other and have free disk space "
    "(exchange.shards_gb); see SHARD_SYNC in logs/coordination.log.",
)

logger = logging.getLogger(__name__)


class ShardReplicator:
    """Fetches shards of other nodes and tracks which own ones are announced."""

    what = "games"

    def __init__(
        self, files: FileExchangeContext, source: VerifyingShardFetcher, guest_shards: GuestShardSource
    ) -> None:
        self._files = files
        self._node = files.node
        self._table = files.table
        self._source = source
        self._guest_shards = guest_shards
        self._replaced = frozenset[str]()  # shards whose games are in merged ones, as of the last pass
        self._paused: dict[str, int] = {}  # passes before a shard is tried again, by digest
        self._settled: tuple[object, ...] | None = None  # what a pass saw that found nothing to do
        self.passes = SyncPassTracker()
        interval_s = self._node.settings.exchange.interval_seconds
        wake = self.passes.wake
        self._uncopied = frozenset[str]()  # own shards that were waiting for a copy at the last pass
        self._outbound_inputs: object = None  # from which they were computed
        self._is_outbound_stalled = False  # none of those of the pass before had been copied
        self._fetch_errors: dict[str, str] = {}  # of shards that are still wanted, by digest
        self._duty = self._node.duties.register(
            REPLICATION, max(PASS_MAX_S, DEADLINE_PASSES * interval_s), is_blocked=self._node.is_write_blocked
        )
        self.service = periodic_service(
            "SHARD_SYNC", interval_s, self._run_pass, timeout_s=PASS_MAX_S, wake=wake, min_interval_s=0.2
        )

    async def fetch_missing(self) -> int:
        """Compare manifests with the other nodes and fetch shards, once; return how many arrived."""
        self.passes.start_pass()
        with self._duty.track_attempt():
            fetched = await self._sync_shards()
            await self._detect_outbound_stall()
            if self._fetch_errors and not fetched:
                self._duty.record_failure(next(iter(self._fetch_errors.values())))
        return self.passes.finish_pass(fetched)

    async def _detect_outbound_stall(self) -> None:
        """Record a failure if no waiting shard of this node was copied since the last pass."""
        if self._node.state.is_known_guest(self._node.name):  # its games wait for verification, which is rate-limited
            return
        before = self._uncopied
        refs = await self._table.list_shards()
        announced = self._table.announced
        if (refs, announced) != self._outbound_inputs:
            self._outbound_inputs = refs, announced
            self._uncopied = frozenset(ref.stem for ref in refs if ref.own and not ref.parts) - announced
        self._is_outbound_stalled = bool(before) and before <= self._uncopied
        if self._is_outbound_stalled:
            self._duty.record_failure(f"no other node has copied {len(self._uncopied)} of this node's shards")

    async def _sync_shards(self) -> int:
        alive = self._files.live_nodes().without_audited_guests
        polled = alive.polled_neighbours if is_large_cluster(self._node.state) else self._files.live_peers()
        if polled:
            await self._files.catalogue.current_snapshot()  # others request this manifest when gossip reports a change
        await self._files.peers.poll_neighbours(polled)
        await asyncio.to_thread(self._files.withdrawn.reinstate_restored)
        await self._files.withdrawn.publish()
        here = await self._table.list_shards()
        withdrawn = self._files.withdrawn
        seen = here, self._files.peers.version, alive, frozenset(self._node.state.members), withdrawn.known
        if seen == self._settled:
            return 0
        mine = await self._files.purge_withdrawn_shards()
        unused = len(mine) != len(here)
        holders = await asyncio.to_thread(self._find_shard_holders, alive)
        await asyncio.to_thread(self._mark_durable_shards, mine, holders, alive)
        available = {*(holders.keys() - self._paused.keys()), *(ref.sha256 for ref in mine)}
        self._replaced = self._superseded_shards(mine, holders, alive)
        silent = self._files.peers.files_on_silent_nodes(self._node.state.members)
        is_audited = self._files.policy.is_audited_guest  # their copies are not listed, so nothing is known of them
        silent = {
            node: refs
            for node, refs in silent.items()
            if not (node in withdrawn or is_audited(node) or is_audited(alive.me))
        }
        self._table.missing = await asyncio.to_thread(find_unavailable_shards, silent, available, self._replaced)
        wanted = self._shards_to_fetch(mine, holders, alive)
        errors = self._fetch_errors
        wanted_digests = {ref.sha256 for ref in wanted}
        wanted = [ref for ref in wanted if not self._tick_retry_backoff(ref.sha256)]
        fetch, drop = self._fit_to_quota(mine, wanted, holders, alive)
        retried = wanted_digests & {*self._paused, *(ref.sha256 for ref in fetch)}
        self._fetch_errors = {sha256: error for sha256, error in errors.items() if sha256 in retried}
        if drop and not self._node.jobs.training_jobs:
            await asyncio.to_thread(self._table.delete, drop)
        elif drop:
            fetch = []  # there is space again once nobody reads them
        self._settled = None if fetch or drop or unused or self._paused or self._source.blocked_guests else seen
        return await self._fetch_all(fetch[:FETCHED_PER_PASS], self._drop_blocked_guests(holders))

    async def accept_shard_offer(self, ref: FileRef, holder: str) -> bool:
        """Fetch a shard that another node has just written; return whether it is here."""
        if self._files.policy.is_audited_guest(holder):
            return await self._guest_shards.accept_shard_offer(ref, holder)
        holdings = [(holder, ref)]
        alive = self._files.live_nodes().without_audited_guests
        if holder in self._files.withdrawn:
            return False
        if holder in alive.guests:
            is_known = ref.stem in self._replaced or not alive.guests.issuperset(self._files.peers.holders(ref.sha256))
            if is_known or alive.me not in choose_copy_targets(ref, holdings, alive):
                return False  # its games have counted, or another node takes it and counts them
        return await self._fetch_all([ref], {ref.sha256: holdings}) == 1

    def planned_fetches(self) -> Iterator[PlannedDownload]:
        """Yield the shards that the next passes will fetch, as of the last poll of other nodes."""
        alive = self._files.live_nodes().without_audited_guests
        mine = self._table.list_shards_blocking()
        holders = self._find_shard_holders(alive)
        fetch, _ = self._fit_to_quota(mine, self._shards_to_fetch(mine, holders, alive), holders, alive)
        for ref in fetch:
            nodes = tuple(holder_names(holders[ref.sha256]))
            yield PlannedDownload(kind="shard", game=ref.game, name=ref.sha256, size_bytes=ref.size_bytes, nodes=nodes)

    def _find_shard_holders(self, alive: LiveNodes) -> Holders:
        listed = self._files.peers.holders_by_digest("shard", among=alive.polled_neighbours)
        holders = self._source.without_withdrawn(listed)
        counted_elsewhere = set(filter(self._files.policy.is_audit_suspended, alive.guests))
        if alive.ring is not None:
            counted_elsewhere |= alive.guests & alive.ring.predecessors({alive.me})
        return self._source.without_already_counted(holders, counted_elsewhere)

    def _drop_blocked_guests(self, holders: Holders) -> Holders:
        blocked = self._source.blocked_guests
        if not blocked:
            return holders
        usable = ((sha256, [it for it in holdings if it[0] not in blocked]) for sha256, holdings in holders.items())
        return {sha256: holdings for sha256, holdings in usable if holdings}

    def _superseded_shards(self, mine: Collection[FileRef], holders: Holders, alive: LiveNodes) -> frozenset[str]:
        return superseded_shards(mine, holders, alive, self._table.false_merges)

    def _shards_to_fetch(self, mine: Collection[FileRef], holders: Holders, alive: LiveNodes) -> list[FileRef]:
        merged = self._superseded_shards(mine, holders, alive)
        wanted = missing_assigned_shards(holders, {ref.sha256 for ref in mine}, alive)
        usable = self._drop_blocked_guests(holders)
        wanted = [ref for ref in wanted if ref.stem not in merged and ref.sha256 in usable]
        wanted = [ref for ref in wanted if ref.sha256 not in self._table.rejected]
        return [ref for ref in wanted if ref.at > self._table.deleted_until.get(ref.game, -1)]

    def _fit_to_quota(
        self, mine: Iterable[FileRef], wanted: Iterable[FileRef], holders: Holders, alive: LiveNodes
    ) -> tuple[list[FileRef], list[FileRef]]:
        """Return which shards to fetch and which ones to remove for that, but none for those that only guests have."""
        offered = list[FileRef]()
        others = list[FileRef]()
        held = [ref for ref in mine if not ref.own]
        for ref in wanted:
            (offered if alive.guests.issuperset(holder_names(holders[ref.sha256])) else others).append(ref)
        quota = int(self._node.settings.exchange.shards_gb * GB)
        fetch, drop = fit_shards_to_quota(held, others, quota)
        return [*fetch, *fit_shards_to_quota([*held, *others], offered, quota)[0]], drop

    async def _run_pass(self) -> None:
        await self.fetch_missing()
        if self.passes.started < SOON_PASSES and not self._table.announced and self._files.live_nodes().ring is None:
            asyncio.get_running_loop().call_later(SOON_S, self.passes.wake.set)

    def _mark_durable_shards(self, mine: Iterable[FileRef], holders: Holders, alive: LiveNodes) -> None:
        pending = (ref for ref in mine if ref.own and ref.stem not in self._table.announced)
        durable = (it for it in pending if alive.is_durable([alive.me, *holder_names(holders.get(it.sha256, ()))]))
        self._table.mark_replicated(it.stem for it in durable)

    async def _fetch_all(self, refs: Iterable[FileRef], holders: Holders) -> int:
        slots = asyncio.Semaphore(FETCHED_AT_ONCE)
        fetched = list[FileRef]()

        async def fetch(ref: FileRef) -> None:
            async with slots:
                if await self._try_fetch(ref, holders):
                    fetched.append(ref)

        async with asyncio.TaskGroup() as group:
            for ref in refs:
                group.create_task(fetch(ref))
        for game in sorted({ref.game for ref in fetched}):
            self._node.events.publish_games_copied(game, sum(ref.games for ref in fetched if ref.game == game))
        return len(fetched)

    async def _try_fetch(self, ref: FileRef, holders: Holders) -> bool:
        try:
            await self._source.fetch(ref, holders, self._files.live_nodes().guests, self._files.throttle)
        except (FetchError, StorageError) as error:
            self._paused[ref.sha256] = REFUSED_PASSES
            self.passes.record_problem(str(error))
            logger.warning("SHARD_SYNC: %s", error)
            is_guests_fault = all(map(self._node.state.is_guest, holder_names(holders.get(ref.sha256, ()))))
            if not (isinstance(error, FetchError) and is_guests_fault):
                self._fetch_errors[ref.sha256] = str(error)
            return False
        self._fetch_errors.pop(ref.sha256, None)
        if not self._is_outbound_stalled:
            self._duty.record_progress()
        return True

    def _tick_retry_backoff(self, sha256: str) -> bool:
        left = self._paused.pop(sha256, 0)
        if left > 0:  # the entry stays until the retry, so that no pass counts as settled before it
            self._paused[sha256] = left - 1
        return left > 0
