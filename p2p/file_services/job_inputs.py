"""JobInputFetcher: fetches the nets and shards that a job needs and this node lacks, before the job starts.

A job cannot start without its nets. A training that started elsewhere continues from its last copied state
(run_restorer.py) and gets the shards of its window; if one of them is lost it starts over. A new training
gets the shards that it will choose (`ShardSelector`); one that no node can send is skipped with a line in the log, and
the training takes another. With too few games it does not start (`managers/jobs/lost_games.py`).
"""

import asyncio
import logging
from collections import defaultdict
from collections.abc import Collection, Iterable
from contextlib import suppress
from pathlib import Path

from managers.files.corrupt_shards import verify_or_set_aside
from managers.files.file_ref import FileRef
from managers.files.shard_table import shard_path
from managers.jobs import distillation
from managers.jobs.lost_games import GamesLostError, min_samples_to_start
from managers.jobs.node_context import LOCAL_JOB_PREFIX
from managers.state.cluster_state import is_large_cluster
from managers.state.ports import LaunchError
from managers.state.records.jobs import Job
from managers.state.records.learners import SelfplayCount
from managers.state.records.tasks import TrainingHelperTask, TrainingTask, effective_task, required_nets
from p2p.exchange.audits.shard_acceptance import replay_window_start
from p2p.exchange.audits.shard_source import GuestShardSource
from p2p.exchange.context import FileExchangeContext
from p2p.exchange.replication.placement import Holders, holder_names
from p2p.exchange.transfer.parallel_download import FetchError
from p2p.training.ddp_invitation import fetch_invitation
from p2p.training.run_restorer import RunRestorer
from ringrift_core.errors import StorageError
from ringrift_core.selfplay.shard_manifest import STEM_DIGITS
from ringrift_core.storage import UnreadableError
from ringrift_core.training.replay_window.shard_selector import ShardSelector
from ringrift_core.training.run_files.run_folder import WINDOW_FILE, read_window_shard_digests

READY_S = 1800.0  # timeout for fetching all inputs of a job
REFRESH_S = 5.0  # timeout for polling the other nodes' manifests
REFRESH_EACH_S = 0.05  # added to that timeout for each node
AT_ONCE = 32  # concurrent shard downloads; a large fleet has thousands in a window, each two round trips away
AT_ONCE_EACH = 4  # concurrent downloads from one node; more would time out while they wait for a connection

logger = logging.getLogger(__name__)


class JobInputFetcher:
    """Implements JobInputs with the exchange."""

    def __init__(self, files: FileExchangeContext, runs: RunRestorer, guest_shards: GuestShardSource) -> None:
        self._files = files
        self._node = files.node
        self._runs = runs
        self._guest_shards = guest_shards

    async def fetch(self, job: Job) -> None:
        """Fetch the inputs that are not here. Raises LaunchError, saying what cannot be fetched and from whom."""
        is_alone = not self._files.live_peers()
        try:
            async with asyncio.timeout(READY_S):
                if not is_alone:
                    for sha256 in required_nets(job.task):
                        await self._fetch_job_net(job, sha256)

                task = effective_task(job.task)
                if isinstance(job.task, TrainingHelperTask) and job.task.engine == "ddp":
                    host = await fetch_invitation(self._files, job, job.task)
                    await self._fetch_ddp_run_shards(job, host)
                elif isinstance(task, TrainingTask):
                    await self._prepare_training(job, task, is_alone=is_alone)
        except TimeoutError:
            raise LaunchError(f"{job.id}: its input files did not arrive within {READY_S:g} s") from None
        except (FetchError, StorageError) as error:
            raise LaunchError(f"{job.id} cannot start here: {error}") from error

    async def fetch_net(self, game: str, sha256: str, holder: str | None = None) -> None:
        """Fetch a net that is not here, first from `holder`. Raises FetchError if no node sends it."""
        await self._files.fetch_net(game, sha256, holder)

    async def _prepare_training(self, job: Job, task: TrainingTask, *, is_alone: bool) -> None:
        """Fetch what a run needs to resume, or else the shards for a new run."""
        if job.kind == "training" and not job.id.startswith(LOCAL_JOB_PREFIX):  # only these runs are copied
            await self._runs.restore_newest(job)
        if await self._fetch_shards_for_resume(job):
            return

        if is_alone:
            await self._files.purge_withdrawn_shards()  # the run reads whatever shards are here
        else:
            locations = await self._find_shard_holders(job.game, job.id)
            await self._fetch_training_shards(task, locations)
        await self._require_enough_games(job, task)

    async def _fetch_job_net(self, job: Job, sha256: str) -> None:
        """Fetch a net of a job. In a large cluster, poll all nodes if the usual holders lack it."""
        try:
            await self.fetch_net(job.game, sha256)
        except FetchError:
            # Every node runs selfplay, and they must not all poll each other
            if job.kind == "selfplay" or not is_large_cluster(self._node.state):
                raise
            await self._refresh_manifests(self._files.live_peers())
            await self.fetch_net(job.game, sha256)

    async def _fetch_shards_for_resume(self, job: Job) -> bool:
        """Fetch the shards in the window of a run that has begun, and return whether the run can resume.

        Without all its shards a run cannot continue, so it is removed.
        """
        errors = list[str]()
        try:
            missing = await asyncio.to_thread(self._list_missing_shards, self._node.folder.run(job.id), job.game)
        except UnreadableError:  # the run may be intact, so it must not be removed
            raise
        except StorageError as error:
            missing = []
            errors = [str(error)]

        if missing:
            errors = await self._fetch_shards(job.game, missing, await self._find_shard_holders(job.game, job.id))
        if errors:
            logger.warning(
                "%s is starting over, because the games in its training window can no longer be read: %s",
                job.id,
                errors[0],
            )
            await self._runs.discard_run(job)
        return missing is not None and not errors

    async def _fetch_ddp_run_shards(self, job: Job, host: str) -> None:
        """Fetch all shards of the run that a DDP helper joins, preferably from its node, which is nearby."""
        missing = await asyncio.to_thread(self._list_missing_shards, self._node.folder.run(job.id), job.game)
        if not missing:
            return
        await self._refresh_manifests([host])
        locations: Holders = self._files.peers.holders_by_digest("shard", job.game, among={host})
        if not locations.keys() >= {*missing}:
            locations = {**await self._find_shard_holders(job.game, job.id), **locations}
        if errors := await self._fetch_shards(job.game, missing, locations):
            raise FetchError(errors[0])

    def _list_missing_shards(self, run: Path, game: str) -> list[str] | None:
        """Return the shards that a run reads and that are not here, or None if no run has begun in this folder."""
        digests = dict.fromkeys(
            sha256 for path in run.rglob(WINDOW_FILE) for sha256 in read_window_shard_digests(path.parent)
        )
        return self._list_unusable_shards(game, digests) if digests else None

    def _list_unusable_shards(self, game: str, digests: Iterable[str]) -> list[str]:
        return [sha256 for sha256 in digests if not self._has_intact_shard(game, sha256)]

    def _has_intact_shard(self, game: str, sha256: str) -> bool:
        return verify_or_set_aside(shard_path(self._node.folder, game, sha256[:STEM_DIGITS]))

    async def _find_shard_holders(self, game: str, job_id: str = "") -> Holders:
        """Return the shards of other nodes that a training may read, by digest."""
        alive = self._files.live_nodes()
        others = alive.nodes - alive.audited - {alive.me}
        await self._refresh_manifests(others)

        # Guests come last among the holders, so a shard whose first holder is a guest is not verified yet.
        verified = {}
        for sha256, holdings in self._files.peers.holders_by_digest("shard", game, among=others).items():
            holder, ref = holdings[0]
            if not self._node.state.is_guest(holder) and ref.guest not in self._files.withdrawn:
                verified[sha256] = holdings

        # Distillation runs on an own node, which would otherwise download the guests' whole window.
        if job_id.startswith(distillation.JOB_PREFIX):
            return verified

        # The archive has only a sample of the rented games, so filling a window from it would reach far older nets.
        start = replay_window_start(self._node.state, game)
        for sha256, holdings in list(verified.items()):
            _, ref = holdings[0]
            if ref.at < start and ref.guest is not None and self._files.policy.is_audited_guest(ref.guest):
                del verified[sha256]

        # Where a guest has a shard too, fetch it from there rather than from an own node's archive.
        return verified | await self._guest_shards.list_replay_window(game)

    async def _fetch_training_shards(self, task: TrainingTask, locations: Holders) -> None:
        _, errors = await self._fetch_chosen_shards(task.game, ShardSelector.from_run(task), locations)
        for error in errors:
            logger.warning("skipping a shard and continuing training: %s", error)

    async def fetch_replay_window(self, game: str) -> tuple[list[FileRef], list[str]]:
        """Fetch a configuration's whole replay window.

        Returns its shards, and an error message for each shard that could not be fetched.
        """
        locations = await self._find_shard_holders(game) if self._files.live_peers() else {}
        selector = ShardSelector(self._node.state.learner(game).total_data.rows)
        return await self._fetch_chosen_shards(game, selector, locations)

    async def _fetch_chosen_shards(
        self, game: str, selector: ShardSelector, locations: Holders
    ) -> tuple[list[FileRef], list[str]]:
        """Select among local and remote shards, and fetch the missing ones. Returns the selection and the errors."""
        local_refs = {ref.sha256: ref for ref in await self._files.purge_withdrawn_shards() if ref.game == game}
        remote_refs = {sha256: holdings[0][1] for sha256, holdings in locations.items()}
        all_refs = (remote_refs | local_refs).values()  # there may be 100,000 or more, so a thread sorts them
        chosen_refs = await asyncio.to_thread(lambda: selector.select_shards(selector.order_by_priority(all_refs)))
        missing_digests = await asyncio.to_thread(self._list_unusable_shards, game, [ref.sha256 for ref in chosen_refs])
        return chosen_refs, await self._fetch_shards(game, missing_digests, locations)

    async def _require_enough_games(self, job: Job, task: TrainingTask) -> None:
        """Raise GamesLostError if too few of the games that a new run was queued for are here."""
        if required := min_samples_to_start(self._node.state, job):
            refs = await self._files.table.list_shards(at_once=True)
            available = await asyncio.to_thread(self._count_local_games, task, refs)
            if available.rows < required:
                if errors := self._files.table.io_errors:  # unreadable games are not lost
                    raise StorageError(errors[0])
                raise GamesLostError(available)

    def _count_local_games(self, task: TrainingTask, refs: Iterable[FileRef]) -> SelfplayCount:
        selector = ShardSelector.from_run(task)
        ordered = selector.order_by_priority([ref for ref in refs if ref.game == task.game])
        chosen = selector.select_shards(ordered, lambda ref: self._has_intact_shard(ref.game, ref.sha256))
        return SelfplayCount(games=sum(ref.games for ref in chosen), rows=sum(ref.rows for ref in chosen))

    async def _refresh_manifests(self, nodes: Collection[str]) -> None:
        """Poll the manifests of nodes. A slow one does not delay a training: its last manifest is used."""
        with suppress(TimeoutError):
            async with asyncio.timeout(REFRESH_S + REFRESH_EACH_S * len(nodes)):
                await self._files.peers.refresh(nodes)

    async def _fetch_shards(self, game: str, digests: Iterable[str], locations: Holders) -> list[str]:
        """Fetch shards by their digests, and return an error message for each that could not be fetched."""
        slots = asyncio.Semaphore(AT_ONCE)
        failures = list[str]()
        holder_slots = defaultdict[str, asyncio.Semaphore](lambda: asyncio.Semaphore(AT_ONCE_EACH))

        async def fetch(sha256: str) -> None:
            holdings = locations.get(sha256, [])
            holders = holder_names(holdings)
            ref = holdings[0][1] if holdings else None
            async with holder_slots[holders[0] if holders else ""], slots:
                try:
                    if ref is not None and self._files.policy.is_audited_guest(holders[0]):
                        await self._guest_shards.fetch(ref, holders)
                    else:
                        await self._files.fetcher.fetch(sha256, "shard", game, holders, ref)
                except FetchError as error:
                    failures.append(str(error))

        try:
            async with asyncio.TaskGroup() as group:
                for sha256 in digests:
                    group.create_task(fetch(sha256))
        except* StorageError as errors:
            raise errors.exceptions[0] from None
        return failures
