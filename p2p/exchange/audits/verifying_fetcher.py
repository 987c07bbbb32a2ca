"""VerifyingShardFetcher: fetches shards for this node, and verifies those that only guests hold before storing them.

The shard of a guest that is not audited (audit_policy.py) is stored, listed, trained on and counted only
after a node that is not a guest has replayed its games: the one that takes the first replica
(placement.py); the others copy it from there. A shard must match a job, and a merged one must consist of
parts that were checked. A guest whose shard fails the check is logged and blocked for a while.

Some games also get an audit search by the net that their player names. A guest that plays otherwise, or whose games do
not replay, is withdrawn: its games are no longer used (blocklist.py), and the leader gives it no jobs
(managers/cluster/unreliable_members.py) until a person restores it.
"""

import asyncio
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import NoReturn

from managers.audit.schedule import OWN_DUTY, SCREENED_GAMES
from managers.files.file_ref import FileRef
from managers.runtime.condition import Condition, ConditionType
from managers.runtime.token_bucket import TokenBucket
from managers.state.records.learners import SelfplayCount
from p2p.exchange.audits.shard_acceptance import matches_advertised_ref
from p2p.exchange.context import FileExchangeContext
from p2p.exchange.replication.placement import Holders
from p2p.exchange.shard_reader import ShardReaderProcess
from p2p.exchange.transfer.download_installer import find_local_file
from p2p.exchange.transfer.parallel_download import FetchError, Throttle, no_throttle
from ringrift_core.audit.cheat_detection import LOW_COVERAGE, AuditCounts, CheatingTest, LowCoverageDetector
from ringrift_core.audit.reader_messages import ShardCheckRequest, ShardCheckResponse
from ringrift_core.errors import StorageError
from ringrift_core.selfplay.shard_manifest import ShardManifest

INVALID_BLOCK_S = 3600.0  # how long a guest is blocked after an invalid shard
SILENT_BLOCK_S = 60.0  # how long a guest is blocked after a shard that could not be fetched
AHEAD_S = 3600.0  # how far a guest's clock may be ahead
SEARCH_S = 5.0  # after this much time on one shard, no further game gets an audit search
SEARCH_BURST_S = 60.0  # search time that a new guest gets before its share of audited games shrinks to fit OWN_DUTY
REJECTED_MAX = 100_000  # how many rejected shards are remembered


class VerifyingShardFetcher:
    """Fetches shards from other nodes, and verifies and counts those that come from guests."""

    def __init__(self, files: FileExchangeContext, reader: ShardReaderProcess) -> None:
        self._files = files
        self._node = files.node
        self._reader = reader
        self._compared: dict[str, AuditCounts] = defaultdict(AuditCounts)  # results of audit searches, by guest
        self._coverage: dict[str, LowCoverageDetector] = defaultdict(LowCoverageDetector)  # by guest
        self._budgets: dict[str, TokenBucket] = {}  # the time left for audit searches, by guest
        self._rejections: dict[str, str] = {}  # why the latest shard of a guest was rejected, if it was
        self._blocked_until: dict[str, float] = {}  # by guest
        self._counted_until: dict[str, dict[str, float]] = {}  # by guest and configuration

    @property
    def blocked_guests(self) -> frozenset[str]:
        """The guests whose shards are currently not being fetched."""
        now = self._node.clock()
        blocked = frozenset(guest for guest, until in self._blocked_until.items() if until > now)
        return blocked | self._files.withdrawn.withdrawn_member_reasons.keys()

    @property
    def conditions(self) -> Iterator[Condition]:
        """The guests whose games are being rejected, or cannot be audited."""
        for guest, reason in tuple(self._rejections.items()):
            if guest in self._node.state.members:
                yield Condition(
                    type=ConditionType.GAMES_UNVERIFIED,
                    message=f"games of {guest} are not being used",
                    detail=f"its latest shard cannot be verified: {reason}",
                    remedy="upgrade the machine, or remove it",
                    node=guest,
                    subject="rejected",
                )
        for guest, coverage in tuple(self._coverage.items()):
            if coverage.is_low and guest in self._node.state.members:
                yield Condition(
                    type=ConditionType.GAMES_UNVERIFIED,
                    message=f"games of {guest} are only partly verified",
                    remedy=LOW_COVERAGE,
                    node=guest,
                    subject="coverage",
                )

    def without_withdrawn(self, holders: Holders) -> Holders:
        """Drop the shards of withdrawn guests, as far as this node knows them. Reads the disk."""
        if not self._files.withdrawn.known:
            return holders
        producers = ((sha256, self._find_producing_guest(holdings)) for sha256, holdings in holders.items())
        return {sha256: holders[sha256] for sha256, producer in producers if producer not in self._files.withdrawn}

    def without_already_counted(self, holders: Holders, guests: Collection[str]) -> Holders:
        """Drop the shards that only `guests` list and that were counted before this node became their neighbour.

        In a large cluster, the node that counted them may no longer be a neighbour, and they must not count twice.
        """
        # Remember how far each guest was counted when it first appeared here.
        learners = self._node.state.learners.values()
        counted_until = {}
        for guest in guests:
            if guest in self._counted_until:
                counted_until[guest] = self._counted_until[guest]
            else:
                counted_until[guest] = {
                    learner.game: learner.data[guest].newest_at for learner in learners if guest in learner.data
                }
        self._counted_until = counted_until
        if not counted_until:
            return holders

        def has_counted(node: str, ref: FileRef) -> bool:
            return node in counted_until and ref.at <= counted_until[node].get(ref.game, -1)

        # Guests come last among the holders, so if the first holder is a guest, all are.
        return {sha256: held for sha256, held in holders.items() if not has_counted(*held[0])}

    def _find_producing_guest(self, holdings: Sequence[tuple[str, FileRef]]) -> str | None:
        node, ref = holdings[0]  # this is a guest only if all holders are guests
        listing_guest = node if ref.own and self._node.state.is_guest(node) else None
        return ref.guest or listing_guest or self._files.table.guests.find_producer(ref.game, ref.stem)

    async def fetch(
        self, ref: FileRef, holders: Holders, guests: Collection[str], throttle: Throttle = no_throttle
    ) -> Path:
        """Fetch a shard from its holders. Raises FetchError or StorageError if that fails."""
        holdings = holders[ref.sha256]
        nodes = [node for node, _ in holdings]
        if not set(guests).issuperset(nodes):
            return await self._files.fetcher.fetch(ref.sha256, "shard", ref.game, nodes, ref, throttle)

        # Only guests hold the shard, so it must be verified. Its producer is held responsible, if that still has it.
        guest, ref = next(((node, held_ref) for node, held_ref in holdings if held_ref.own), holdings[0])
        try:
            await self._fetch_merge_parts(ref, holders, guests)
            verify = partial(self._verify_and_count_games, guest, ref)
            return await self._files.fetcher.fetch(ref.sha256, "shard", ref.game, nodes, ref, throttle, verify)
        except FetchError, StorageError:
            if ref.sha256 not in self._files.table.rejected:
                self._block_guest(guest, SILENT_BLOCK_S)
            raise

    async def _fetch_merge_parts(self, merged: FileRef, holders: Holders, guests: Collection[str]) -> None:
        """Fetch the missing parts of a merged shard, which is verified by comparing it with them."""
        local_stems = {path.stem for path in await asyncio.to_thread(self._local_merge_parts, merged)}
        missing = {*merged.parts} - local_stems
        if not missing:
            return
        listed_refs = [holdings[0][1] for holdings in holders.values()]
        for ref in listed_refs:
            if ref.stem in missing and not ref.parts:
                await self.fetch(ref, holders, guests)

    def _local_merge_parts(self, merged: FileRef) -> tuple[Path, ...]:
        paths = (find_local_file(self._node.folder, stem, "shard", merged.game) for stem in merged.parts)
        return tuple(path for path in paths if path is not None)

    async def _verify_and_count_games(self, guest: str, ref: FileRef, path: Path, manifest: bytes) -> None:
        """Read a shard that has come from a guest, and count its games.

        Raises FetchError if it must not be kept. `path` is that of its arrays, with the manifest beside them.
        """
        parsed_manifest = ShardManifest.parse(manifest)
        result = ShardCheckResponse(problem=self._find_manifest_mismatch(ref, parsed_manifest))
        if not result.problem and ref.parts:
            result = await self._verify_merged_shard(guest, ref, path)
        elif not result.problem:
            result = await self._replay_and_audit(guest, parsed_manifest, path)

        # Proof of false games withdraws the guest. Any other problem only blocks it for a while.
        if result.is_false:
            await self._withdraw_guest(guest, ref, result.problem)
        if result.problem:
            self._block_guest(guest, INVALID_BLOCK_S)
            raise FetchError(
                f"shard {ref.stem} of {guest} was discarded, and its other shards are ignored for an hour: "
                f"{result.problem}"
            )

        shard_count = SelfplayCount()  # stays empty for a merged shard, whose parts were counted already
        if not ref.parts:
            audit_counts = self._compared[guest] + result.compared
            if fault := CheatingTest().find_violation(audit_counts):
                await self._withdraw_guest(guest, ref, fault)
            self._compared[guest] = CheatingTest().reset_if_proved_honest(audit_counts)
            newest = min(ref.at, self._node.clock())
            shard_count = SelfplayCount(
                games=result.games, rows=result.rows, evaluations=result.evaluations, newest_at=newest
            )

        self._rejections.pop(guest, None)
        state_count = self._node.state.learner(ref.game).data.get(guest, SelfplayCount())
        await asyncio.to_thread(self._files.table.guests.count_guest_shard, ref, guest, shard_count, state_count)

    async def _withdraw_guest(self, guest: str, ref: FileRef, fault: str) -> NoReturn:
        self._compared.pop(guest, None)
        await self._files.withdrawn.withdraw(guest, fault)
        raise FetchError(f"discarded shard {ref.stem} and all other shards from {guest}: {fault}")

    async def _replay_and_audit(self, guest: str, manifest: ShardManifest, path: Path) -> ShardCheckResponse:
        """Replay a shard and audit some of its games. Fewer are audited as the guest's search budget runs out."""
        if problem := self._files.requested_selfplay().mismatch_reason(guest, manifest):
            self._reject_shard(guest, manifest.blob.sha256, problem)

        player = await self._files.fetch_shard_player_net(manifest)

        # The guests get equal shares of the time that this node may spend on audit searches.
        self._budgets = {name: bucket for name, bucket in self._budgets.items() if name in self._node.state.members}
        budget = self._budgets.setdefault(guest, TokenBucket(OWN_DUTY, SEARCH_BURST_S))
        budget.per_s = OWN_DUTY / len(self._budgets)
        share = self._compared[guest].next_audit_share * budget.fill_fraction(self._node.clock())

        query = ShardCheckRequest(
            shard=path, replay=True, player=player, share=share, games_max=SCREENED_GAMES, limit_s=SEARCH_S
        )
        result = await self._reader.query(query)
        self._coverage[guest] = self._coverage[guest].with_games(result.games, result.auditable)
        budget.spend(result.searched_s, self._node.clock())
        return result

    async def _verify_merged_shard(self, guest: str, ref: FileRef, path: Path) -> ShardCheckResponse:
        parts = await asyncio.to_thread(self._local_merge_parts, ref)
        if len(set(parts)) < len(ref.parts):
            self._reject_shard(guest, ref.sha256, "it was merged from shards that no node has checked")
        result = await self._reader.query(ShardCheckRequest(shard=path, replay=True, parts=parts))
        if not result.problem and len(result.found) < len(parts):
            return ShardCheckResponse(problem="it is missing games from the shards that it was merged from")
        return result

    def _reject_shard(self, guest: str, sha256: str, reason: str) -> NoReturn:
        """Discard a shard for good without blocking its guest: an honest one may have it after a long absence."""
        rejected = self._files.table.rejected
        rejected[sha256] = None
        self._rejections[guest] = reason
        if len(rejected) > REJECTED_MAX:
            del rejected[next(iter(rejected))]
        raise FetchError(f"shard {sha256[:16]} of {guest} was discarded: {reason}")

    def _find_manifest_mismatch(self, ref: FileRef, manifest: ShardManifest) -> str:
        """Return what is wrong with the manifest of a guest's shard, or "" if nothing."""
        if not matches_advertised_ref(ref, manifest):
            return "it does not match its node's file list"
        return "its date is in the future" if ref.at > self._node.clock() + AHEAD_S else ""

    def _block_guest(self, guest: str, duration_s: float) -> None:
        now = self._node.clock()
        self._blocked_until = {name: until for name, until in self._blocked_until.items() if until > now}
        self._blocked_until[guest] = max(now + duration_s, self._blocked_until.get(guest, 0.0))
