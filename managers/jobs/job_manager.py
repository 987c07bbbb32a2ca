"""JobManager: runs exactly the jobs that the state assigns to this node.

Level-triggered: on every state change it starts assigned jobs that do not run and stops jobs that it should no longer
run (released, cancelled, reassigned, halted). Each running job has one task, which reads its reports and proposes its
outcome at the end; if the state refuses a completion, the job has failed. Selfplay continues with the next net of its
configuration (net_updater.py). After a restart a sweep first stops leftover processes; training and gauntlets then
resume from their folders.
"""

import asyncio
import logging
import shutil
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from itertools import count

from pydantic import ValidationError

from managers.jobs.gpu import allocator
from managers.jobs.lost_games import GamesLostError
from managers.jobs.net_updater import NetSymlink, SelfplayNetUpdater, initial_net_symlink
from managers.jobs.node_context import LOCAL_JOB_PREFIX, JobNodeContext
from managers.jobs.outcome_parser import build_complete_command
from managers.jobs.progress_estimator import ProgressEstimator
from managers.jobs.progress_summary import ProgressMetrics
from managers.machine.node_folder import NodeFolder
from managers.runtime.live_settings import LiveSettings
from managers.runtime.redaction import redact_text
from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.commands import Enqueue, Fail, MarkJobStarted, QualifyCandidate, RequeueJob
from managers.state.ports import (
    NO_INPUTS,
    ExitCause,
    JobExit,
    JobInputs,
    JobMessage,
    JobProcess,
    JobUsage,
    Launcher,
    LaunchError,
    LaunchMemoryError,
)
from managers.state.printable_line import one_line
from managers.state.proposer import PROPOSE_S, Proposer
from managers.state.records.jobs import Job, JobEndCause, JobStatus, ReportedCause
from managers.state.records.learners import SelfplayCount
from managers.state.records.tasks import CanaryTask, effective_task, is_child_task
from ringrift_core.backoff import backoff_s
from ringrift_core.errors import InvariantError, RingriftError, StorageError

REFUSAL_MAX = 500  # length limit of the log line about a part that a gauntlet refused
BACKOFF_DOUBLINGS_MAX = 10
BACKOFF_MAX_S = 86_400.0
END_S = 5.0  # time to release jobs at shutdown; after that, the lease's expiry or the next start releases them
PAUSED_STOP_S = 4.0  # time for jobs to stop while the machine's owner is waiting; selfplay saves its games quickly
REQUEUE_DELAY_MIN_S = 1.0  # shortest delay before releasing a canary that failed because of this machine
GPU_WAIT_S = 30.0  # how long a job waits for its GPUs, beyond the time that their previous jobs get to stop
FOLDERS_KEPT = 50  # how many folders of ended jobs are kept for inspection
OnReport = Callable[[Job, JobMessage], None]

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class ActiveJob:
    """A job that this node is running, or is about to start."""

    job: Job
    cores: int  # the cores that it requested, limited to those of the node
    task: asyncio.Task[None]
    fetching: asyncio.Task[None] | None = None  # fetches what it needs from other nodes, then waits for its GPUs
    child: JobProcess | None = None
    ended: bool = False  # its process has ended, and its outcome is being proposed
    stop_reason: str = ""  # why it is being stopped: it is then released, and its outcome does not count
    progress: dict[str, object] = field(default_factory=dict)  # its latest report of each kind, merged
    estimator: ProgressEstimator | None = None  # None until its process has started
    gpus: tuple[int, ...] = ()  # NVML indices of the GPUs that it was granted
    gpu_name: str = ""  # the UUIDs of those GPUs
    net_link: NetSymlink | None = None  # the net of selfplay that can change it
    device: str = ""  # where it reports that its net has computed: "cpu" or a UUID; "" before that
    trusted_network: str | None = None  # the value of training.trusted_network when the job began

    @property
    def progress_metrics(self) -> ProgressMetrics | None:
        """Its progress, or None before anything was measured."""
        return None if self.estimator is None else self.estimator.gauge

    @property
    def gpu(self) -> int | None:
        """The index of its first GPU, or None if it computes on cores."""
        return self.gpus[0] if self.gpus else None

    @property
    def device_mismatch(self) -> str:
        """A warning with advice if the job is not computing on its granted device, else ""."""
        return allocator.describe_device_mismatch(self.gpu_name, self.device)


@dataclass(frozen=True, slots=True)
class NodeIdentity:
    """A node and its session, which is one run of its process."""

    node: str
    session: int
    is_guest: bool = False


class JobManager:
    """Runs the jobs of one node; call `reconcile` with every new state and `close` at the end."""

    def __init__(
        self,
        identity: NodeIdentity,
        settings: LiveSettings,
        folder: NodeFolder,
        launcher: Launcher,
        proposer_of: Callable[[str], Proposer],
        on_report: OnReport,
        gpus: allocator.GpuAllocator,
    ) -> None:
        """Create a manager without jobs. `proposer_of(client)` returns this session's proposer for a client name."""
        self._identity = identity
        self._folder = folder
        self.launcher = launcher
        self._proposer_of = proposer_of
        self._on_report = on_report
        self.host = JobNodeContext(identity.node, identity.session, settings, folder, identity.is_guest)
        self.gpus = gpus
        self.secrets: Callable[[], Iterable[str]] = tuple  # masked in failures, which every member can read
        self._net_updater = SelfplayNetUpdater(folder)
        self.pause_reason = ""  # why this node runs no jobs now and returns those it has; "" when it may
        self.is_owner_waiting = False  # the pause is for the owner of the machine, so jobs must stop quickly
        self.selfplay_pause_reason = ""  # why no selfplay runs here, set by NoQuorumSelfplay; "" when it may run
        self._running: dict[str, ActiveJob] = {}
        self.background_trainings: dict[str, Job] = {}  # runs outside the state, set by LocalTrainingRunner
        # Each is called with the job and the reason
        self.failure_listeners: list[Callable[[Job, str], Awaitable[None]]] = []
        self._numbers = count(1)
        self._closing = False

    @property
    def running(self) -> Mapping[str, ActiveJob]:
        """The jobs that have a process, or are about to get one."""
        return self._running

    @property
    def training_jobs(self) -> list[Job]:
        """All training jobs on this node. Each may read any shard that was here when it was queued."""
        assigned = (active.job for active in self._running.values() if active.job.process_kind == "training")
        return [*assigned, *self.background_trainings.values()]

    @property
    def stop_timeout_s(self) -> float:
        """How long a job may take to end."""
        stop_s = self.host.settings.jobs.stop_seconds
        return min(stop_s, PAUSED_STOP_S) if self.is_owner_waiting else stop_s

    @property
    def device_mismatch(self) -> str:
        """A warning about a job that is not computing on its granted device or a GPU that jobs avoid, or ""."""
        for name, running in self._running.items():
            if running.device_mismatch:
                return f"job {name}: {running.device_mismatch}"
        return "" if any(gpu.trouble for gpu in self.gpus.devices()) else self.gpus.problem  # the probe reports trouble

    def usage(self) -> dict[str, JobUsage]:
        """Return each job's memory, CPU time and time without activity."""
        return {name: running.child.usage() for name, running in self._running.items() if running.child is not None}

    # ---- methods of the documented Python interface ----

    async def run_gpu_selfplay_job(self, body: Enqueue) -> CommandResult:
        """Queue a selfplay job. Its net computes on a GPU if its node has a working one, else on a core."""
        return await self._proposer_of("requests").propose(body)

    async def run_training(self, body: Enqueue) -> CommandResult:
        """Queue a training job. It takes its GPU or its cores from selfplay."""
        return await self._proposer_of("requests").propose(body)

    def cleanup_completed_jobs(self, state: ClusterState) -> tuple[str, ...]:
        """Remove the folders of ended jobs but for the latest ones. Blocks on the disk, so call it in a thread."""
        if not self._folder.jobs.exists():
            return ()
        ended_folders = [
            path for path in self._folder.jobs.iterdir()
            if path.name not in state.jobs.active and path.name not in self._running
            and not path.name.startswith(LOCAL_JOB_PREFIX)
        ]  # fmt: skip

        order = {name: number for number, name in enumerate(state.jobs.finished)}
        ended_folders.sort(key=lambda path: order.get(path.name, -1))
        removed = ended_folders[: max(0, len(ended_folders) - FOLDERS_KEPT)]
        for path in removed:
            shutil.rmtree(path, ignore_errors=True)
        return tuple(path.name for path in removed)

    # ---- running jobs ----

    def reconcile(self, state: ClusterState, group: asyncio.TaskGroup, inputs: JobInputs = NO_INPUTS) -> None:
        """Start and stop jobs as the state says.

        Returns at once, because tasks in `group` do the work. `inputs` fetches the files that the jobs need.
        """
        assigned_jobs = {
            job.id: job for job in state.jobs.on(self._identity.node) if job.session == self._identity.session
        }

        # Stop the jobs that may no longer run here.
        for name, running in self._running.items():
            job = assigned_jobs.get(name)
            if self.pause_reason:
                self._request_stop(running, self.pause_reason, group)
            elif job is None or job.fence != running.job.fence:
                self._request_stop(running, "the job is no longer assigned to this node", group)
            elif state.halt is not None:
                self._request_stop(running, f"halted by {state.halt.by}", group)
            elif job.kind == "training" and running.trusted_network != self.host.trusted_network:
                # The run must restart to listen on the new network.
                self._request_stop(running, "training.trusted_network has changed", group)
            elif self.selfplay_pause_reason and job.kind == "selfplay":
                self._request_stop(running, self.selfplay_pause_reason, group)
        if self._closing or state.halt is not None:
            return

        # Start the assigned jobs that are not running yet.
        for name, job in assigned_jobs.items():
            if name not in self._running and not (self.selfplay_pause_reason and job.kind == "selfplay"):
                cores = max(1, min(job.cores, state.members[self._identity.node].cores))
                task = group.create_task(self._run_job(name, inputs), name=name)
                network = self.host.trusted_network
                self._running[name] = ActiveJob(  # during a pause, the task only requeues the job
                    job, cores, task, stop_reason=self.pause_reason, trusted_network=network
                )

        # Let running selfplay switch to the current nets.
        links = [running.net_link for running in self._running.values() if running.net_link and not running.stop_reason]
        self._net_updater.update(state, links, group, inputs)

    async def close(self, state: ClusterState, trouble: Callable[[], str] = lambda: "") -> None:
        """Stop all jobs and release them.

        Where the state cannot be written, the node's next start does that. `trouble` returns why the state cannot be
        written, "" when it can.
        """
        self._closing = True
        self._net_updater.close()
        node = self._identity.node
        session = self._identity.session
        unstarted_jobs = [job for job in state.jobs.on(node) if job.session == session and job.id not in self._running]

        async with asyncio.TaskGroup() as group:
            for running in self._running.values():
                self._request_stop(running, "the node was stopped", group)
        if tasks := {running.task for running in self._running.values()}:
            for task in await self._wait_for_jobs(tasks, trouble):
                task.cancel()
            await asyncio.wait(tasks)

        with suppress(StorageError, TimeoutError):
            async with asyncio.timeout(END_S):
                for job in unstarted_jobs:  # the tasks of running jobs have released those already
                    payload = RequeueJob(job=job.id, fence=job.fence, reason="the node was stopped")
                    await self._proposer_of("release").propose_once(payload)

    async def _wait_for_jobs(
        self, tasks: set[asyncio.Task[None]], write_error: Callable[[], str]
    ) -> set[asyncio.Task[None]]:
        """Wait for the jobs' tasks, and return those that time out. The wait is short if the state is unwritable."""
        waited_s = 0.0
        timeout_s = self.host.settings.jobs.stop_seconds + PROPOSE_S
        while tasks and waited_s < (min(END_S, timeout_s) if write_error() else timeout_s):
            _, tasks = await asyncio.wait(tasks, timeout=1.0)
            waited_s += 1.0
        return tasks

    def _request_stop(self, running: ActiveJob, reason: str, group: asyncio.TaskGroup) -> None:
        is_new_pause = reason == self.pause_reason and reason != running.stop_reason
        if running.stop_reason and not is_new_pause:
            return  # only a pause stops a job a second time, with a shorter deadline
        running.stop_reason = reason
        if running.fetching is not None:
            running.fetching.cancel()
        if running.child is not None:
            group.create_task(running.child.stop(self.stop_timeout_s))

    async def _run_job(self, name: str, inputs: JobInputs) -> None:
        """Run one attempt of a job: get its inputs, start it, follow its reports and propose how it ended."""
        running = self._running[name]
        job = running.job
        # Use a new client name each time, because a job that could not be requeued starts again under the same fence.
        proposer = self._proposer_of(f"jobs/{name}/{next(self._numbers)}")
        try:
            if running.stop_reason:
                return
            try:
                if not await self._acquire_unless_stopped(running, inputs):
                    return
                child = await self._start_job_process(running)
                running.child = child
            except GamesLostError as error:
                await self._propose_failure(proposer, job, str(error), available=error.available)
                return
            except (LaunchError, StorageError) as error:
                is_oom = isinstance(error, LaunchMemoryError)
                cause: ReportedCause | None = JobEndCause.OUT_OF_MEMORY if is_oom else None
                await self._fail_job_or_release_canary(proposer, job, str(error), cause)
                return
            except (RingriftError, ValidationError) as error:  # the job itself is invalid
                await self._propose_failure(proposer, job, str(error), retry=False)
                return

            if running.stop_reason:  # the stop was requested while the process was starting
                await child.stop(self.stop_timeout_s)
            elif job.status is JobStatus.LEASED and job.kind != "helper":
                await proposer.propose(MarkJobStarted(job=name, fence=job.fence))

            self._report_one_gpu_limit(job)
            done_report = await self._read_reports(running, child, proposer)
            job_exit = await child.wait()
            running.ended = True
            await self._requeue_if_ranks_failed(running, job_exit)
            self.gpus.release(name)
            await self._propose_outcome(running, job_exit, done_report, proposer)
        finally:
            self.gpus.release(name)
            if running.stop_reason and job.id in self._running:
                with suppress(RingriftError):  # the state refuses it if the job is no longer this node's
                    await proposer.propose_once(RequeueJob(job=job.id, fence=job.fence, reason=running.stop_reason))
            if is_child_task(job.task):  # it never resumes, so delete its large weight files at once
                await asyncio.to_thread(shutil.rmtree, self._folder.job(name), ignore_errors=True)
            self._running.pop(name, None)

    async def _acquire_unless_stopped(self, running: ActiveJob, inputs: JobInputs) -> bool:
        """Fetch a job's files and acquire its GPUs. Return False if the job is stopped meanwhile.

        Raises LaunchError if the job cannot get them.
        """
        if is_child_task(running.job.task) and self.host.settings.training.machines == 1:
            raise LaunchError("training.machines is 1 on this node")
        running.fetching = asyncio.ensure_future(self._acquire_files_and_gpus(running, inputs))
        try:
            await asyncio.wait([running.fetching])
        finally:
            running.fetching.cancel()
            await asyncio.wait([running.fetching])
        if running.stop_reason or running.fetching.cancelled():
            return False
        running.fetching.result()
        return True

    async def _acquire_files_and_gpus(self, running: ActiveJob, inputs: JobInputs) -> None:
        job = running.job
        await inputs.fetch(job)

        # The previous job of a GPU may still be saving its games.
        waited_s = 0.0
        while job.gpus and not self.gpus.try_allocate(job.id, job.gpus):
            if waited_s >= self.stop_timeout_s + GPU_WAIT_S:
                self._requeue_for_gpu(running)
                return
            await asyncio.sleep(allocator.POLL_S)
            waited_s += allocator.POLL_S

    def _requeue_for_gpu(self, running: ActiveJob) -> None:
        running.stop_reason = one_line(f"it needs a GPU, but on {self._identity.node} {self.gpus.unavailable_reason}")
        logger.warning("job %s was returned to the queue: %s", running.job.id, running.stop_reason)

    async def _requeue_if_ranks_failed(self, running: ActiveJob, job_exit: JobExit) -> None:
        """Let a run that has failed on several GPUs continue on one, without losing an attempt."""
        if running.stop_reason:
            return
        job = running.job
        error = redact_text(job_exit.error, self.secrets())
        if not self.gpus.limit_if_ranks_failed(job.id, replace(job_exit, error=error)):
            return

        self._report_one_gpu_limit(job)
        if not is_child_task(job.task):  # a helper never resumes, so it fails as usual
            running.stop_reason = f"it failed on {len(running.gpus)} GPUs, so this node now trains on one: {error}"
            logger.warning("job %s was returned to the queue: %s", job.id, running.stop_reason)
            await self._notify_failure(job, running.stop_reason)

    def _report_one_gpu_limit(self, job: Job) -> None:
        if report := self.gpus.one_gpu_report(job.task):
            self._on_report(job, report)

    async def _start_job_process(self, running: ActiveJob) -> JobProcess:
        job = running.job
        cores = running.cores
        if cores < job.cores:
            logger.warning("job %s requested %d cores; limited to the %d on this node", job.id, job.cores, cores)
        gpus = self.gpus.granted_gpus(job.id)
        running.gpus = tuple(gpu.index for gpu in gpus)
        running.gpu_name = allocator.cuda_visible_devices(gpus)
        child = await self.launch(job, cores)
        running.net_link = initial_net_symlink(job, self._folder)
        return child

    async def launch(self, job: Job, cores: int = 1) -> JobProcess:
        """Start a job's process on the GPUs that it was granted, or else on cores."""
        gpus = allocator.cuda_visible_devices(self.gpus.granted_gpus(job.id))
        request = await self.host.prepare_launch_request(job, cores, gpus, len(self.gpus.devices()))
        return await self.launcher.start(request)

    async def _read_reports(self, running: ActiveJob, child: JobProcess, proposer: Proposer) -> JobMessage | None:
        """Handle the job's reports until its output ends, and return the last `done` report, if one came."""
        done_report: JobMessage | None = None
        job = running.job
        started_at = time.monotonic()
        estimator = ProgressEstimator(effective_task(job.task))
        running.estimator = estimator
        # A helper counts as started only once it is ready, because its run then begins to send rounds
        is_starting = job.kind == "helper"
        async for report in child.reports():
            running.progress.update(report)
            estimator.record_report(report, time.monotonic() - started_at)

            # A job that has fallen back to the CPU is requeued, because it was planned for a GPU.
            running.device = allocator.reported_device(report) or running.device
            self.gpus.check_device_report(job.id, report)
            if running.gpus and allocator.reported_device(report) == allocator.CPU:
                self._requeue_for_gpu(running)
                await child.stop(self.stop_timeout_s)

            if report.get("event") == "done":
                done_report = report
            elif report.get("event") == "qualified" and not running.stop_reason:
                await self._propose_qualifier_result(job, report, proposer)
            elif report.get("event") == "refused":
                refusal = one_line(f"{report.get('part')} was rejected: {report.get('reason')}")[:REFUSAL_MAX]
                logger.warning("gauntlet %s: part %s", job.id, refusal)
            self._on_report(job, report)
            if is_starting and report.get("event") == "ready":
                is_starting = False
                await proposer.propose(MarkJobStarted(job=job.id, fence=job.fence))
        return done_report

    async def _propose_qualifier_result(self, job: Job, report: JobMessage, proposer: Proposer) -> None:
        """Propose the qualification match of a gauntlet, by which its candidate may become the current net."""
        games = report.get("games")
        wins = report.get("wins")
        fields = {"job": job.id, "fence": job.fence, "games": games, "wins": wins}
        try:
            payload = QualifyCandidate.model_validate(fields, strict=True)
        except ValidationError:
            logger.warning("job %s reported a malformed result for its first games: %r, wins %r", job.id, games, wins)
            return
        result = await proposer.propose(payload)
        if not result.accepted:
            logger.info("gauntlet %s: the candidate will not be used for selfplay: %s", job.id, result.reason)

    async def _propose_outcome(
        self, running: ActiveJob, job_exit: JobExit, done: JobMessage | None, proposer: Proposer
    ) -> None:
        """Propose that an ended job has completed or failed. A stopped job is requeued by `_run_job` instead."""
        job = running.job
        if running.stop_reason:
            return
        if job_exit.cause is ExitCause.DONE and done is not None:
            try:
                payload = await build_complete_command(job, done)
            except (InvariantError, StorageError) as error:
                await self._propose_failure(proposer, job, str(error))
                return
            result = await proposer.propose(payload)
            if not result.accepted:
                await self._propose_failure(proposer, job, f"its completion was refused: {result.reason}", retry=False)
            return

        reason = job_exit.error or f"the job ended ({job_exit.cause.value}) without a result"
        machine_fault = job_exit.cause is ExitCause.KILLED or running.progress.get("event") == "device_failed"
        cause: ReportedCause | None = JobEndCause.OUT_OF_MEMORY if job_exit.out_of_memory else None
        if machine_fault:
            await self._fail_job_or_release_canary(proposer, job, reason, cause)
        else:
            await self._propose_failure(proposer, job, reason, cause)

    async def _fail_job_or_release_canary(
        self, proposer: Proposer, job: Job, reason: str, cause: ReportedCause | None
    ) -> None:
        """Handle a failure that the machine has caused.

        The job fails, unless it is a canary. A canary's failure would count against the champion, so it is requeued
        after a delay.
        """
        if not isinstance(job.task, CanaryTask):
            await self._propose_failure(proposer, job, reason, cause)
            return
        reason = redact_text(reason, self.secrets())
        logger.warning("job %s could not run here and was returned to the queue: %s", job.id, reason)
        await self._notify_failure(job, reason)
        await asyncio.sleep(max(REQUEUE_DELAY_MIN_S, self.host.settings.jobs.backoff_seconds))
        await proposer.propose(RequeueJob(job=job.id, fence=job.fence, reason=reason, cause=cause))

    async def _propose_failure(
        self, proposer: Proposer, job: Job, reason: str, cause: ReportedCause | None = None, *, retry: bool = True,
        available: SelfplayCount | None = None,
    ) -> None:  # fmt: skip
        reason = redact_text(reason, self.secrets())
        logger.warning("job %s failed: %s", job.id, reason)
        await self._notify_failure(job, reason)
        doublings = min(job.attempts, BACKOFF_DOUBLINGS_MAX)
        wait_s = backoff_s(self.host.settings.jobs.backoff_seconds, doublings, BACKOFF_MAX_S) if retry else None
        fail = Fail(job=job.id, fence=job.fence, reason=reason, cause=cause, retry_after_s=wait_s, available=available)
        await proposer.propose(fail)

    async def _notify_failure(self, job: Job, reason: str) -> None:
        for listener in self.failure_listeners:
            await listener(job, reason)
