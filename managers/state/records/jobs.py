"""The job queue: jobs are queued, leased to a node, run and end; child jobs end with their training run.

Each assignment gives the job a new fence (fencing token), the seq of the assignment; commands with another fence come
from an outdated assignment and are refused. A job returns to the queue in three ways: a failure costs an attempt, the
loss of its node is counted as a loss, a release costs nothing.

Child jobs (helpers and rivals) are cancelled by the command that makes them useless, so they hold no core in vain.
"""

from collections.abc import Iterator, Mapping, Sequence
from enum import StrEnum
from itertools import chain, takewhile
from typing import Annotated, Literal

from pydantic import Field

from managers.state.identity_cache import cache_by_identity
from managers.state.records import tasks
from managers.state.records.base import Count, Name, StateRecord, Text, Time, append_bounded, optional_field
from managers.state.refusals import CommandRefused, RefusalCode
from ringrift_core.config.field_types import NetSize

FINISHED_MAX = 10_000  # ended jobs that the state remembers
QUEUED_MAX = 10_000  # jobs that have not ended
LOSSES_MAX = 20  # a job that has lost more nodes than this is given up, because it may be what kills them
JOURNALED_KINDS = frozenset({"gauntlet", "rating"})  # they resume from a journal of games that only their node has
# Field values that clear why a job's previous attempt ended.
NO_REASON = {"reason": "", "cause": None, "exhausted_node": None}


class JobStatus(StrEnum):
    """The stages of a job."""

    QUEUED = "queued"
    LEASED = "leased"  # assigned; the node has not reported the start yet
    RUNNING = "running"
    SUCCEEDED = "succeeded"
    FAILED = "failed"
    CANCELLED = "cancelled"
    LOST = "lost"  # given up after losing too many nodes; a part or child job is given up after one loss


class JobEndCause(StrEnum):
    """Why an attempt ended, as far as the state or a decider knows; reason_messages.py has the text."""

    OUT_OF_MEMORY = "out_of_memory"
    LEASE_EXPIRED = "lease_expired"
    NODE_RESTARTED = "node_restarted"
    NODE_LEFT = "node_left"
    SLOW_GROUP = "slow_group"
    GAMES_LOST = "games_lost"


# The causes that a command may report. Reducers set the others, for example when a node is lost.
ReportedCause = Literal[JobEndCause.OUT_OF_MEMORY, JobEndCause.SLOW_GROUP]
ASSIGNED = frozenset({JobStatus.LEASED, JobStatus.RUNNING})


class SoloTrainingTime(StateRecord):
    """What a training run has measured in its first steps; it determines how many helpers the run gets."""

    size: NetSize  # of the net that is being trained
    alone_s: Annotated[float, Field(ge=0, le=1e12)]  # time that the remaining steps would take without helpers


class Job(StateRecord):
    """A job: its task, its present assignment, and how often it failed or lost its node."""

    id: Name
    task: tasks.Task
    priority: int
    cores: int
    attempts_max: int
    status: JobStatus = JobStatus.QUEUED
    queued_at: Time
    not_before: Time = 0.0
    attempts: Count = 0  # number of failed attempts
    losses: Count = 0  # how often the job has lost its node
    fence: Count = 0  # the seq of the latest assignment
    node: Name | None = None
    session: Count = 0  # the node's session at the time of the assignment
    started_at: Time | None = None
    ended_at: Time | None = None
    outcome: tasks.JobOutcome | None = None
    reason: Text = ""  # why a command requeued or ended the job; show it with `describe_job_end_reason`
    cause: JobEndCause | None = optional_field(None)
    exhausted_node: Name | None = optional_field(None)  # while queued: where it last ran out of memory
    # What a training job has measured in its present assignment.
    pace: SoloTrainingTime | None = optional_field(None)
    pinned_node: Name | None = optional_field(None)  # the only node that may run it, at a user's request
    journal_node: Name | None = optional_field(None)  # where a job of JOURNALED_KINDS last started
    gpus: Count = optional_field(0)  # the GPUs of its latest assignment; before the first, those that it requests

    @property
    def kind(self) -> str:
        """The kind of task: selfplay, training, gauntlet, part, canary, rating, helper, rival or trial."""
        return self.task.kind

    @property
    def process_kind(self) -> str:
        """The kind of process that it runs: helpers, rivals and trials with runs count as training."""
        return tasks.effective_task(self.task).kind

    @property
    def game(self) -> str:
        """Its config key."""
        return self.task.game


class JobTable(StateRecord):
    """All jobs, oldest first in both tables."""

    active: dict[str, Job] = Field(default_factory=dict)
    finished: dict[str, Job] = Field(default_factory=dict)

    def get(self, job: str) -> Job | None:
        """Return the active or finished job with this id, or None if it is unknown."""
        return self.active.get(job) or self.finished.get(job)

    def active_for_game(self, game: str, kind: str | None = None) -> tuple[Job, ...]:
        """The jobs of a configuration that have not ended."""
        if kind is None:
            return tuple(job for job in self.active.values() if job.game == game)
        return tuple(_group_by_game_and_kind(self.active).get((game, kind), ()))

    def finished_for_game(self, game: str, kind: str) -> Iterator[Job]:
        """The jobs of a configuration and kind that have ended, the latest first."""
        return reversed(_group_by_game_and_kind(self.finished).get((game, kind), ()))

    def active_trials(self, experiment: int | None = None) -> list[Job]:
        """The jobs of one experiment, or of all, that have not ended."""
        active = self.active.values()
        return [job for job in active if job.task.kind == "trial" and experiment in {None, job.task.experiment}]

    def recent_jobs(self, start: float) -> Iterator[Job]:
        """The active jobs, then those that have ended since a time, the latest first."""
        ended = takewhile(lambda job: (job.ended_at or 0.0) >= start, reversed(self.finished.values()))
        return chain(self.active.values(), ended)

    def find_finished_gauntlet(self, candidate: str, result: str | None) -> Job | None:
        """The finished gauntlet in which a net got this stored result; None if the state has forgotten it."""
        for job in reversed(self.finished.values()):
            match job.task, job.outcome:
                case tasks.GauntletTask() as task, tasks.GauntletOutcome() as outcome:
                    if (task.candidate, outcome.result) == (candidate, result):
                        return job
        return None

    def on(self, node: str) -> tuple[Job, ...]:
        """The jobs that are assigned to a node."""
        return tuple(job for job in self.active.values() if job.node == node and job.status in ASSIGNED)

    def assigned_by_node(self) -> dict[str, list[Job]]:
        """The assigned jobs of all nodes that have any, found in one pass."""
        by_node: dict[str, list[Job]] = {}
        for job in self.active.values():
            if job.node is not None and job.status in ASSIGNED:
                by_node.setdefault(job.node, []).append(job)
        return by_node


def enqueue(jobs: JobTable, job: Job) -> JobTable:
    """Add a new job; CommandRefused when another job that has not ended does the same work."""
    if len(jobs.active) >= QUEUED_MAX:
        raise CommandRefused(RefusalCode.QUEUE_FULL, limit=QUEUED_MAX)
    # Selfplay jobs are never duplicates, so skip the search through thousands of them.
    others = () if isinstance(job.task, tasks.SelfplayTask) else jobs.active_for_game(job.game, job.kind)
    duplicate = next((other for other in others if is_same_work(other.task, job.task)), None)
    if duplicate is not None:
        raise CommandRefused(RefusalCode.DUPLICATE_JOB, job=duplicate.id)
    return _update_job(jobs, job)


def is_same_work(one: tasks.Task, other: tasks.Task) -> bool:
    """Whether two jobs of the same kind and configuration do the same work, so that only one may exist."""
    if isinstance(one, tasks.SelfplayTask):
        return False
    if isinstance(one, tasks.GauntletTask) and isinstance(other, tasks.GauntletTask):
        return one.candidate == other.candidate
    if isinstance(one, tasks.GauntletPartTask) and isinstance(other, tasks.GauntletPartTask):
        return (one.gauntlet, one.row, one.first) == (other.gauntlet, other.row, other.first)
    if isinstance(one, tasks.TrainingHelperTask) and isinstance(other, tasks.TrainingHelperTask):
        return one.rank == other.rank
    if isinstance(one, tasks.TrialTask) and isinstance(other, tasks.TrialTask):
        return (one.experiment, one.number) == (other.experiment, other.number)
    return True


def validate_gauntlet_part(jobs: JobTable, task: tasks.GauntletPartTask) -> None:
    """Refuse a part unless its gauntlet is assigned to a node and still has the task that the part names."""
    gauntlet = jobs.active.get(task.gauntlet)
    if gauntlet is None or gauntlet.status not in ASSIGNED or gauntlet.task != task.of:
        raise CommandRefused(RefusalCode.GAUNTLET_NOT_RUNNING, job=task.gauntlet)
    if task.first >= task.last:
        raise CommandRefused(RefusalCode.EMPTY_BLOCK_RANGE, first=task.first, last=task.last)


def assign(jobs: JobTable, job: str, *, node: str, session: int, fence: int, now: float, gpus: int = 0) -> JobTable:
    """Lease a queued job to a node."""
    record = _require_active(jobs, job)
    if record.status is not JobStatus.QUEUED:
        raise CommandRefused(RefusalCode.JOB_NOT_QUEUED, job=job, status=record.status)
    if record.not_before > now:
        raise CommandRefused(RefusalCode.JOB_IN_BACKOFF, job=job, seconds=round(record.not_before - now))
    return _update_job(
        jobs, record, status=JobStatus.LEASED, node=node, session=session, fence=fence, gpus=gpus, **NO_REASON
    )


def start(jobs: JobTable, job: str, fence: int, now: float) -> JobTable:
    """Mark a leased job as running."""
    record = require_assigned(jobs, job, fence)
    if record.status is not JobStatus.LEASED:
        raise CommandRefused(RefusalCode.JOB_NOT_LEASED, job=job, status=record.status)
    journal_node = record.node if record.kind in JOURNALED_KINDS else None
    return _update_job(jobs, record, status=JobStatus.RUNNING, started_at=now, journal_node=journal_node)


def record_solo_time(jobs: JobTable, job: str, fence: int, pace: SoloTrainingTime) -> JobTable:
    """Store a run's measured pace. A second report is accepted only for the larger net of a contest."""
    run = require_assigned(jobs, job, fence)
    if not isinstance(run.task, tasks.TrainingTask):
        raise CommandRefused(RefusalCode.TRAINING_NOT_RUNNING, job=job)
    if run.pace is not None and (pace.size == run.pace.size or pace.size != run.task.rival_size):
        raise CommandRefused(RefusalCode.NO_CHANGE)
    return _update_job(jobs, run, pace=pace)


def complete(jobs: JobTable, job: str, fence: int, outcome: tasks.JobOutcome, now: float) -> JobTable:
    """End a job that has succeeded, and keep its outcome."""
    record = require_assigned(jobs, job, fence)
    if outcome.kind != record.kind:
        raise CommandRefused(RefusalCode.WRONG_OUTCOME_KIND, job=job, kind=record.kind, given=outcome.kind)
    return _finish_job(jobs, record, JobStatus.SUCCEEDED, now, outcome=outcome)


def fail(
    jobs: JobTable, job: str, fence: int, reason: str, now: float, *, cause: JobEndCause | None, retry_at: float | None
) -> JobTable:
    """Count a failed attempt; the job is retried from `retry_at` on, or ends if that is None or no attempt is left."""
    record = require_assigned(jobs, job, fence)
    attempts = record.attempts + 1
    if retry_at is None or attempts >= record.attempts_max:
        return _finish_job(jobs, record, JobStatus.FAILED, now, attempts=attempts, reason=reason, cause=cause)
    return _requeue(jobs, record, cause, attempts=attempts, not_before=retry_at, reason=reason)


def release(jobs: JobTable, job: str, fence: int, reason: str, cause: JobEndCause | None) -> JobTable:
    """Return a job to the queue without counting a failed attempt."""
    return _requeue(jobs, require_assigned(jobs, job, fence), cause, reason=reason)


def cancel(jobs: JobTable, job: str, reason: str, now: float) -> JobTable:
    """End a job that is no longer wanted."""
    return _finish_job(jobs, _require_active(jobs, job), JobStatus.CANCELLED, now, reason=reason)


def revoke_node_leases(
    jobs: JobTable, node: str, session: int, cause: JobEndCause, now: float
) -> tuple[JobTable, tuple[str, ...]]:
    """Take from a node all jobs leased to its sessions before `session`; also return their names."""
    lost_jobs = [job for job in jobs.on(node) if job.session < session]
    for job in lost_jobs:
        losses = job.losses + 1
        # A gauntlet or a run can finish without its parts or child jobs, so these are not retried.
        is_optional = isinstance(job.task, tasks.GauntletPartTask | tasks.TrainingChildTask)
        if losses > LOSSES_MAX or is_optional:
            jobs = _finish_job(jobs, job, JobStatus.LOST, now, losses=losses, cause=cause)
        else:
            jobs = _requeue(jobs, job, cause, losses=losses)
    return jobs, tuple(job.id for job in lost_jobs)


def require_assigned(jobs: JobTable, job: str, fence: int) -> Job:
    """Return an assigned job; CommandRefused when the fence is not that of its latest assignment."""
    record = _require_active(jobs, job)
    if record.status not in ASSIGNED:
        raise CommandRefused(RefusalCode.JOB_NOT_ASSIGNED, job=job, status=record.status)
    if record.fence != fence:
        raise CommandRefused(RefusalCode.STALE_FENCE, job=job, current=record.fence, given=fence)
    return record


def require_parent_run(jobs: JobTable, task: tasks.TrainingChildTask) -> None:
    """Refuse a new child job unless its run can use it."""
    if _orphan_reason(jobs, task, is_assigned=False):
        raise CommandRefused(RefusalCode.TRAINING_NOT_RUNNING, job=task.run)


def assigned_helpers(jobs: JobTable, run: Job) -> list[Job]:
    """The helpers of a run's present assignment that have a node, by rank."""
    by_rank = {
        job.task.rank: job
        for job in jobs.active.values()
        if job.task.kind == "helper" and job.task.run_fence == run.fence and job.status in ASSIGNED
    }
    return [by_rank[rank] for rank in sorted(by_rank)]


def find_orphaned_child_jobs(jobs: JobTable) -> Iterator[tuple[Job, str]]:
    """The child jobs that must end, each with the reason."""
    for job in jobs.active.values():
        task = job.task
        if tasks.is_child_task(task) and (reason := _orphan_reason(jobs, task, is_assigned=job.status in ASSIGNED)):
            yield job, reason


@cache_by_identity(size_max=16)
def _group_by_game_and_kind(jobs: Mapping[str, Job]) -> Mapping[tuple[str, str], Sequence[Job]]:
    groups: dict[tuple[str, str], list[Job]] = {}
    for job in jobs.values():
        task = job.task
        groups.setdefault((task.game, task.kind), []).append(job)
    return groups


def _require_active(jobs: JobTable, job: str) -> Job:
    record = jobs.active.get(job)
    if record is None:
        if ended := jobs.finished.get(job):
            raise CommandRefused(RefusalCode.JOB_ENDED, job=job, status=ended.status)
        raise CommandRefused(RefusalCode.UNKNOWN_JOB, job=job)
    return record


def _requeue(jobs: JobTable, job: Job, cause: JobEndCause | None, **changes: object) -> JobTable:
    changes |= {"cause": cause, "exhausted_node": job.node if cause is JobEndCause.OUT_OF_MEMORY else None}
    return _update_job(jobs, job, status=JobStatus.QUEUED, node=None, session=0, started_at=None, pace=None, **changes)


def _update_job(jobs: JobTable, job: Job, **changes: object) -> JobTable:
    changed = job.model_copy(update=changes)
    return jobs.model_copy(update={"active": {**jobs.active, job.id: changed}})


def _finish_job(jobs: JobTable, job: Job, status: JobStatus, now: float, **changes: object) -> JobTable:
    ended = job.model_copy(update={"status": status, "ended_at": now, "journal_node": None, **NO_REASON, **changes})
    active = jobs.active.copy()
    del active[job.id]
    finished = append_bounded(jobs.finished, job.id, ended, FINISHED_MAX)
    return jobs.model_copy(update={"active": active, "finished": finished})


def _orphan_reason(jobs: JobTable, task: tasks.TrainingChildTask, *, is_assigned: bool) -> str:
    """Return why a child job is of no use to its run, or "" if it may continue."""
    run = next(iter(jobs.active_for_game(task.game, "training")), None)
    if isinstance(task, tasks.RivalTrainingTask) and run is not None and tasks.is_size_contest(run.task):
        return "a contest needs the larger net"
    if run is None or run.id != task.run:
        # A rival takes longer than a short run, and would never finish if it had to stop when that run succeeds.
        is_aborted = task.run in jobs.finished and jobs.finished[task.run].status is not JobStatus.SUCCEEDED
        may_continue = isinstance(task, tasks.RivalTrainingTask) and is_assigned and not is_aborted
        return "" if may_continue else f"{task.run} has ended"

    # A helper is tied to one assignment of its run, and to the net that the run is training.
    if not isinstance(task, tasks.TrainingHelperTask):
        return ""
    if run.pace is None or run.fence != task.run_fence:
        return f"{run.id} was interrupted"
    return "" if run.pace.size == task.training.size else f"{run.id} has moved on to its second net"
