"""Decision: the commands that a controller proposes, and what it waits for and why.

Every controller is a pure `decide(state, now)`: it compares the state with the desired state and returns the missing
steps. It may be called at any time and repeatedly, because the state refuses a command that comes too late.
"""

import math
from dataclasses import dataclass

from managers.runtime.condition import Condition, ConditionType, Severity
from managers.runtime.unschedulable_reasons import INSUFFICIENT_MEMORY
from managers.state.cluster_state import ClusterState
from managers.state.commands import CommandPayload
from managers.state.reason_messages import describe_job_end_reason
from managers.state.records.jobs import Job, JobEndCause, JobStatus
from ringrift_core.backoff import backoff_s

PAUSE_S = 60.0  # delay after a failed job before another of its kind is queued; doubles with each further failure
PAUSE_MAX_S = 3600.0


def wait_condition(
    game: str, work: str, message: str, *, is_stuck: bool = False, lacks_memory: bool = False
) -> Condition:
    """Build the condition that explains why some work is waiting.

    `work` is a kind of job, "promotion", "rollback" or "data". Set `is_stuck` if the work keeps failing or needs
    someone to act, and `lacks_memory` if a larger machine could do it.
    """
    return Condition(
        type=ConditionType.WORK_STUCK if is_stuck else ConditionType.WORK_WAITING,
        reason=INSUFFICIENT_MEMORY if lacks_memory else "",
        severity=Severity.INFO,
        message=message,
        game=game,
        subject=work,
    )


@dataclass(frozen=True, slots=True)
class Decision:
    """Commands in the order in which to propose them, and what is waited for."""

    commands: tuple[CommandPayload, ...] = ()
    waits: tuple[Condition, ...] = ()

    def __add__(self, other: "Decision") -> "Decision":
        return Decision((*self.commands, *other.commands), (*self.waits, *other.waits))


def describe_retry(job: Job, now: float) -> str:
    """Describe when a failed job will be retried and why it failed. Return "" if it may begin now."""
    wait_s = job.not_before - now
    if wait_s > 0:
        return f"next attempt in {wait_s:.0f} s; attempt {job.attempts} failed: {describe_job_end_reason(job)}"
    return ""


@dataclass(frozen=True, slots=True)
class FailureStreak:
    """Consecutive failures of one kind of job: how many, and when and why the latest job failed."""

    count: int
    ended_at: float
    reason: str
    cause: JobEndCause | None = None

    def backoff_left_s(self, now: float, failures_max: int) -> float:
        """Seconds until another job of the kind may be queued; `failures_max` failures make the pause PAUSE_MAX_S."""
        pause_s = backoff_s(PAUSE_S, self.count - 1, PAUSE_MAX_S) if self.count else 0.0
        if self.count >= failures_max:
            pause_s = PAUSE_MAX_S
        return max(0.0, self.ended_at + pause_s - now)


def failure_streak(state: ClusterState, game: str, kind: str) -> FailureStreak:
    """Count the consecutive failures of a kind of job since its last success.

    The streak is empty if the latest failure is older than PAUSE_MAX_S. Failed jobs that overlap in time count as one
    failure, because the later one was queued before the earlier one had failed.
    """
    count = 0
    ended_at = 0.0
    reason = ""
    cause = None
    counted_queued_at = math.inf
    for job in state.jobs.finished_for_game(game, kind):
        if not count and state.now - (job.ended_at or 0.0) > PAUSE_MAX_S:
            break
        if job.status not in {JobStatus.FAILED, JobStatus.LOST}:
            if job.status is JobStatus.SUCCEEDED or _is_successful_selfplay(job):
                break
            continue  # cancelled: neither a failure nor a success

        if not count:
            ended_at = job.ended_at or 0.0
            reason = describe_job_end_reason(job)
            cause = job.cause
        if (job.ended_at or 0.0) <= counted_queued_at:
            count += 1
            counted_queued_at = job.queued_at
        else:
            counted_queued_at = max(counted_queued_at, job.queued_at)  # of overlapping jobs the one queued last counts
    return FailureStreak(count, ended_at, reason, cause)


def _is_successful_selfplay(job: Job) -> bool:
    """Whether a selfplay job ran for PAUSE_S before it was cancelled: a success, because it never ends on its own."""
    played_s = 0.0 if job.started_at is None or job.ended_at is None else job.ended_at - job.started_at
    return job.kind == "selfplay" and played_s >= PAUSE_S


def backoff_condition(state: ClusterState, game: str, kind: str, now: float, failures_max: int) -> Condition | None:
    """Return the condition that pauses a kind of job after failures, or None if such a job may be queued.

    `failures_max` is the setting `safety.max_consecutive_failures`.
    """
    streak = failure_streak(state, game, kind)
    left_s = streak.backoff_left_s(now, failures_max)
    if not left_s:
        return None
    times = "" if streak.count == 1 else f" {streak.count} times in a row"
    reason = f"failed{times} ({streak.reason}); next attempt in {left_s:.0f} s"
    return wait_condition(game, kind, reason, is_stuck=True, lacks_memory=streak.cause is JobEndCause.OUT_OF_MEMORY)
