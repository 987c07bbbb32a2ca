"""DISTILLATION: trains a small net beside a larger champion; such a net plays quickly on a laptop.

Only the node that holds the role DISTILLATION_LEADER does so, with a background job that is not in the replicated
state: no decision of the loop depends on this net. It trains on a core, because the GPUs belong to the loop's jobs.
"""

import asyncio
import logging
import shutil
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

from managers.deciders.scheduling.training_coordinator import TrainingCoordinator
from managers.jobs.job_manager import JobManager
from managers.jobs.node_context import LOCAL_JOB_PREFIX
from managers.jobs.outcome_parser import parse_outcome
from managers.machine.local_machine import LocalMachine
from managers.runtime.cancellation import run_shielded
from managers.runtime.every import every
from managers.runtime.service import Beat, Service
from managers.state.exclusive_role import ExclusiveRole
from managers.state.ports import ExitCause, JobInputs, JobMessage, JobProcess, StateSource
from managers.state.proposer import Clock
from managers.state.records.jobs import Job
from managers.state.records.tasks import TrainingOutcome
from ringrift_core.errors import RingriftError, RulesError, StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.net_cost import inference_multiplications
from ringrift_core.registry import ModelRegistry
from ringrift_core.storage import copy_atomic
from ringrift_core.units import DAY_S

CHECK_S = 1.0  # interval between checks whether the training may continue
POLL_S = 60.0
TRAINING_MAX_S = 86_400.0
RETRY_S = 3600.0  # delay before retrying a failed training
JOB_PREFIX = f"{LOCAL_JOB_PREFIX}distillation"

logger = logging.getLogger(__name__)


class LocalTrainingRunner:
    """Runs training jobs that are not in the replicated state; their names begin with LOCAL_JOB_PREFIX."""

    def __init__(self, jobs: JobManager, inputs: JobInputs, source: StateSource, machine: LocalMachine) -> None:
        self.jobs = jobs
        self.source = source
        self._inputs = inputs
        self._machine = machine

    @property
    def is_allowed(self) -> bool:
        """Whether this node may run such a job now."""
        state = self.source.state
        member = state.members.get(self.jobs.host.node)
        return not self._machine.unschedulable and state.halt is None and member is not None and not member.draining

    @asynccontextmanager
    async def reserve_job_folder(self, job: Job) -> AsyncIterator[None]:
        """Protect a job's shards from deletion while the block runs, and remove its folder afterwards."""
        folder = self.jobs.host.folder.job(job.id)
        self.jobs.background_trainings[job.id] = job
        try:
            await asyncio.to_thread(shutil.rmtree, folder, ignore_errors=True)  # left by a node that was killed
            yield
        finally:
            del self.jobs.background_trainings[job.id]
            await run_shielded(asyncio.to_thread(lambda: shutil.rmtree(folder, ignore_errors=True)))

    async def run(self, job: Job, is_wanted: Callable[[], Awaitable[bool]]) -> JobMessage | None:
        """Run a job inside `reserve_job_folder`.

        Raises RingriftError if it fails. Returns its `done` report, or None if it was stopped because it is no longer
        wanted or allowed.
        """
        work = asyncio.ensure_future(self._fetch_and_launch(job))
        try:
            while True:
                await asyncio.wait({work}, timeout=CHECK_S)
                if work.done():
                    return work.result()
                if not (await is_wanted() and self.is_allowed):
                    return None
        finally:
            work.cancel()
            await run_shielded(asyncio.wait({work}))

    async def _fetch_and_launch(self, job: Job) -> JobMessage | None:
        await self._inputs.fetch(job)
        child = await self.jobs.launch(job)
        try:
            return await self._wait_for_done_report(child)
        finally:
            await child.stop(self.jobs.stop_timeout_s)

    async def _wait_for_done_report(self, child: JobProcess) -> JobMessage | None:
        done = None
        async for report in child.reports():
            if report.get("event") == "done":
                done = report
        exit_info = await child.wait()
        if exit_info.error:
            raise StorageError(exit_info.error)
        return done if exit_info.cause is ExitCause.DONE else None


class DistillationService:
    """Keeps a small net for each configuration whose champion is larger."""

    def __init__(self, training: LocalTrainingRunner, role: ExclusiveRole, clock: Clock) -> None:
        self._training = training
        self._jobs = training.jobs
        self._source = training.source
        self._settings = training.jobs.host.live_settings
        self._role = role
        self._clock = clock
        self._folder = training.jobs.host.folder
        self._registry = ModelRegistry(self._folder.models)
        self._failed_at: dict[str, float] = {}  # by configuration

    @property
    def service(self) -> Service:
        """The service that checks every POLL_S whether a champion has no small net."""
        stop_timeout_s = self._jobs.stop_timeout_s + 5
        return Service(name="DISTILLATION", run=self._poll_loop, progress_s=2 * POLL_S, stop_timeout_s=stop_timeout_s)

    async def _poll_loop(self, beat: Beat) -> None:
        async def run_pass() -> None:
            await self.train_due_nets(beat)

        await every(POLL_S, run_pass, timeout_s=TRAINING_MAX_S, beat=beat)

    async def train_due_nets(self, beat: Beat) -> None:
        """Train the small nets that are due, one after the other, if this node may."""
        for game in self._settings.current.games:
            if not self._training.is_allowed:
                continue
            job = await asyncio.to_thread(self._build_job_if_due, game)
            if job is None:
                continue
            if refusal := await self._role.acquire():
                logger.info("cannot train a small net for %s here: %s", game, refusal)
                continue
            try:
                await self._train_small_net(job, beat)
            except RingriftError as error:
                self._failed_at[game] = self._clock()
                logger.warning("%s: %s", job.id, error)
            finally:
                await self._role.release()

    def _build_job_if_due(self, game: str) -> Job | None:
        settings = self._settings.current
        size = settings.training.distilled_size
        if size is None or game in settings.paused_games:
            return None

        state = self._source.state
        now = self._clock()
        path = self._folder.distilled(game)
        learner = state.learner(game)
        champion = self._registry.production(ConfigKey.parse(game))
        if champion is None or not learner.reigns or not _is_larger_net(game, champion.arch, size):
            return None

        # Train at most once a day, and only if the champion has changed since the last time.
        made_at = path.stat().st_mtime if path.exists() else 0.0
        if now - made_at < DAY_S or learner.reigns[-1].at < made_at or now - self._failed_at.get(game, 0.0) < RETRY_S:
            return None

        try:
            task = self._settings.derive_cached(TrainingCoordinator).distillation_task(state, game, size)
        except RulesError:  # there are too few samples
            return None
        return Job(id=f"{JOB_PREFIX}-{game}", task=task, priority=0, cores=1, attempts_max=1, queued_at=now)

    async def _train_small_net(self, job: Job, beat: Beat) -> None:
        async def is_wanted() -> bool:
            beat()
            await self._role.acquire()
            return self._role.other_holder is None

        distilled_path = self._folder.distilled(job.game)
        async with self._training.reserve_job_folder(job):
            done = await self._training.run(job, is_wanted)
        if done is None:
            logger.info("%s was stopped; it will be retried later", job.id)
            return
        outcome = parse_outcome(job, done)
        assert isinstance(outcome, TrainingOutcome), "a training ends with the outcome of one"
        if not await asyncio.to_thread(copy_atomic, self._folder.net(outcome.candidate), distilled_path):
            raise StorageError(f"the net {outcome.candidate[:16]} is not in the registry")
        logger.info("%s: %s is new", job.id, distilled_path)


def _is_larger_net(game: str, arch: str, size: str) -> bool:
    try:
        return inference_multiplications(game, arch) > inference_multiplications(game, size)
    except RulesError:  # an unknown size
        return False
