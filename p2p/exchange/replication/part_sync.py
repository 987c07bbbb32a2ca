"""PART_SYNC: fetches the parts of this node's gauntlets that other nodes have played.

Each gauntlet has an offer (evaluation/gate/offer_file.py): the parts that other nodes are playing, and the
finished files that are here. A part that cannot be fetched is not offered, so this node plays it.
"""

import asyncio
import logging
from collections.abc import Iterator
from pathlib import Path

from managers.deciders.scheduling.gauntlet_parts import find_gauntlet_part_jobs
from managers.runtime.every import periodic_service
from managers.state.cluster_state import ClusterState
from managers.state.records.jobs import ASSIGNED, Job
from managers.state.records.tasks import GauntletPartOutcome, GauntletPartTask
from p2p.exchange.context import FileExchangeContext
from p2p.exchange.transfer.download_installer import destination_path
from p2p.exchange.transfer.parallel_download import FetchError
from ringrift_core.errors import StorageError
from ringrift_core.evaluation.gate import offer_file
from ringrift_core.game.config_key import CONFIG_KEYS

PASS_S = 1.0
STEP_S = 300.0  # timeout of one pass, including its fetches
FETCH_S = 10.0  # timeout for one part, so that a hanging node delays no other
TRIES_MAX = 5  # attempts to fetch one part
CLEAN_PASSES = 60  # passes between two removals of files that nobody needs

logger = logging.getLogger(__name__)


class GauntletPartFetcher:
    """Fetches finished parts from other nodes, and tells this node's gauntlets which parts they need not play."""

    def __init__(self, files: FileExchangeContext) -> None:
        self._files = files
        self._node = files.node
        self._offers: dict[str, offer_file.DelegatedChunkList] = {}  # as last written, by gauntlet
        self._tries: dict[str, int] = {}  # failed fetches, by digest
        self._passes = 0
        self.service = periodic_service("PART_SYNC", PASS_S, self.fetch_missing, timeout_s=STEP_S)

    async def fetch_missing(self) -> int:
        """Fetch the finished parts of this node's gauntlets, and return how many files arrived."""
        state = self._node.state
        fetched = 0
        gauntlets = [job for job in state.jobs.on(self._node.name) if job.kind == "gauntlet"]
        self._offers = {job.id: self._offers[job.id] for job in gauntlets if job.id in self._offers}
        needed = {_part_digest(part) for job in gauntlets for part in find_gauntlet_part_jobs(state, job)}
        self._tries = {digest: tries for digest, tries in self._tries.items() if digest in needed}

        for job in gauntlets:
            parts = find_gauntlet_part_jobs(state, job)
            await self._write_part_list(job, parts)
            missing = [part for part in parts if await asyncio.to_thread(self._is_missing, part)]
            arrived = await asyncio.gather(*map(self._try_fetch, missing))
            if missing:
                await self._write_part_list(job, parts)
            fetched += sum(arrived)

        self._passes += 1
        if self._passes % CLEAN_PASSES == 0:
            await asyncio.to_thread(self.delete_stale_parts, self._node.state)
        return fetched

    def delete_stale_parts(self, state: ClusterState) -> int:
        """Remove the parts of gauntlets that have ended, and return how many. Works on the disk."""
        if any(job.kind == "part" for job in state.jobs.on(self._node.name)):
            return 0  # a part may have been written that is not in the state yet
        active = (job for job in state.jobs.active.values() if job.kind == "gauntlet")
        needed = {self._part_path(part) for job in active for part in find_gauntlet_part_jobs(state, job)}
        stored = (path for game in CONFIG_KEYS for path in self._node.folder.parts(str(game)).glob("*"))
        stale = [path for path in stored if path not in needed]
        for path in stale:
            path.unlink(missing_ok=True)
        return len(stale)

    async def _write_part_list(self, job: Job, parts: tuple[Job, ...]) -> None:
        """Update a gauntlet's offer file, if its list of delegated parts has changed."""
        delegated_parts = await asyncio.to_thread(lambda: tuple(self._list_delegated_parts(parts)))
        offer = offer_file.DelegatedChunkList(parts=delegated_parts[-offer_file.PARTS_MAX :])
        path = self._node.folder.offered_parts(job.id)
        if offer == self._offers.get(job.id) or not await asyncio.to_thread(path.parent.exists):
            return
        try:
            await asyncio.to_thread(offer_file.write_delegated_chunks, path, offer)
        except StorageError as error:
            logger.warning(
                "PART_SYNC: %s cannot share its games with other nodes and is playing them all itself: %s",
                job.id,
                error,
            )
            return
        self._offers[job.id] = offer

    def _list_delegated_parts(self, parts: tuple[Job, ...]) -> Iterator[offer_file.DelegatedChunk]:
        for part in parts:
            assert isinstance(part.task, GauntletPartTask), "they are parts"
            path = self._part_path(part)
            is_here = path is not None and path.exists()
            if is_here or part.status in ASSIGNED or self._can_fetch(part):
                task = part.task
                file = str(path) if is_here else None
                yield offer_file.DelegatedChunk(row=task.row, first=task.first, last=task.last, file=file)

    def _part_path(self, part: Job) -> Path | None:
        digest = _part_digest(part)
        return None if digest is None else destination_path(self._node.folder, digest, "part", part.game)

    def _is_missing(self, part: Job) -> bool:
        path = self._part_path(part)
        return path is not None and not path.exists()

    def _can_fetch(self, part: Job) -> bool:
        digest = _part_digest(part)
        return digest is not None and part.node in self._files.live_peers() and self._tries.get(digest, 0) < TRIES_MAX

    async def _try_fetch(self, part: Job) -> bool:
        digest = _part_digest(part)
        holder = part.node
        if digest is None or holder is None or not self._can_fetch(part):
            return False
        try:
            async with asyncio.timeout(FETCH_S):
                await self._files.fetcher.fetch(digest, "part", part.game, [holder])
        except (FetchError, StorageError, TimeoutError) as error:
            self._tries[digest] = self._tries.get(digest, 0) + 1
            logger.info("PART_SYNC: %s: %s", part.id, error)
            return False
        return True


def _part_digest(part: Job) -> str | None:
    """Return the digest of a finished part's file, or None before it is finished."""
    return part.outcome.sha256 if isinstance(part.outcome, GauntletPartOutcome) else None
