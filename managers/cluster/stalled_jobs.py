"""StalledJobReaper: takes back started jobs that their node no longer reports, or that make no progress. Pure.

A node stops a hung job itself after `jobs.hang_seconds`; these deadlines are for nodes that fail to. A node that is
not a guest only has to report activity, because a job may wait in a Slurm queue for days. A guest's job must advance.
The deadline for advancing grows with the pauses that the job has recovered from, and doubles when it is taken back.
"""

from collections import Counter
from collections.abc import Collection, Mapping
from dataclasses import dataclass

from managers.cluster.heartbeat_table import JOBS_MAX
from managers.deciders.decision import Decision
from managers.deciders.scheduling.job_reaper import UNREPORTED_S, NodeAssignmentBackoff, extend_penalty
from managers.jobs.progress_summary import JobProgress
from managers.runtime.live_settings import LiveSettings
from managers.state.cluster_state import ClusterState
from managers.state.commands import RequeueJob
from managers.state.records.jobs import Job, JobStatus
from ringrift_core.backoff import backoff_s

HANG_PERIODS = 4  # a job is stalled after this many times `jobs.hang_seconds` without activity or a training step
STALL_MIN_S = 1200.0  # the shortest deadline, because other nodes may have a longer `jobs.hang_seconds`
# Jobs that play games get this many times longer. Games run in lockstep, so on a slow machine none ends for hours.
GAMES_FACTOR = 18
PAUSE_FACTOR = 4  # a job may pause this many times longer than the longest pause that it has recovered from


@dataclass(slots=True)
class _AttemptProgress:
    """When a running job was last named in a heartbeat, and when it last advanced."""

    reported_at: float
    advanced_at: float
    text: str = ""  # its progress text at `advanced_at`
    pause_max_s: float = 0.0


class StalledJobReaper:
    """Watches running jobs while this node leads; `at` is monotonic seconds."""

    def __init__(self, settings: LiveSettings) -> None:
        self._settings = settings
        self._epoch = 0
        self._attempts: dict[tuple[str, int], _AttemptProgress] = {}  # by job and fence
        self._stalls = Counter[str]()  # how often each job was taken back for lack of progress
        self._penalties: dict[str, NodeAssignmentBackoff] = {}

    @property
    def _unreported_limit_s(self) -> float:
        return max(UNREPORTED_S, 2 * self._settings.current.jobs.lease_seconds)

    @property
    def _stall_limit_s(self) -> float:
        return max(STALL_MIN_S, HANG_PERIODS * self._settings.current.jobs.hang_seconds, self._unreported_limit_s)

    def decide(
        self, state: ClusterState, progress: Mapping[str, JobProgress], reporting: Collection[str], at: float
    ) -> Decision:
        """Requeue stalled jobs, and penalize their nodes.

        `progress` has the jobs that heartbeats name. `reporting` has the nodes with a recent heartbeat.
        """
        # After a change of epoch, another leader may have received the heartbeats.
        previous_attempts = self._attempts if state.epoch == self._epoch else {}
        self._attempts = {}
        self._epoch = state.epoch
        if state.halt is not None:
            return Decision()

        self._stalls = Counter({job: count for job, count in self._stalls.items() if job in state.jobs.active})
        requeues = list[RequeueJob]()
        for node, jobs in state.jobs.assigned_by_node().items():
            count_before = len(requeues)
            is_guest = state.is_guest(node)
            for job in jobs:
                if job.status is not JobStatus.RUNNING or (len(jobs) > JOBS_MAX and job.id not in progress):
                    continue  # a heartbeat lists at most JOBS_MAX jobs, so a missing one proves nothing
                attempt = previous_attempts.get((job.id, job.fence)) or _AttemptProgress(reported_at=at, advanced_at=at)
                self._attempts[job.id, job.fence] = attempt
                if job.id in progress or node not in reporting:
                    attempt.reported_at = at
                if reason := self._update_and_check_stall(job, attempt, progress.get(job.id), at, is_guest=is_guest):
                    requeues.append(RequeueJob(job=job.id, fence=job.fence, reason=reason))
            if len(requeues) > count_before and node not in self.penalized_nodes(at):
                self._penalties[node] = extend_penalty(self._penalties.get(node), at)
        return Decision(tuple(requeues))

    def _update_and_check_stall(
        self, job: Job, attempt: _AttemptProgress, progress: JobProgress | None, at: float, *, is_guest: bool
    ) -> str:
        """Record a job's progress. Return why the job must be taken back, or "" if it may continue."""
        if at - attempt.reported_at > self._unreported_limit_s:
            return f"{job.node} started the job but stopped reporting it"
        if progress is not None and (progress.silent_s or 0.0) > self._stall_limit_s:
            return f"the job showed no activity on {job.node} for {progress.silent_s:.0f} s"

        paused_s = at - attempt.advanced_at
        if progress is not None and progress.progress != attempt.text:
            attempt.text = progress.progress
            attempt.advanced_at = at
            attempt.pause_max_s = max(attempt.pause_max_s, paused_s)
            return ""

        factor = 1 if job.kind == "training" else GAMES_FACTOR
        limit_s = backoff_s(self._stall_limit_s * factor, self._stalls[job.id])
        if paused_s <= max(limit_s, PAUSE_FACTOR * attempt.pause_max_s) or not is_guest:
            return ""
        self._stalls[job.id] += 1
        return f"the job made no progress on {job.node} for {paused_s:.0f} s"

    def penalized_nodes(self, at: float) -> Mapping[str, str]:
        """Return the nodes that get no jobs now because a job has stalled there, with a message for each."""
        return {
            node: f"a job stalled there and was requeued; it will get another job in {penalty.until - at:.0f} s"
            for node, penalty in self._penalties.items()
            if penalty.until > at
        }
