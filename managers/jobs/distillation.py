"""DISTILLATION: trains a small net on the newest games once a larger one has become champion, at most once a day.

Such a net plays quickly on a laptop. Only the node that holds the role DISTILLATION_LEADER does so, with a local job
that is not in the state: no decision of the loop depends on this net.
"""

import asyncio
import logging
import shutil

from config.sections import NET_SIZES
from managers.deciders.gpu_slots import uses_gpu
from managers.deciders.training_coordinator import TrainingCoordinator
from managers.jobs.gpu_grants import names_of
from managers.jobs.job_manager import OWN, JobManager
from managers.jobs.job_outcome import outcome_of
from managers.runtime.every import every
from managers.runtime.local_machine import LocalMachine
from managers.runtime.node_folder import NodeFolder
from managers.runtime.service import Beat, Service
from managers.state.cluster_role import ClusterRole
from managers.state.jobs import Job
from managers.state.ports import Child, EndCause, JobInputs, Report, StateSource
from managers.state.proposer import Clock
from managers.state.tasks import TrainingOutcome
from ringrift_core.errors import RingriftError, RulesError, StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.registry import ModelRegistry
from ringrift_core.storage import copy_whole

LOOK_S = 60.0
CHECK_S = 1.0  # between two checks whether the training may continue
TRAINING_MAX_S = 86_400.0
DAY_S = 86_400.0
FAILED_S = 3600.0  # before another try
NAME = f"{OWN}distillation"

logger = logging.getLogger(__name__)


class Distillation:
    """Keeps a small net for each configuration whose champion is larger."""

    def __init__(
        self,
        size: str,
        jobs: JobManager,
        inputs: JobInputs,
        coordinator: TrainingCoordinator,
        role: ClusterRole,
        source: StateSource,
        machine: LocalMachine,
        clock: Clock,
    ) -> None:
        """`size` is that of the small nets."""
        self._size = size
        self._jobs = jobs
        self._launcher = jobs.launcher
        self._inputs = inputs
        self._coordinator = coordinator
        self._role = role
        self._source = source
        self._machine = machine
        self._clock = clock
        self._folder: NodeFolder = jobs.host.folder
        self._registry = ModelRegistry(self._folder.models)
        self._failed_at: dict[str, float] = {}  # by configuration

    @property
    def service(self) -> Service:
        """The service that looks every LOOK_S whether a champion has no small net."""
        return Service(name="DISTILLATION", run=self._run, progress_s=2 * LOOK_S, stop_timeout_s=self._jobs.stop_s + 5)

    async def _run(self, beat: Beat) -> None:
        async def run_pass() -> None:
            await self.train_due(beat)

        await every(LOOK_S, run_pass, timeout_s=TRAINING_MAX_S, beat=beat)

    async def train_due(self, beat: Beat) -> None:
        """Train the small nets that are due, one after the other, if this node may."""
        for game in self._jobs.host.settings.games:
            if not self._is_free or (job := await asyncio.to_thread(self._due, game)) is None:
                continue
            if refusal := await self._role.take():
                logger.info("cannot train a small net for %s here: %s", game, refusal)
                continue
            try:
                await self._distil(job, beat)
            except RingriftError as error:
                self._failed_at[game] = self._clock()
                logger.warning("%s: %s", job.id, error)
            finally:
                await self._role.give_back()

    @property
    def _is_free(self) -> bool:
        """Whether this node may run such a job now."""
        state = self._source.state
        member = state.members.get(self._jobs.host.node)
        return not self._machine.unfit and state.halt is None and member is not None and not member.draining

    def _due(self, game: str) -> Job | None:
        """The training of a small net, if one is due."""
        state, now, path = self._source.state, self._clock(), self._folder.distilled(game)
        learner, champion = state.learner(game), self._registry.production(ConfigKey.parse(game))
        if champion is None or not learner.reigns or not _is_larger(champion.arch, self._size):
            return None
        made_at = path.stat().st_mtime if path.exists() else 0.0
        if now - made_at < DAY_S or learner.reigns[-1].at < made_at or now - self._failed_at.get(game, 0.0) < FAILED_S:
            return None
        try:
            task = self._coordinator.distillation_task(state, game, self._size)
        except RulesError:  # there are too few rows
            return None
        return Job(id=f"{NAME}-{game}", task=task, priority=0, cores=1, attempts_max=1, queued_at=now)

    async def _distil(self, job: Job, beat: Beat) -> None:
        """Train a small net and store it where people find it."""
        folder, result = self._folder.job(job.id), self._folder.distilled(job.game)
        await asyncio.to_thread(shutil.rmtree, folder, ignore_errors=True)  # of a training run that was stopped
        gpus = self._jobs.gpus.take(job.id, job.kind) if uses_gpu(job.task) else ()
        try:
            await self._inputs.fetch(job)
            order = await self._jobs.host.order(job, 1, names_of(gpus))
            done = await self._attend(await self._launcher.start(order), beat)
        finally:
            self._jobs.gpus.give_back(job.id)
        if done is None:
            logger.info("%s was stopped; it will be retried later", job.id)
            return
        outcome = outcome_of(job, done)
        assert isinstance(outcome, TrainingOutcome), "a training ends with the outcome of one"
        if not await asyncio.to_thread(copy_whole, self._folder.net(outcome.candidate), result):
            raise StorageError(f"the net {outcome.candidate[:16]} is not in the registry")
        await asyncio.to_thread(shutil.rmtree, folder, ignore_errors=True)
        logger.info("%s: %s is new", job.id, result)

    async def _attend(self, child: Child, beat: Beat) -> Report | None:
        """Return the last report of a training run; None if it was stopped before its end."""
        reading = asyncio.ensure_future(_done_of(child))
        try:
            while not reading.done():
                await asyncio.wait({reading}, timeout=CHECK_S)
                beat()
                await self._role.take()
                if not self._is_free or self._role.other is not None:
                    await child.stop(self._jobs.stop_s)
        finally:
            if not reading.done():
                await child.stop(self._jobs.stop_s)
                reading.cancel()
        ending = await child.wait()
        if ending.error:
            raise StorageError(ending.error)
        return reading.result() if ending.cause is EndCause.DONE else None


def _is_larger(arch: str, size: str) -> bool:
    return arch in NET_SIZES and NET_SIZES.index(arch) > NET_SIZES.index(size)


async def _done_of(child: Child) -> Report | None:
    done = None
    async for report in child.reports():
        if report.get("event") == "done":
            done = report
    return done
