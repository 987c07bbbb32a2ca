"""SHARD_RETENTION: deletes old games when the disk gets full, so that a node can learn for months.

Only games that training no longer needs are deleted: first those that other nodes hold too, and oldest first. They
still count in the state's totals. An audited guest is not an archive: it deletes shards as soon as they leave the
replay window, and newer copies too if its disk is small.
"""

import asyncio
import logging
import shutil
from collections.abc import Collection, Iterable, Mapping
from types import MappingProxyType

from managers.files.file_ref import FileRef
from managers.local_node import LocalNode
from managers.runtime.condition import ConditionType
from managers.runtime.duties import DutySpec
from managers.runtime.every import periodic_service
from p2p.exchange.audits.shard_acceptance import replay_window_start
from p2p.exchange.context import FileExchangeContext
from ringrift_core.training.replay_window.window_size import reachable_samples
from ringrift_core.units import GB

POLL_S = 60.0
POLL_TIMEOUT_S = 600.0
SPARE_GB = 3.0  # free space that is kept above `node.disk_floor_gb`, where the node would stop working
FREED_GB = 2.0  # this much more is freed, so that not every pass deletes a few files
WINDOWS = 2.0  # this many times the present replay window is kept, because the window grows
DEADLINE_S = 1800.0
GAME_RETENTION = DutySpec(
    "game_retention",
    ConditionType.CLEANUP_STALLED,
    "Deleting old games",
    "The disk may fill up. Check it, and the permissions of this node's data folder.",
)

logger = logging.getLogger(__name__)


class ShardRetention:
    """Keeps some space on the disk of one node."""

    def __init__(self, files: FileExchangeContext) -> None:
        self._files = files
        self._node = files.node
        self._duty = self._node.duties.register(GAME_RETENTION, DEADLINE_S)
        self.service = periodic_service("SHARD_RETENTION", POLL_S, self.run_pass, timeout_s=POLL_TIMEOUT_S)

    async def run_pass(self) -> None:
        """Delete old games if the disk has too little space."""
        with self._duty.track_attempt():
            await self._delete_old_shards()

    async def _delete_old_shards(self) -> None:
        shortage = await asyncio.to_thread(disk_shortage_bytes, self._node)
        if self._files.policy.is_audited_guest(self._node.name):
            await self._evict_shards_as_guest(shortage)
            return
        if shortage <= 0:
            return

        local_refs = await self._files.table.list_shards()
        listed = self._files.peers.holders_by_digest("shard")
        elsewhere = {sha256 for sha256, holdings in listed.items() if not self._node.state.is_guest(holdings[0][0])}
        chosen = list[FileRef]()
        bytes_to_free = shortage + FREED_GB * GB
        learners = [self._node.state.learner(game) for game in {shard.game for shard in local_refs}]
        samples_made = {learner.game: learner.total_data.rows for learner in learners}
        new_samples = {learner.game: learner.untrained_data.rows for learner in learners}
        for ref in find_expired_shards(local_refs, elsewhere, samples_made, new_samples):
            if bytes_to_free <= 0:
                break
            chosen.append(ref)
            bytes_to_free -= ref.size_bytes
            deleted_until = self._files.table.deleted_until  # so that none is fetched back
            deleted_until[ref.game] = max(ref.at, deleted_until.get(ref.game, 0))

        if chosen:
            freed_bytes = await asyncio.to_thread(self._files.table.delete, chosen)
            logger.info("SHARD_RETENTION: the disk is nearly full; deleted %.1f GB of old games", freed_bytes / GB)
            if not freed_bytes:
                self._duty.record_failure("the disk is nearly full, and no old shard could be deleted")

    async def _evict_shards_as_guest(self, shortage: int) -> None:
        table = self._files.table
        state = self._node.state
        # A training may have fetched shards that its window does not name yet.
        games_in_training = {job.game for job in self._node.jobs.training_jobs}
        local_refs = [ref for ref in await table.list_shards() if not ref.own or ref.stem in table.announced]
        starts = {game: replay_window_start(state, game, self._node.name) for game in {ref.game for ref in local_refs}}
        unused = [ref for ref in local_refs if ref.game not in games_in_training or ref.at < starts[ref.game]]
        chosen = choose_guest_evictions(unused, starts, shortage)
        await asyncio.to_thread(table.delete, chosen)
        if recent_count := sum(ref.at >= starts[ref.game] for ref in chosen):
            logger.warning(
                "SHARD_RETENTION: the disk is nearly full; deleting %d copies of recent shards", recent_count
            )


def choose_guest_evictions(mine: Iterable[FileRef], starts: Mapping[str, float], shortage: int) -> list[FileRef]:
    """Choose the shards that an audited guest deletes. `starts` has the start of each game's replay window.

    All shards from before the window go, and then the oldest copies until `shortage` bytes are freed. The guest's own
    shards in the window always stay.
    """
    chosen = list[FileRef]()
    for ref in sorted(mine, key=lambda shard: (shard.at >= starts[shard.game], shard.at)):
        if ref.at < starts[ref.game] or (shortage > 0 and not ref.own):
            chosen.append(ref)
            shortage -= ref.size_bytes
    return chosen


def disk_shortage_bytes(node: LocalNode) -> int:
    """Return how many bytes a node must free on its disk. The result is negative if it has space to spare."""
    return int((node.settings.node.disk_floor_gb + SPARE_GB) * GB) - shutil.disk_usage(node.folder.root).free


def find_expired_shards(
    mine: Iterable[FileRef],
    elsewhere: Collection[str],
    samples_made: Mapping[str, int],
    new_samples: Mapping[str, int] = MappingProxyType({}),
) -> list[FileRef]:
    """Return the shards that are older than any training's window, in the order in which to delete them.

    `elsewhere` has the digests that other nodes hold. `samples_made` has the cluster's total for each configuration,
    and `new_samples` those that no run has read yet.
    """
    samples_to_keep = {
        game: WINDOWS * reachable_samples(total, new_samples.get(game, 0)) for game, total in samples_made.items()
    }
    newest_first = sorted(mine, key=lambda shard: shard.newest_first_key)
    expired_refs = list[FileRef]()
    merged = {stem for ref in newest_first for stem in ref.parts}
    for ref in newest_first:
        if samples_to_keep[ref.game] <= 0:
            expired_refs.append(ref)
        if ref.stem not in merged:  # the samples of a part count with its merged shard
            samples_to_keep[ref.game] -= ref.rows
    return sorted(expired_refs, key=lambda shard: (shard.sha256 not in elsewhere, shard.at))
