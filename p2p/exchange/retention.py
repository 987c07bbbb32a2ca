"""SHARD_RETENTION: deletes old games when the disk gets full, so that a node can learn for months.

Only games that training can no longer need are deleted, oldest first, and first those that other nodes hold too. The
counts in the state remember them.
"""

import asyncio
import logging
import shutil
from collections.abc import Callable, Collection, Iterable, Mapping

from config.schema import Settings
from managers.files.ref import Ref
from managers.files.shard_table import ShardTable
from managers.runtime.every import every
from managers.runtime.node_folder import NodeFolder
from managers.runtime.service import Beat, Service
from managers.state.members import is_guest
from p2p.exchange.peer_manifests import PeerManifests
from ringrift_core.training.window_size import window_rows

LOOK_S = 60.0
LOOK_TIMEOUT_S = 600.0
GB = 1_000_000_000
SPARE_GB = 3.0  # more than `node.disk_floor_gb`, below which the node would stop working
FREED_GB = 2.0  # beyond that, so that not every look deletes a few files
WINDOWS = 2.0  # times the rows of the present window, which grows

logger = logging.getLogger(__name__)


class Retention:
    """Keeps some space on the disk of one node."""

    def __init__(
        self,
        settings: Settings,
        folder: NodeFolder,
        table: ShardTable,
        peers: PeerManifests,
        rows_made: Callable[[str], int],
        free: Callable[[], int] | None = None,
    ) -> None:
        """`rows_made` gives the rows of a configuration that the whole cluster has ever made.

        `free` gives the free bytes of the disk.
        """
        self._wanted = lowest_free_bytes(settings)
        self._table = table
        self._peers = peers
        self._rows_made = rows_made
        self._deleted_until = table.deleted_until  # so that none is fetched back
        self._free = free or (lambda: free_bytes(folder))

    @property
    def service(self) -> Service:
        """The service that looks every LOOK_S."""
        return Service(name="SHARD_RETENTION", run=self._run, progress_s=2 * LOOK_TIMEOUT_S)

    async def delete_old(self) -> None:
        """Delete old games if the disk has too little space."""
        free = await asyncio.to_thread(self._free)
        if free >= self._wanted:
            return
        mine = await self._table.refs()
        listed = self._peers.holders_by_digest("shard")
        elsewhere = {sha256 for sha256, found in listed.items() if not is_guest(found[0][0])}
        chosen, missing = list[Ref](), self._wanted + FREED_GB * GB - free
        for ref in unneeded(mine, elsewhere, {game: self._rows_made(game) for game in {it.game for it in mine}}):
            if missing <= 0:
                break
            chosen.append(ref)
            missing -= ref.size_bytes
            self._deleted_until[ref.game] = max(ref.at, self._deleted_until.get(ref.game, 0))
        if chosen:
            freed = await asyncio.to_thread(self._table.delete, chosen)
            logger.info("SHARD_RETENTION: the disk is nearly full; deleted %.1f GB of old games", freed / GB)

    async def _run(self, beat: Beat) -> None:
        await every(LOOK_S, self.delete_old, timeout_s=LOOK_TIMEOUT_S, beat=beat)


def lowest_free_bytes(settings: Settings) -> int:
    """How much of the disk should stay free; below that, old files are deleted."""
    return int((settings.node.disk_floor_gb + SPARE_GB) * GB)


def free_bytes(folder: NodeFolder) -> int:
    """The free space on the disk of a node's folder."""
    return shutil.disk_usage(folder.root).free


def unneeded(mine: Iterable[Ref], elsewhere: Collection[str], rows_made: Mapping[str, int]) -> list[Ref]:
    """The shards that are older than any window of a training, in the order in which to delete them.

    `elsewhere`: digests that other nodes hold; `rows_made`: by configuration, by the whole cluster.
    """
    left = {game: WINDOWS * window_rows(rows) for game, rows in rows_made.items()}
    newest_first, old = sorted(mine, key=lambda it: it.order), list[Ref]()
    merged = {stem for ref in newest_first for stem in ref.parts}
    for ref in newest_first:
        if left[ref.game] <= 0:
            old.append(ref)
        left[ref.game] -= 0 if ref.stem in merged else ref.rows
    return sorted(old, key=lambda it: (it.sha256 not in elsewhere, it.at))
