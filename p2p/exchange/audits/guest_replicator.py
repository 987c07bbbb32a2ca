"""GUEST_REPLICATION: on an audited guest, has its shards copied to the next such guest, and a sample to the leader.

Only shards in the replay window are copied, and only as many as COPY_BYTES_S allows: for a fast GPU, the traffic would
cost more than the minutes of play that are lost if it vanishes. A shard is offered again when the guest that has its
copy drains or is gone. A guest that leaves has all shards copied that no run has read, and offers its newest ones to
the leader, until that node's archive is full.
"""

import asyncio
import logging
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from math import inf

from managers.files.file_ref import FileRef
from managers.jobs.game_counts import GameCountReporter
from managers.runtime.condition import ConditionType
from managers.runtime.duties import DutySpec
from managers.runtime.every import periodic_service
from managers.runtime.token_bucket import TokenBucket
from managers.state.records.learners import SelfplayCount
from p2p.exchange.audits.shard_acceptance import is_auditable, replay_window_start, unread_shards_start
from p2p.exchange.audits.shard_source import ARCHIVE_BYTES_S, ARCHIVE_FULL_DETAIL
from p2p.exchange.context import RESPONSE_BYTES_MAX, FileExchangeContext, current_leader
from p2p.exchange.replication.placement import LiveNodes
from p2p.transport.client.signed_calls import CallError, CallRefusedError

COPY_BYTES_S = 30_000  # about 1,000 samples a second, for half a percent of a machine's price
COPY_BURST_BYTES = 4_000_000
OFFER_S = 60.0
OFFERS_MAX = 16  # most offers in one pass; the next pass starts with the newest shards again
ATTEMPTS_MAX = 3  # how often one shard is offered to one node
RETRY_S = 10.0
ARCHIVE_S = 10.0  # shortest interval between shards sent to the archive, over all guests together
ARCHIVE_LOAD = 0.8  # share of the archive's rate that is used, so that offers are rarely refused
DEADLINE_S = 1800.0  # longer than a pass whose offers are all slow
GUEST_REPLICATION = DutySpec(
    "guest_replication",
    ConditionType.REPLICATION_STALLED,
    "Replication of games to another guest",
    "Its games will be lost with this machine. Check that the other guest can reach it and has free disk space.",
)

logger = logging.getLogger(__name__)


class GuestReplicator:
    """Knows where the second copies of this node's shards are."""

    def __init__(self, files: FileExchangeContext, counter: GameCountReporter) -> None:
        self._counter = counter
        self._files = files
        self._node = files.node
        self._copied_to: dict[str, str] = {}  # the guest that has the copy, by the shard's digest
        self._failures: dict[tuple[str, str], int] = {}  # by digest and receiving node
        self._archived: set[str] = set()
        self._archive_at = -inf
        self._retry_at: dict[str, float] = {}  # the nodes that get no offers after a failure, and until when
        self._is_handing_over = False  # set by `flush_before_leaving`, and cleared by the next pass
        self._full_games: set[str] = set()  # of which the archive has refused a handover
        self._copy_budget = TokenBucket(COPY_BYTES_S, COPY_BURST_BYTES)
        self.wake = asyncio.Event()
        period_s = self._node.settings.exchange.interval_seconds
        pass_s = (2 * OFFERS_MAX + 1) * OFFER_S
        self._duty = self._node.duties.register(
            GUEST_REPLICATION,
            DEADLINE_S + period_s,
            is_pending=lambda: files.policy.may_report_game_count(self._node.name),
            is_blocked=self._node.is_write_blocked,
        )
        self.service = periodic_service("GUEST_REPLICATION", period_s, self.replicate, timeout_s=pass_s, wake=self.wake)

    async def flush_before_leaving(self) -> list[FileRef]:
        """Have all shards copied and counted before this node leaves. Returns the shards that are still pending."""
        alive = self._files.live_nodes()
        refs = await self._own_shards_in_window()
        self._is_handing_over = True
        self.wake.set()
        self._files.table.mark_replicated(ref.stem for ref in refs)
        self._counter.skip_report_delay()
        peer = _find_replica_peer(alive)
        waiting = [] if peer is None else list(self._find_uncopied(refs, peer, alive, is_leaving=True))
        waiting = waiting or self._find_handover(refs)

        # Once all are copied, wait for those that the state has not counted yet.
        learner = self._node.state.learner
        no_games = SelfplayCount()
        return waiting or [ref for ref in refs if ref.at > learner(ref.game).data.get(alive.me, no_games).newest_at]

    async def replicate(self) -> None:
        """Offer uncopied shards to the next guest on the ring, and a sample of the shards to the leader."""
        is_leaving = self._is_handing_over
        self._is_handing_over = False
        if not self._files.policy.may_report_game_count(self._node.name):
            return

        alive = self._files.live_nodes()
        refs = await self._own_shards_in_window()
        digests = {ref.sha256 for ref in refs}
        self._archived &= digests
        self._copied_to = {sha256: node for sha256, node in self._copied_to.items() if sha256 in digests}
        self._failures = {key: count for key, count in self._failures.items() if key[0] in digests}
        self._retry_at = {node: at for node, at in self._retry_at.items() if at > self._node.clock()}

        is_leaving = is_leaving or alive.me in alive.draining
        peer = _find_replica_peer(alive)
        if peer is not None and peer not in self._retry_at:
            uncopied = self._find_uncopied(refs, peer, alive, is_leaving=is_leaving)
            await self._copy_to_peer(islice(uncopied, OFFERS_MAX), peer)
        if peer is None or not refs or refs[0].sha256 in self._copied_to or not self._may_copy_more():
            self._duty.record_success()
        else:
            self._duty.record_failure(f"{peer} has not copied the newest shard")

        # A guest that leaves sends as many shards as the leader accepts. Otherwise the leader gets only a sample.
        if is_leaving and (handover := self._find_handover(refs)):
            await self._archive_on_leader(handover[:OFFERS_MAX], len(alive.audited), is_leaving=True)
        elif self._node.clock() >= self._archive_at:
            await self._archive_on_leader(self._find_unarchived(refs)[:1], len(alive.audited), is_leaving=False)

    async def _own_shards_in_window(self) -> list[FileRef]:
        if not self._files.policy.may_report_game_count(self._node.name):
            return []
        own_refs = [ref for ref in await self._files.table.list_shards(at_once=True) if ref.own]
        starts = {game: replay_window_start(self._node.state, game) for game in {ref.game for ref in own_refs}}
        return [ref for ref in own_refs if ref.at >= starts[ref.game] and is_auditable(ref, self._node.clock())]

    def _find_uncopied(
        self, refs: Sequence[FileRef], peer: str, alive: LiveNodes, *, is_leaving: bool
    ) -> Iterator[FileRef]:
        """Yield the shards to copy. The budget is checked for each, so the caller may spend it meanwhile."""
        staying = alive.audited - alive.draining
        unread_from = {game: unread_shards_start(self._node.state, game) for game in {ref.game for ref in refs}}
        for ref in refs:
            if self._copied_to.get(ref.sha256) not in staying and self._has_attempts_left(ref, peer):
                must_survive = is_leaving and ref.at >= unread_from[ref.game]
                if must_survive or self._may_copy_more():
                    yield ref

    def _may_copy_more(self) -> bool:
        return self._copy_budget.fill_fraction(self._node.clock()) > 0

    def _find_handover(self, refs: Sequence[FileRef]) -> list[FileRef]:
        return [ref for ref in self._find_unarchived(refs) if ref.game not in self._full_games]

    def _find_unarchived(self, refs: Sequence[FileRef]) -> list[FileRef]:
        leader = current_leader(self._node.state)
        unarchived = (ref for ref in refs if ref.sha256 not in self._archived)
        return [ref for ref in unarchived if leader is None or self._has_attempts_left(ref, leader)]

    def _has_attempts_left(self, ref: FileRef, node: str) -> bool:
        return self._failures.get((ref.sha256, node), 0) < ATTEMPTS_MAX

    async def _copy_to_peer(self, refs: Iterable[FileRef], peer: str) -> None:
        for ref in refs:
            try:
                await self._offer_shard(ref, peer)
            except CallError as error:
                self._record_failure(ref, peer, error)
                return
            self._copied_to[ref.sha256] = peer
            self._copy_budget.spend(ref.size_bytes, self._node.clock())

    async def _archive_on_leader(self, refs: Sequence[FileRef], guests: int, *, is_leaving: bool) -> None:
        """Offer shards to the leader, and schedule the next offer so that all `guests` share its archive rate."""
        leader = current_leader(self._node.state)
        if leader is None or leader in self._retry_at:
            return
        for ref in refs:
            try:
                await self._offer_shard(ref, leader)
            except CallError as error:
                if not (isinstance(error, CallRefusedError) and ARCHIVE_FULL_DETAIL in error.details):
                    self._record_failure(ref, leader, error)
                elif is_leaving:
                    self._full_games.add(ref.game)
                return
            finally:
                pause_s = max(ARCHIVE_S, ref.size_bytes / (ARCHIVE_LOAD * ARCHIVE_BYTES_S))
                self._archive_at = self._node.clock() + guests * pause_s
            self._full_games.discard(ref.game)
            self._archived.add(ref.sha256)

    async def _offer_shard(self, ref: FileRef, node: str) -> None:
        """Have a node copy a shard. Raises CallError if it does not."""
        body = ref.model_dump_json().encode()
        await self._files.calls.request(
            node, "POST", "/cluster/shards", body, timeout_s=OFFER_S, bytes_max=RESPONSE_BYTES_MAX
        )

    def _record_failure(self, ref: FileRef, node: str, error: CallError) -> None:
        self._failures[ref.sha256, node] = self._failures.get((ref.sha256, node), 0) + 1
        self._retry_at[node] = self._node.clock() + RETRY_S
        if self._has_attempts_left(ref, node):
            logger.info("shard %s was not copied: %s", ref.stem, error)
        else:
            logger.warning("shard %s was not copied in %d attempts: %s", ref.stem, ATTEMPTS_MAX, error)


def _find_replica_peer(alive: LiveNodes) -> str | None:
    return min(alive.guest_ring.successors([alive.me]), default=None)
