"""SHARD_MERGER: merges this node's shards, and deletes those whose games it has found in merged ones.

Selfplay writes a shard every half minute or more often, so that no game is lost. After months they would be hundreds of
thousands, which every node lists. A child process merges them, because it decompresses and packs games.

Merged shards replace their parts at once, but a training that has begun before may have parts in its window. It needs
them too if it moves to another node, so they are deleted when it has ended. What a merged shard says of its parts is
only a claim of the node that made it, so it is first compared with the parts that are here.
"""

import asyncio
import logging
import sys
from collections.abc import Sequence
from datetime import UTC, datetime
from math import inf

from managers.files.file_ref import FileRef
from managers.runtime.child_processes import run_child_async
from managers.runtime.condition import ConditionType
from managers.runtime.duties import DutySpec
from managers.runtime.every import periodic_service
from p2p.exchange.audits.verifying_fetcher import VerifyingShardFetcher
from p2p.exchange.context import FileExchangeContext
from p2p.exchange.replication.placement import durable_merged_shards
from p2p.exchange.shard_reader import ShardReaderProcess
from p2p.exchange.transfer.download_installer import find_local_file
from p2p.exchange.transfer.parallel_download import FetchError
from ringrift_core.audit.reader_messages import ShardCheckRequest
from ringrift_core.errors import StorageError
from ringrift_core.selfplay.merge_policy import is_merge_due
from ringrift_core.selfplay.shard_manifest import PARTS_MAX

COMMAND = (sys.executable, "-P", "-m", "ringrift_core.selfplay")
POLL_S = 300.0
AGE_S = 1800.0  # shards are merged at this age, by which other nodes have copied them
NEW_PART = 20  # a merge reads all manifests, so with many shards it waits until 1/20 of them can be merged
MERGE_S = 3600.0  # timeout for merging all shards of a configuration
READ_MAX = 100  # merged shards that are compared with their parts in one pass
BAD_MERGES_MAX = 10_000  # merged shards that are remembered because they lack games
MERGING = DutySpec(
    "merging",
    ConditionType.CLEANUP_STALLED,
    "Merging shards",
    "Small files are piling up. Check this node's disk, and run `ringrift shards check` on its shards.",
)

logger = logging.getLogger(__name__)


class ShardMerger:
    """Keeps the number of shards on one node small."""

    def __init__(self, files: FileExchangeContext, source: VerifyingShardFetcher, reader: ShardReaderProcess) -> None:
        self._files = files
        self._node = files.node
        self._source = source
        self._reader = reader
        # When this node first saw each shard listed as a part of a merged shard.
        self._replaced_at: dict[str, float] = {}
        self._left: dict[str, int] = {}  # old shards that the last merge could not use, by configuration
        self._duty = self._node.duties.register(MERGING, MERGE_S + 2 * POLL_S)
        self.service = periodic_service("SHARD_MERGER", POLL_S, self.run_pass, timeout_s=2 * MERGE_S)

    async def run_pass(self) -> None:
        """Merge old shards where there are enough of them, and delete those that merged ones have replaced."""
        with self._duty.track_attempt():
            await self._merge_old_shards()

    async def _merge_old_shards(self) -> None:
        if self._files.policy.is_audited_guest(self._node.name):  # its shards are packed when written, and soon deleted
            return
        local_refs = await self._files.table.list_shards()
        cutoff_at = self._node.clock() - AGE_S
        alive = self._files.live_nodes().without_audited_guests
        holders = self._files.peers.holders_by_digest("shard", among=alive.polled_neighbours)
        merged = durable_merged_shards(local_refs, holders, alive, self._files.table.false_merges)
        replaced = {stem for ref, _ in merged for stem in ref.parts}

        for game in sorted({ref.game for ref in local_refs}):
            own_refs = [ref for ref in local_refs if ref.game == game and ref.own]
            newest = max((ref.at for ref in own_refs), default=0)
            due_refs = [ref for ref in own_refs if not ref.parts and is_merge_due(ref.rows, ref.at, newest, cutoff_at)]
            mergeable_count = sum(ref.stem not in replaced for ref in due_refs)
            has_enough = mergeable_count >= self._left.get(game, 0) + max(PARTS_MAX, len(own_refs) // NEW_PART)
            if not has_enough:
                continue
            merged_count = await self._run_merge_process(game, cutoff_at)
            if merged_count is not None:
                self._left[game] = mergeable_count - PARTS_MAX * merged_count

        # A part may go once every training that was queued before its replacement has ended.
        now = self._node.clock()
        self._replaced_at = {stem: self._replaced_at.get(stem, now) for stem in replaced}
        deletable = {
            ref.stem: ref
            for ref in local_refs
            if self._replaced_at.get(ref.stem, inf) < self._oldest_active_training_at(ref.game)
        }

        # Delete only those parts whose games really are in the merged shard.
        merges_to_check = [(ref, nodes) for ref, nodes in merged if not deletable.keys().isdisjoint(ref.parts)]
        contained_parts = list[FileRef]()
        for ref, nodes in merges_to_check[:READ_MAX]:
            parts = [deletable[stem] for stem in ref.parts if stem in deletable]
            contained_parts += await self._find_parts_in_merged(ref, nodes, parts)
        await asyncio.to_thread(self._files.table.delete, contained_parts)

    def _oldest_active_training_at(self, game: str) -> float:
        """Return when the oldest training that has not ended was queued, or infinity if there is none."""
        jobs = (*self._node.state.jobs.active_for_game(game, "training"), *self._node.jobs.training_jobs)
        return min((job.queued_at for job in jobs if job.game == game), default=inf)

    async def _find_parts_in_merged(
        self, merged: FileRef, nodes: list[str], parts: Sequence[FileRef]
    ) -> Sequence[FileRef]:
        """Return the parts whose games are all in a merged shard, which is fetched from `nodes` if it is not here."""
        local_path = await asyncio.to_thread(find_local_file, self._node.folder, merged.sha256, "shard", merged.game)
        paths = tuple(filter(None, (self._files.table.find_path(part.sha256) for part in parts)))
        try:
            path = await self._source.fetch(merged, {merged.sha256: [(node, merged) for node in nodes]}, ())
            response = await self._reader.query(ShardCheckRequest(shard=path, parts=paths))
        except (FetchError, StorageError) as error:
            logger.info("SHARD_MERGER: keeping the parts of merged shard %s for now: %s", merged.stem, error)
            return ()
        if local_path is None:  # the merged shard was fetched only for this check
            await asyncio.to_thread(self._files.table.delete, [merged])

        contained_parts = [part for part in parts if part.stem in response.found]
        if len(contained_parts) < len(parts):
            if len(self._files.table.false_merges) < BAD_MERGES_MAX:
                self._files.table.false_merges.add(merged.sha256)
            logger.warning(
                "SHARD_MERGER: merged shard %s of %s is missing games from %d shards that it lists; keeping "
                "those shards: %s",
                *(merged.stem, ", ".join(nodes), len(parts) - len(contained_parts), response.problem or "they differ"),
            )
        return contained_parts

    async def _run_merge_process(self, game: str, before: float) -> int | None:
        """Merge a game's shards from before a time. Returns the number of merged shards, or None after a failure."""
        command = [*COMMAND, str(self._node.folder.shards(game)), datetime.fromtimestamp(before, UTC).isoformat()]
        process = await run_child_async(command, MERGE_S, is_worker=True)
        if process.returncode:
            output = process.stderr.strip() or f"exit code {process.returncode}"
            logger.warning("SHARD_MERGER: %s: %s", game, output[-500:])
            self._duty.record_failure(output.splitlines()[-1])
            return None
        return int(process.stdout)
