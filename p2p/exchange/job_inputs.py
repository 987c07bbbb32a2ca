"""ExchangeInputs: fetches the nets and shards that a job needs and this node lacks, before the job starts.

A job cannot start without its nets. A training that started elsewhere continues from its last copied state
(run_mover.py) and gets the shards of its window; if one of them is lost it starts over. A new training gets the shards
that it will choose (`ringrift_core/training/shard_choice.py`); one that no node can send is left out with a line in the
log, and the training takes another.
"""

import asyncio
import logging
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from managers.cluster.size import is_large
from managers.jobs.job_manager import OWN
from managers.state.jobs import Job
from managers.state.members import is_guest
from managers.state.ports import LaunchError
from managers.state.tasks import TrainingTask, nets_of
from p2p.exchange.download import FetchError
from p2p.exchange.download_installer import local_path
from p2p.exchange.node_files import NodeFiles
from p2p.exchange.replicas import nodes_of
from p2p.exchange.run_mover import RunMover
from ringrift_core.errors import StorageError
from ringrift_core.training.run_folder import WINDOW, window_shards
from ringrift_core.training.shard_choice import ShardChoice

READY_S = 1800.0  # for all inputs of a job
REFRESH_S = 5.0  # for the manifests of the other nodes
REFRESH_EACH_S = 0.05  # more for each of them
AT_ONCE = 4

logger = logging.getLogger(__name__)


class ExchangeInputs:
    """Implements JobInputs with the exchange."""

    def __init__(self, files: NodeFiles, runs: RunMover) -> None:
        self._files, self._node = files, files.node
        self._runs = runs

    async def fetch(self, job: Job) -> None:
        """Fetch the inputs that are not here; LaunchError says what cannot be fetched, and from whom."""
        is_alone = not self._files.others()
        try:
            async with asyncio.timeout(READY_S):
                for sha256 in () if is_alone else nets_of(job.task):
                    await self._net_of(job, sha256)
                if isinstance(job.task, TrainingTask):
                    if not job.id.startswith(OWN):  # no other node has a copy of such a run
                        await self._runs.bring(job)
                    if not (await self._continues(job) or is_alone):
                        await self._choose_shards(job.task)
        except TimeoutError:
            raise LaunchError(f"{job.id}: its input files did not arrive within {READY_S:g} s") from None
        except (FetchError, StorageError) as error:
            raise LaunchError(f"{job.id} cannot start here: {error}") from error

    async def net(self, game: str, sha256: str, holder: str | None = None) -> None:
        """Fetch a net that is not here, first from `holder`; FetchError when no node sends it."""
        await self._files.fetch_net(game, sha256, holder)

    async def _net_of(self, job: Job, sha256: str) -> None:
        """Fetch a net of a job; in a large cluster, ask all nodes who has it if the usual ones do not."""
        try:
            await self.net(job.game, sha256)
        except FetchError:
            if job.kind == "selfplay" or not is_large(self._node.state):  # all nodes play, and must not all ask
                raise
            await self._refresh()
            await self.net(job.game, sha256)

    async def _continues(self, job: Job) -> bool:
        """Fetch the shards in the window of a run that has begun; False if none has, or one is lost.

        Without all its shards a run cannot continue, so it is removed.
        """
        lost = list[str]()
        try:
            missing = await asyncio.to_thread(self._missing_in, self._node.folder.run(job.id), job.game)
        except StorageError as error:
            missing, lost = [], [str(error)]
        if missing:
            await self._refresh()
            lost = await self._fetch_shards(job.game, missing)
        if lost:
            logger.warning(
                "%s is starting over, because the games in its training window can no longer be read: %s",
                job.id,
                lost[0],
            )
            await self._runs.begin_anew(job)
        return missing is not None and not lost

    def _missing_in(self, run: Path, game: str) -> list[str] | None:
        """Return the shards that a run reads and that are not here; None if no run has begun in this folder."""
        named = dict.fromkeys(it for path in run.rglob(WINDOW) for it in window_shards(path.parent))
        return [it for it in named if local_path(self._node.folder, it, "shard", game) is None] if named else None

    async def _choose_shards(self, task: TrainingTask) -> None:
        """Fetch the shards that a new training will choose and that are not here."""
        await self._refresh()
        listed = self._files.peers.holders_by_digest("shard", task.game)
        # Those that only guests hold have not been read yet.
        places = {sha256: found for sha256, found in listed.items() if not is_guest(found[0][0])}
        mine = {ref.sha256: ref for ref in await self._files.table.refs() if ref.game == task.game}
        known = {**{sha256: found[0][1] for sha256, found in places.items()}, **mine}
        choice = ShardChoice.of(task)
        chosen = await asyncio.to_thread(lambda: choice.choose(choice.in_order(known.values())))  # of 100,000 or more
        for lack in await self._fetch_shards(task.game, [it.sha256 for it in chosen if it.sha256 not in mine]):
            logger.warning("skipping a shard and continuing training: %s", lack)

    async def _refresh(self) -> None:
        """Ask the other nodes what they hold; a slow one does not delay a training: its last manifest is used."""
        with suppress(TimeoutError):
            async with asyncio.timeout(REFRESH_S + REFRESH_EACH_S * len(self._files.others())):
                await self._files.peers.refresh()

    async def _fetch_shards(self, game: str, wanted: Iterable[str]) -> list[str]:
        """Fetch shards by their digests; return what was wrong with those that do not come."""
        places = self._files.peers.holders_by_digest("shard", game)
        gate, lacks = asyncio.Semaphore(AT_ONCE), list[str]()

        async def fetch(sha256: str) -> None:
            found = places.get(sha256, [])
            async with gate:
                try:
                    await self._files.fetcher.fetch(
                        sha256, "shard", game, nodes_of(found), found[0][1] if found else None
                    )
                except FetchError as error:
                    lacks.append(str(error))

        try:
            async with asyncio.TaskGroup() as group:
                for sha256 in wanted:
                    group.create_task(fetch(sha256))
        except* StorageError as errors:
            raise errors.exceptions[0] from None
        return lacks
