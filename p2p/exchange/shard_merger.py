"""SHARD_MERGER: merges this node's shards, and deletes those whose games it has found in merged ones.

Selfplay writes a shard every half minute or more often, so that no game is lost. After months they would be hundreds of
thousands, which every node lists. A child process merges them, because it decompresses and packs games.

Merged shards replace their parts at once, but a training that has begun before may have parts in its window. It needs
them too if it moves to another node, so they are deleted when it has ended.
"""

import asyncio
import logging
import sys
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from math import inf

from managers.files.shard_table import ShardTable
from managers.runtime.every import every
from managers.runtime.node_folder import NodeFolder
from managers.runtime.service import Beat, Service
from managers.state.cluster_state import ClusterState
from managers.state.proposer import Clock
from p2p.exchange.merged_parts import MergedParts
from p2p.exchange.peer_manifests import PeerManifests
from p2p.exchange.replicas import LivingNodes, merged_shards
from ringrift_core.selfplay.manifest import PARTS_MAX
from ringrift_core.selfplay.merge_limits import is_due

COMMAND = (sys.executable, "-P", "-m", "ringrift_core.selfplay")
LOOK_S = 300.0
AGE_S = 1800.0  # of shards that are merged; by then other nodes have copied them
NEW_PART = 20  # with many shards a merge, which reads all their manifests, waits until a 20th of them can be merged
MERGE_S = 3600.0  # for all shards of a configuration

logger = logging.getLogger(__name__)


class ShardMerger:
    """Keeps the number of shards on one node small."""

    def __init__(
        self,
        folder: NodeFolder,
        table: ShardTable,
        peers: PeerManifests,
        alive: Callable[[], LivingNodes],
        clock: Clock,
        state: Callable[[], ClusterState],
        parts: MergedParts,
        command: Sequence[str] = COMMAND,
    ) -> None:
        """`command` starts the child process, with its arguments appended."""
        self._folder = folder
        self._table = table
        self._peers = peers
        self._alive = alive
        self._clock = clock
        self._state = state
        self._parts = parts
        self._command = tuple(command)
        self._replaced_at: dict[str, float] = {}  # when this node has first seen that a shard is in a merged one
        self._left: dict[str, int] = {}  # old shards that the last merge could not use, by configuration

    @property
    def service(self) -> Service:
        """The service that looks every LOOK_S."""
        return Service(name="SHARD_MERGER", run=self._run, progress_s=2 * MERGE_S)

    async def merge_old(self) -> None:
        """Merge old shards where there are enough of them, and delete those that merged ones have replaced."""
        mine = await self._table.refs()
        before = self._clock() - AGE_S
        alive = self._alive()
        merged = merged_shards(mine, self._peers.holders_by_digest("shard", among=alive.neighbours), alive)
        there = {stem for ref, _ in merged if ref.sha256 not in self._parts.false for stem in ref.parts}
        for game in sorted({ref.game for ref in mine}):
            own = [ref for ref in mine if ref.game == game and ref.own]
            newest = max((ref.at for ref in own), default=0)
            due = [ref for ref in own if not ref.parts and is_due(ref.rows, ref.at, newest, before)]
            count = sum(ref.stem not in there for ref in due)
            if count >= self._left.get(game, 0) + max(PARTS_MAX, len(own) // NEW_PART):
                self._left[game] = count - PARTS_MAX * await self._merge(game, before)
        now = self._clock()
        self._replaced_at = {stem: self._replaced_at.get(stem, now) for stem in there}
        useless = [ref for ref in mine if self._replaced_at.get(ref.stem, inf) < self._oldest_training(ref.game)]
        await asyncio.to_thread(self._table.delete, await self._parts.found(useless, merged))

    def _oldest_training(self, game: str) -> float:
        """When the oldest training that has not ended was queued; infinity if there is none."""
        return min((job.queued_at for job in self._state().jobs.of_game(game, "training")), default=inf)

    async def _run(self, beat: Beat) -> None:
        await every(LOOK_S, self.merge_old, timeout_s=2 * MERGE_S, beat=beat)

    async def _merge(self, game: str, before: float) -> int:
        """Merge the shards of a configuration that were made before a time; returns how many merged ones there are."""
        process = await asyncio.create_subprocess_exec(
            *self._command, str(self._folder.shards(game)), datetime.fromtimestamp(before, UTC).isoformat(),
            stdin=asyncio.subprocess.DEVNULL, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.PIPE,
        )  # fmt: skip
        try:
            async with asyncio.timeout(MERGE_S):
                out, errors = await process.communicate()
        finally:
            if process.returncode is None:
                process.kill()
        if process.returncode:
            logger.warning("SHARD_MERGER: %s: %s", game, errors.decode(errors="replace").strip()[-500:])
            return 0
        return int(out)
