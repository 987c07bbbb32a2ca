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
from p2p.exchange.retention.shard_retention import find_surplus_shards
from p2p.exchange.transfer.parallel_download import FetchError
from ringrift_core.errors import StorageError
from ringrift_core.units import GB

FETCHED_AT_ONCE = 2
FETCHED_PER_PASS = 64  # the next pass starts with the newest shards again
# Until a node has announced a shard, its first passes come this quickly, so that a small cluster's games count early.
SOON_S = 1.0
SOON_PASSES = 120
PASS_MAX_S = 600.0  # timeout of one pass, including its fetches
REFUSED_PASSES = 12  # passes before a shard that could not be fetched is tried again
DEADLINE_PASSES = 3 * REFUSED_PASSES  # this many passes without a copy count as a stall, but at least PASS_MAX_S
REPLICATION = DutySpec(
    "replication",
    ConditionType.REPLICATION_STALLED,
    "Replication of games",
    "Games count only once two nodes have them. Check that the nodes can reach each other and have free disk space "
    "(exchange.shards_gb); see SHARD_SYNC in logs/coordination.log.",
)

logger = logging.getLogger(__name__)


class ShardReplicator:
    """Copies the shards of other nodes, and tracks which of this node's shards have enough copies to count."""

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
        self._settled: tuple[object, ...] | None = None  # the inputs of the last pass, if it found nothing to do
        self.passes = SyncPassTracker()
        interval_s = self._node.settings.exchange.interval_seconds
        wake = self.passes.wake
        self._uncopied = frozenset[str]()  # own shards that were waiting for a copy at the last pass
        self._outbound_inputs: object = None  # the inputs from which `_uncopied` was computed
        self._is_outbound_stalled = False  # no waiting shard was copied between the last two passes
        self._fetch_errors: dict[str, str] = {}  # by digest, for shards that are still wanted
        self._duty = self._node.duties.register(
            REPLICATION, max(PASS_MAX_S, DEADLINE_PASSES * interval_s), is_blocked=self._node.is_write_blocked
        )
        self.service = periodic_service(
            "SHARD_SYNC", interval_s, self._run_pass, timeout_s=PASS_MAX_S, wake=wake, min_interval_s=0.2
        )

    async def fetch_missing(self) -> int:
        """Compare manifests with the other nodes and fetch shards, once, and return how many arrived."""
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
        previously_uncopied = self._uncopied
        refs = await self._table.list_shards()
        announced = self._table.announced

        if (refs, announced) != self._outbound_inputs:
            self._outbound_inputs = refs, announced
            self._uncopied = frozenset(ref.stem for ref in refs if ref.own and not ref.parts) - announced
        self._is_outbound_stalled = bool(previously_uncopied) and previously_uncopied <= self._uncopied
        if self._is_outbound_stalled:
            self._duty.record_failure(f"no other node has copied {len(self._uncopied)} of this node's shards")

    async def _sync_shards(self) -> int:
        """Run one pass, and return how many shards have arrived."""
        alive = self._files.live_nodes().without_audited_guests
        polled = alive.polled_neighbours if is_large_cluster(self._node.state) else self._files.live_peers()
        if polled:
            await self._files.catalogue.current_snapshot()  # others request this manifest when gossip reports a change
        await self._files.peers.poll_neighbours(polled)
        await asyncio.to_thread(self._files.withdrawn.reinstate_restored)
        await self._files.withdrawn.publish()

        # In a quiet cluster, nothing has changed since a pass that found nothing to do.
        scanned_refs = await self._table.list_shards()
        members = frozenset(self._node.state.members)
        inputs = (scanned_refs, self._files.peers.version, alive, members, self._files.withdrawn.known)
        if inputs == self._settled:
            return 0

        # Find out where each shard is, and announce the own ones that have enough copies.
        local_refs = await self._files.purge_withdrawn_shards()
        has_withdrawn_shards = len(local_refs) != len(scanned_refs)
        holders = await asyncio.to_thread(self._find_shard_holders, alive)
        await asyncio.to_thread(self._mark_durable_shards, local_refs, holders, alive)
        self._replaced = self._superseded_shards(local_refs, holders, alive)
        await self._record_unavailable_shards(local_refs, holders, alive)

        # Choose what to fetch, and make space for it within the quota.
        wanted_refs = self._shards_to_fetch(local_refs, holders, alive)
        had_paused_shards = bool(self._paused)
        self._count_down_pauses()
        due_refs = [ref for ref in wanted_refs if ref.sha256 not in self._paused]
        to_fetch, to_delete = self._fit_to_quota(local_refs, due_refs, holders, alive)
        retried = {ref.sha256 for ref in wanted_refs} & {*self._paused, *(ref.sha256 for ref in to_fetch)}
        self._fetch_errors = {sha256: error for sha256, error in self._fetch_errors.items() if sha256 in retried}
        if to_delete and not self._node.jobs.training_jobs:
            await asyncio.to_thread(self._table.delete, to_delete)
        elif to_delete:
            to_fetch = []  # a training may be reading the old shards, so there is no space until it ends

        has_work = to_fetch or to_delete or has_withdrawn_shards or had_paused_shards or self._source.blocked_guests
        self._settled = None if has_work else inputs
        return await self._fetch_all(to_fetch[:FETCHED_PER_PASS], self._drop_blocked_guests(holders))

    async def _record_unavailable_shards(
        self, local_refs: Iterable[FileRef], holders: Holders, alive: LiveNodes
    ) -> None:
        """Note in the table of shards which ones only silent nodes hold."""
        available = {*(holders.keys() - self._paused.keys()), *(ref.sha256 for ref in local_refs)}
        # Audited guests do not list their copies, so a loss cannot be detected.
        is_audited = self._files.policy.is_audited_guest
        silent_files = {
            node: refs
            for node, refs in self._files.peers.files_on_silent_nodes(self._node.state.members).items()
            if not (node in self._files.withdrawn or is_audited(node) or is_audited(alive.me))
        }
        self._table.missing = await asyncio.to_thread(find_unavailable_shards, silent_files, available, self._replaced)

    def is_archive_full(self, game: str, guest: str) -> bool:
        """Whether the shards of a game that an audited guest offers are refused for now."""
        return self._guest_shards.is_archive_full(game, guest)

    async def accept_shard_offer(self, ref: FileRef, holder: str) -> bool:
        """Fetch a shard that another node has just written. Returns whether this node now has it."""
        if self._files.policy.is_audited_guest(holder):
            return await self._guest_shards.accept_shard_offer(ref, holder)
        holdings = [(holder, ref)]
        alive = self._files.live_nodes().without_audited_guests
        if holder in self._files.withdrawn:
            return False
        if holder in alive.guests:
            is_known = ref.stem in self._replaced or not alive.guests.issuperset(self._files.peers.holders(ref.sha256))
            if is_known or alive.me not in choose_copy_targets(ref, holdings, alive):
                return False  # its games are already counted, or another node will copy and count them
        return await self._fetch_all([ref], {ref.sha256: holdings}) == 1

    def planned_fetches(self) -> Iterator[PlannedDownload]:
        """Yield the shards that the next passes will fetch, as of the last poll of other nodes."""
        alive = self._files.live_nodes().without_audited_guests
        local_refs = self._table.list_shards_blocking()
        holders = self._find_shard_holders(alive)
        to_fetch, _ = self._fit_to_quota(local_refs, self._shards_to_fetch(local_refs, holders, alive), holders, alive)
        for ref in to_fetch:
            nodes = tuple(holder_names(holders[ref.sha256]))
            yield PlannedDownload(kind="shard", game=ref.game, name=ref.sha256, size_bytes=ref.size_bytes, nodes=nodes)

    def _find_shard_holders(self, alive: LiveNodes) -> Holders:
        """Return the neighbours that hold each shard, omitting guests' shards that are withdrawn or already counted."""
        listed = self._files.peers.holders_by_digest("shard", among=alive.polled_neighbours)
        holders = self._source.without_withdrawn(listed)
        counted_elsewhere = set[str]()
        if alive.ring is not None:
            counted_elsewhere |= alive.guests & alive.ring.predecessors({alive.me})
        return self._source.without_already_counted(holders, counted_elsewhere)

    def _drop_blocked_guests(self, holders: Holders) -> Holders:
        blocked = self._source.blocked_guests
        if not blocked:
            return holders
        usable = (
            (sha256, [holding for holding in holdings if holding[0] not in blocked])
            for sha256, holdings in holders.items()
        )
        return {sha256: holdings for sha256, holdings in usable if holdings}

    def _superseded_shards(self, local_refs: Collection[FileRef], holders: Holders, alive: LiveNodes) -> frozenset[str]:
        return superseded_shards(local_refs, holders, alive, self._table.false_merges)

    def _shards_to_fetch(self, local_refs: Collection[FileRef], holders: Holders, alive: LiveNodes) -> list[FileRef]:
        """Return the missing shards assigned to this node, except merged, blocked, rejected and expired ones."""
        superseded_stems = self._superseded_shards(local_refs, holders, alive)
        wanted = missing_assigned_shards(holders, {ref.sha256 for ref in local_refs}, alive)
        usable = self._drop_blocked_guests(holders)
        wanted = [ref for ref in wanted if ref.stem not in superseded_stems and ref.sha256 in usable]
        wanted = [ref for ref in wanted if ref.sha256 not in self._table.rejected]
        wanted = [ref for ref in wanted if ref.at > self._table.deleted_until.get(ref.game, -1)]

        # An old shard that its producer has set aside needs no further copy.
        orphans = {ref.sha256 for ref in wanted if not any(held.own for _, held in holders[ref.sha256])}
        if not orphans:
            return wanted
        known = {sha256: holdings[0][1] for sha256, holdings in holders.items()}
        known |= {ref.sha256: ref for ref in local_refs}
        surplus = orphans.intersection(ref.sha256 for ref in find_surplus_shards([*known.values()], self._node.state))
        return [ref for ref in wanted if ref.sha256 not in surplus]

    def _fit_to_quota(
        self, local_refs: Iterable[FileRef], wanted: Iterable[FileRef], holders: Holders, alive: LiveNodes
    ) -> tuple[list[FileRef], list[FileRef]]:
        """Return the shards to fetch and the copies to delete for them.

        Shards that only guests hold are not verified yet, so no copy is deleted for their sake.
        """
        unverified = list[FileRef]()
        verified = list[FileRef]()
        for ref in wanted:
            if alive.guests.issuperset(holder_names(holders[ref.sha256])):
                unverified.append(ref)
            else:
                verified.append(ref)

        quota = int(self._node.settings.exchange.shards_gb * GB)
        copies = [ref for ref in local_refs if not ref.own]
        verified_to_fetch, to_delete = fit_shards_to_quota(copies, verified, quota)
        unverified_to_fetch, _ = fit_shards_to_quota([*copies, *verified], unverified, quota)
        return [*verified_to_fetch, *unverified_to_fetch], to_delete

    async def _run_pass(self) -> None:
        await self.fetch_missing()
        if self.passes.started < SOON_PASSES and not self._table.announced and self._files.live_nodes().ring is None:
            asyncio.get_running_loop().call_later(SOON_S, self.passes.wake.set)

    def _mark_durable_shards(self, local_refs: Iterable[FileRef], holders: Holders, alive: LiveNodes) -> None:
        """Announce the shards of this node that now have enough copies, so that their games count."""
        pending = (ref for ref in local_refs if ref.own and ref.stem not in self._table.announced)
        durable = (ref for ref in pending if alive.is_durable([alive.me, *holder_names(holders.get(ref.sha256, ()))]))
        self._table.mark_replicated(ref.stem for ref in durable)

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

    def _count_down_pauses(self) -> None:
        """Shorten every pause by one pass and drop those that are over, even of shards that are no longer wanted."""
        self._paused = {sha256: passes - 1 for sha256, passes in self._paused.items() if passes > 0}
