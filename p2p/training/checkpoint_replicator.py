"""RUN_COPIES: has another node keep a copy of each training that runs here, so that a lost machine costs few steps.

When a run saves a checkpoint, another node downloads the run as one file. That node is chosen by rendezvous hashing of
the job's id; an audited guest uses its successor on the ring of guests. A traffic budget limits how often a run is
copied (learning/traffic_budgets.py). Before a run starts, its node requests such a copy from the others
(run_restorer.py).
"""

import asyncio
import logging
from dataclasses import replace

from managers.deciders.learning.traffic_budgets import run_backup_interval_s
from managers.runtime.every import every
from managers.runtime.service import Beat, Service
from managers.state.ports import JobMessage
from managers.state.records.jobs import Job
from p2p.exchange.context import FileExchangeContext
from p2p.exchange.manifests import RunCopyRef
from p2p.exchange.replication.placement import LiveNodes, choose_replica_nodes
from p2p.training.run_copies import RunCopyStore
from ringrift_core.errors import StorageError
from ringrift_core.storage import remove_temporary_files
from ringrift_core.training.run_files.migration_archive import estimate_archive_bytes_max, read_archive_header

POLL_S = 5.0
STEP_S = 3600.0  # timeout for copying all waiting runs
OFFER_S = 1200.0  # how long the other node may take to download one copy
OFFERS_MAX = 3  # how many nodes are offered a copy until one takes it
ATTEMPTS_MAX = 3  # how often the copy of one checkpoint is attempted

logger = logging.getLogger(__name__)


class RunReplicator:
    """Has other nodes copy this node's training runs, and stores copies of their runs."""

    def __init__(self, files: FileExchangeContext) -> None:
        self._files = files
        self._node = files.node
        self.store = RunCopyStore(self._node.folder)
        self._assignees: dict[str, str] = {}  # the node that has each training, or had it last
        self._attempts_left: dict[str, int] = {}  # for each job whose latest checkpoint has not been copied
        self._next_at: dict[str, float] = {}  # when the next copy of a running job may be made
        self._offering = asyncio.Lock()
        self._wake = asyncio.Event()
        self.service = Service(name="RUN_COPIES", run=self._run, progress_s=2 * STEP_S)

    def on_checkpoint_report(self, job: Job, report: JobMessage) -> None:
        """Schedule a copy of a training run if its report says that it has saved a checkpoint."""
        if job.kind == "training" and report.get("event") == "saved":
            self._attempts_left[job.id] = ATTEMPTS_MAX
            self._wake.set()

    async def replicate_saved_runs(self, *, at_once: bool = False) -> None:
        """Have another node copy each run with a new checkpoint. `at_once` ignores the interval between copies.

        The interval is also ignored for a run that is no longer assigned to this node.
        """
        async with self._offering:
            active = self._track_active_trainings()
            for job_id in [*self._attempts_left]:
                job = active.get(job_id)
                if job is None:
                    del self._attempts_left[job_id]
                    self._next_at.pop(job_id, None)
                elif at_once or job.node != self._files.live_nodes().me or await self._is_copy_due(job):
                    await self._replicate_run(job)

    async def prepare_newest_copy(self, name: str) -> RunCopyRef | None:
        """Make this node's newest copy of a training available for download, and return it, or None.

        Raises StorageError if the disk fails.
        """
        job = self._track_active_trainings().get(name)
        if job is None:
            return None
        ref = await asyncio.to_thread(self.store.pack_run_if_newer, job)
        if ref is not None:
            self._files.catalogue.add_unlisted_file(ref.sha256, self.store.path(ref.sha256))
        return ref

    async def download_offered_copy(self, node: str, name: str, ref: RunCopyRef) -> None:
        """Download a copy from the node that has a training, or had it last.

        Raises StorageError if the job is not that node's, or if the copy belongs to another job. Raises FetchError if
        the download fails.
        """
        job = self._track_active_trainings().get(name)
        if job is None or self._assignees.get(name) != node:
            raise StorageError(f"{name} is not a training job assigned to {node}")
        path = await self._files.fetcher.fetch(ref.sha256, "run", job.game, [node], throttle=self._files.throttle)
        if (await asyncio.to_thread(read_archive_header, path)).job != name:
            await asyncio.to_thread(self.store.delete, ref.sha256)
            raise StorageError(f"the copied training run does not belong to job {name}")
        await asyncio.to_thread(self.store.delete_other_copies, name, ref.sha256)

    async def _run(self, beat: Beat) -> None:
        async def poll() -> None:
            self._track_active_trainings()
            await asyncio.to_thread(self.store.discard_ended, self._node.state)
            await self.replicate_saved_runs()

        await asyncio.to_thread(remove_temporary_files, self._node.folder.run_copies)
        await every(POLL_S, poll, timeout_s=STEP_S, wake=self._wake, min_interval_s=1.0, beat=beat)

    def _track_active_trainings(self) -> dict[str, Job]:
        """Return the trainings that have not ended, and record who has them."""
        trainings = {name: job for name, job in self._node.state.jobs.active.items() if job.kind == "training"}
        self._assignees = {name: job.node or self._assignees.get(name, "") for name, job in trainings.items()}
        return trainings

    async def _is_copy_due(self, job: Job) -> bool:
        """Return whether the traffic budget allows a copy now.

        On a rented machine even the first copy waits for a whole interval, so most runs of large nets end without one.
        """
        node = self._node
        if job.id in self._next_at or not node.state.is_rented(node.name):
            return asyncio.get_running_loop().time() >= self._next_at.get(job.id, 0.0)
        try:
            size_bytes = await asyncio.to_thread(estimate_archive_bytes_max, node.folder.run(job.id))
        except StorageError:  # `_offer_newest_copy` reports the fault
            return True
        running_s = node.state.now - (job.started_at or node.state.now)
        return running_s >= run_backup_interval_s(node.state, node.name, size_bytes)

    async def _replicate_run(self, job: Job) -> None:
        alive = self._files.live_nodes()
        if alive.nodes == {alive.me}:
            return
        attempts_left = self._attempts_left.pop(job.id) - 1
        if not await self._offer_newest_copy(job, alive) and attempts_left:
            self._attempts_left.setdefault(job.id, attempts_left)  # a newer checkpoint keeps all its attempts

    async def _offer_newest_copy(self, job: Job, alive: LiveNodes) -> bool:
        """Pack a run, and return whether another node has downloaded it."""
        try:
            ref = await self.prepare_newest_copy(job.id)
        except StorageError as error:
            logger.warning("RUN_COPIES: %s: %s", job.id, error)
            return False
        if ref is None:
            return False

        interval_s = run_backup_interval_s(self._node.state, alive.me, ref.size_bytes)
        self._next_at[job.id] = asyncio.get_running_loop().time() + interval_s
        path = f"/cluster/runs/{job.id}"
        body = ref.model_dump_json().encode()
        for _ in range(OFFERS_MAX):
            node = choose_copy_holder(job.id, alive)
            if node is None:
                break
            if await self._files.offer_file(f"the run of {job.id}", [node], path, body, OFFER_S):
                return True
            alive = replace(alive, nodes=alive.nodes - {node}, audited=alive.audited - {node})
        return False


def choose_copy_holder(job: str, alive: LiveNodes) -> str | None:
    """Return the node that should hold the copy of a run on this one, or None if there is no other. Pure."""
    guests = alive.guest_ring.successors([alive.me]) if alive.me in alive.audited else set()
    if guests:
        return min(guests)
    return next((node for node in choose_replica_nodes(job, [alive.me], alive) if node != alive.me), None)
