"""SHARD_RETENTION: deletes old games when the disk gets full, so that a node can learn for months.

Only games that training no longer needs are deleted: first those that other nodes hold too, and oldest first. They
still count in the state's totals. An audited guest is not an archive: it deletes shards as soon as they leave the
replay window, and newer ones too if its disk is small.

A GPU writes 30,000 shards a day, and counting, listing and building a window take time for each. So an own node lists
only its newest LISTED_SAMPLES and what each game's next run will read. It sets the others aside until the disk is
full.
"""

import asyncio
import logging
import shutil
from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import islice
from pathlib import Path
from types import MappingProxyType

from managers.files.file_ref import FileRef
from managers.files.old_shards import OldShard, list_old_shards
from managers.files.shard_table import remove_shard
from managers.local_node import LocalNode
from managers.runtime.condition import ConditionType
from managers.runtime.duties import DutySpec
from managers.runtime.every import periodic_service
from managers.state.cluster_state import ClusterState
from managers.state.records.jobs import JobStatus
from p2p.exchange.audits.shard_acceptance import replay_window_start
from p2p.exchange.context import FileExchangeContext
from ringrift_core.game.config_key import CONFIG_KEYS
from ringrift_core.training.replay_window.window_size import next_window_samples, reachable_samples
from ringrift_core.units import GB

POLL_S = 60.0
POLL_TIMEOUT_S = 600.0
SPARE_GB = 3.0  # free space that is kept above `node.disk_floor_gb`, where the node would stop working
FREED_GB = 2.0  # this much more is freed, so that not every pass deletes a few files
WINDOWS = 2.0  # this many times the present replay window is kept, because the window grows
LISTED_SAMPLES = 60_000_000  # 1,000 full shards
LISTED_WINDOWS = 1.25  # less than WINDOWS, because setting shards aside loses nothing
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

        local_refs = await self._files.table.list_shards()
        listed = self._files.peers.holders_by_digest("shard")
        if surplus := await asyncio.to_thread(find_surplus_shards, local_refs, self._node.state):
            # A copy stays while its producer lists the shard, because that node may still wait to see the copy.
            awaited = {sha256 for sha256, holdings in listed.items() if any(ref.own for _, ref in holdings)}
            await asyncio.to_thread(self._files.table.set_aside, [ref for ref in surplus if ref.sha256 not in awaited])
            local_refs = await self._files.table.list_shards()
        copied_bytes = sum(ref.size_bytes for ref in local_refs if not ref.own)
        shortage -= await asyncio.to_thread(self._delete_shards_set_aside, copied_bytes, shortage)
        if shortage <= 0:
            return

        elsewhere = {sha256 for sha256, holdings in listed.items() if not self._node.state.is_guest(holdings[0][0])}
        chosen = list[FileRef]()
        bytes_to_free = shortage + FREED_GB * GB
        for ref in _find_expired_in_cluster(local_refs, self._node.state, elsewhere):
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

    def _delete_shards_set_aside(self, copied_bytes: int, shortage: int) -> int:
        """Delete the oldest copies beyond `exchange.shards_gb`, and more if the disk is full. Returns the bytes."""
        folder = self._node.folder
        games = list(map(str, CONFIG_KEYS))
        copies = list_old_shards(map(folder.fetched_shards, games))
        excess = copied_bytes + sum(copy.size_bytes for copy in copies) - self._node.settings.exchange.shards_gb * GB
        if shortage <= 0:
            return _delete_first(copies, excess)
        own = list_old_shards(map(folder.shards, games))
        return _delete_first(sorted(copies + own), shortage + FREED_GB * GB)

    async def _evict_shards_as_guest(self, shortage: int) -> None:
        table = self._files.table
        state = self._node.state
        # A training may have fetched shards that its window does not name yet.
        games_in_training = {job.game for job in self._node.jobs.training_jobs}
        local_refs = [ref for ref in await table.list_shards() if not ref.own or ref.stem in table.announced]
        starts = {game: replay_window_start(state, game, self._node.name) for game in {ref.game for ref in local_refs}}
        unused = [ref for ref in local_refs if ref.game not in games_in_training or ref.at < starts[ref.game]]
        chosen = choose_guest_evictions(unused, starts, shortage)
        if shortage > sum(ref.size_bytes for ref in chosen):  # while a run is stuck, the start of the window is too
            own_refs = [ref for ref in local_refs if ref.own and ref.at >= starts[ref.game]]
            chosen += _find_expired_in_cluster(own_refs, state)
        await asyncio.to_thread(table.delete, chosen)
        if recent_count := sum(ref.at >= starts[ref.game] for ref in chosen):
            logger.warning("SHARD_RETENTION: the disk is nearly full; deleting %d recent shards", recent_count)


def _delete_first(shards: Iterable[OldShard], wanted_bytes: float) -> int:
    """Delete shards in their order until enough bytes are freed, and return how many were."""
    freed_bytes = 0
    for shard in shards:
        if freed_bytes >= wanted_bytes:
            break
        remove_shard(Path(shard.arrays))
        freed_bytes += shard.size_bytes
    return freed_bytes


def find_surplus_shards(refs: Sequence[FileRef], state: ClusterState) -> list[FileRef]:
    """Return the shards that are neither among the newest LISTED_SAMPLES nor needed for the next runs."""
    beyond = set[str]()
    samples = 0
    for ref in sorted(refs, key=lambda shard: shard.newest_first_key):
        if samples >= LISTED_SAMPLES:
            beyond.add(ref.sha256)
        samples += ref.rows
    if not beyond:
        return []
    samples_to_keep = {game: LISTED_WINDOWS * _count_next_window(state, game) for game in {ref.game for ref in refs}}
    return [ref for ref in _find_older_shards(refs, samples_to_keep) if ref.sha256 in beyond]


def _count_next_window(state: ClusterState, game: str) -> int:
    """Count the present samples that a game's next run reads, if it waits for as many new ones as the last run did."""
    learner = state.learner(game)
    runs = (job.task for job in state.jobs.finished_for_game(game, "training") if job.status is JobStatus.SUCCEEDED)
    earlier_rows = next((run.rows_made for run in islice(runs, 1, None) if run.kind == "training"), 0)
    return next_window_samples(
        learner.total_data.rows, learner.untrained_data.rows, learner.trained_rows - earlier_rows
    )


def _find_expired_in_cluster(
    refs: Sequence[FileRef], state: ClusterState, elsewhere: Collection[str] = ()
) -> list[FileRef]:
    learners = [state.learner(game) for game in {ref.game for ref in refs}]
    samples_made = {learner.game: learner.total_data.rows for learner in learners}
    new_samples = {learner.game: learner.untrained_data.rows for learner in learners}
    return find_expired_shards(refs, elsewhere, samples_made, new_samples)


def choose_guest_evictions(mine: Iterable[FileRef], starts: Mapping[str, float], shortage: int) -> list[FileRef]:
    """Choose the shards that an audited guest deletes. `starts` has the start of each game's replay window.

    All shards from before the window go, and then the oldest copies until `shortage` bytes are freed. The guest's own
    shards in the window stay.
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
    expired_refs = _find_older_shards(mine, samples_to_keep)
    return sorted(expired_refs, key=lambda shard: (shard.sha256 not in elsewhere, shard.at))


def _find_older_shards(refs: Iterable[FileRef], samples_to_keep: Mapping[str, float]) -> list[FileRef]:
    """Return the shards beyond so many of each game's newest samples."""
    samples_left = dict(samples_to_keep)
    newest_first = sorted(refs, key=lambda shard: shard.newest_first_key)
    older_refs = list[FileRef]()
    merged = {stem for ref in newest_first for stem in ref.parts}
    for ref in newest_first:
        if samples_left[ref.game] <= 0:
            older_refs.append(ref)
        if ref.stem not in merged:  # the samples of a part count with its merged shard
            samples_left[ref.game] -= ref.rows
    return older_refs
