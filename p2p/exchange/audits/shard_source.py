"""GuestShardSource: lists the recent shards of audited guests, and fetches them without replaying them.

Training runs replay the games that they read, and audits check how the games were played. So here a shard only has to
match its listing and a job. Each copy records its producer, so that it can be deleted if that guest is withdrawn.
"""

import asyncio
import logging
from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Annotated

from pydantic import Field, ValidationError

from managers.files.file_ref import BasePeerMessage, FileRef
from managers.runtime.token_bucket import TokenBucket
from p2p.exchange.audits.shard_acceptance import is_auditable, matches_advertised_ref, replay_window_start
from p2p.exchange.context import FileExchangeContext
from p2p.exchange.transfer.parallel_download import FetchError
from p2p.transport.client.signed_calls import CallError
from ringrift_core.errors import StorageError
from ringrift_core.selfplay.shard_manifest import ShardManifest
from ringrift_core.units import HOUR_S

LISTED_MAX = 2000  # a guest lists at most this many of its newest shards
LIST_BYTES_MAX = 1000 * LISTED_MAX
LIST_S = 10.0
LISTS_AT_ONCE = 32
ALL_LISTS_S = 60.0
# An own node archives a sample of the games: for backups, for distillation, and for after the last rental.
ARCHIVE_BYTES_S = 125_000
ARCHIVE_BURST_BYTES = 64_000_000  # about two million samples
# Guests that leave hand over this much more of each game per hour: its newest million samples, for the next rental.
HANDOVER_BYTES = 32_000_000
ARCHIVE_FILE_BYTES = 250_000  # each shard is charged at least this much, which limits the number of files
ARCHIVE_FULL_DETAIL = "archive_full"  # the refusal of an offer has this detail if the archive is at its rate limit

logger = logging.getLogger(__name__)


class ShardListing(BasePeerMessage):
    """Shards of an audited guest, newest first: its own, and its copies of those whose producers are gone."""

    refs: Annotated[tuple[FileRef, ...], Field(max_length=LISTED_MAX)] = ()


class GuestShardSource:
    """Audited guests as a source of shards."""

    def __init__(self, files: FileExchangeContext) -> None:
        self._files = files
        self._node = files.node
        self._archive = TokenBucket(ARCHIVE_BYTES_S, ARCHIVE_BURST_BYTES)
        self._handovers = defaultdict[str, TokenBucket](lambda: TokenBucket(HANDOVER_BYTES / HOUR_S, HANDOVER_BYTES))

    def is_archive_full(self, game: str, guest: str) -> bool:
        """Whether this node has archived as many shards as its rate limits allow for now."""
        return not self._choose_archive_budget(game, guest).fill_fraction(self._node.clock())

    def _choose_archive_budget(self, game: str, guest: str) -> TokenBucket:
        is_leaving = guest in self._files.live_nodes().draining
        if is_leaving and self._handovers[game].fill_fraction(self._node.clock()):
            return self._handovers[game]
        return self._archive

    async def list_local(self, game: str | None, after: int) -> list[FileRef]:
        """Return this node's shards made at or after a time: its own, and its copies from guests that are gone."""
        alive = self._files.live_nodes().nodes
        recent = (ref for ref in await self._files.table.list_shards() if ref.at >= after and game in {None, ref.game})
        return [ref for ref in recent if ref.own or (ref.guest is not None and ref.guest not in alive)]

    async def fetch_shard_listing(self, guest: str, path: str, method: str = "GET") -> list[FileRef]:
        """Return the usable shards that a guest lists, with each one's producer in `FileRef.guest`.

        Raises CallError if the guest sends no valid list.
        """
        content = await self._files.calls.request(guest, method, path, timeout_s=LIST_S, bytes_max=LIST_BYTES_MAX)
        try:
            listing = ShardListing.model_validate_json(content)
        except ValidationError:
            raise CallError(guest, "its list of shards is invalid") from None
        now = self._node.clock()
        return [_tag_with_guest(guest, ref) if ref.own else ref for ref in listing.refs if is_auditable(ref, now)]

    async def list_replay_window(self, game: str) -> dict[str, list[tuple[str, FileRef]]]:
        """Return the shards of the other audited guests that a training may read, with their holders, by digest."""
        alive = self._files.live_nodes()
        state = self._node.state
        withdrawn = self._files.withdrawn
        pending = {guest for guest in alive.audited - {alive.me} if guest not in withdrawn}
        departed = set(filter(self._files.policy.may_report_game_count, state.learner(game).data.keys() - alive.nodes))
        path = f"/cluster/shards?game={game}&after={int(replay_window_start(state, game))}"
        slots = asyncio.Semaphore(LISTS_AT_ONCE)
        holders: dict[str, list[tuple[str, FileRef]]] = {}

        async def add(guest: str) -> None:
            async with slots:
                with suppress(CallError):  # it stays pending
                    for ref in await self.fetch_shard_listing(guest, path):
                        if ref.game == game and (ref.own or ref.guest in departed):
                            holders.setdefault(ref.sha256, []).append((guest, ref))
                    pending.remove(guest)

        with suppress(TimeoutError):
            async with asyncio.timeout(ALL_LISTS_S):
                await asyncio.gather(*map(add, sorted(pending)))
        if pending:
            count = len(pending)
            logger.warning("training without the games of %d unreachable guests, such as %s", count, min(pending))
        return holders

    async def fetch(self, ref: FileRef, holders: Sequence[str]) -> None:
        """Fetch a shard that the guest `ref.guest` has produced. Raises FetchError or StorageError if that fails."""

        async def validate(_path: Path, manifest: bytes) -> None:
            if problem := self.find_manifest_mismatch(ref, ShardManifest.parse(manifest)):
                raise FetchError(f"shard {ref.stem} of {ref.guest} was discarded: {problem}")

        await self._files.fetcher.fetch(ref.sha256, "shard", ref.game, holders, ref, read=validate)

    def find_manifest_mismatch(self, ref: FileRef, manifest: ShardManifest) -> str:
        """Return why a shard does not match its listing or any job, or "" if it matches both."""
        if not matches_advertised_ref(ref, manifest):
            return "it does not match its node's file list"
        return self._files.requested_selfplay().mismatch_reason(ref.guest or "", manifest)

    async def accept_shard_offer(self, ref: FileRef, guest: str) -> bool:
        """Copy a shard that an audited guest has written. Returns whether this node now has it."""
        now = self._node.clock()
        if guest in self._files.withdrawn or not is_auditable(ref, now):
            return False
        # This node is the archive, whose intake is rate-limited.
        if not self._files.policy.is_audited_guest(self._node.name):
            if self.is_archive_full(ref.game, guest):
                return False
            self._choose_archive_budget(ref.game, guest).spend(max(ARCHIVE_FILE_BYTES, ref.size_bytes), now)
        try:
            await self.fetch(_tag_with_guest(guest, ref), [guest])
        except (FetchError, StorageError) as error:
            logger.warning("cannot copy a shard of %s: %s", guest, error)
            return False
        self._node.events.publish_games_copied(ref.game, ref.games)
        return True


def _tag_with_guest(guest: str, ref: FileRef) -> FileRef:
    return ref.model_copy(update={"guest": guest})
