"""StalledJobReaper: takes back started jobs that their node no longer reports, or that make no progress. Pure.

A node stops a hung job itself after `jobs.hang_seconds`; these deadlines are for nodes that fail to. An own node is
trusted while it reports activity, because a job may wait in a Slurm queue for days. A guest's job must also advance.
A job's deadline for that grows with the pauses that it has recovered from, and doubles whenever it is taken back.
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
from managers.state.records.tasks import is_size_contest
from ringrift_core.backoff import backoff_s

HANG_PERIODS = 4  # of `jobs.hang_seconds`, without activity or without a training step
STALL_MIN_S = 1200.0  # however short that setting is here: other nodes have their own
GAMES_FACTOR = 18  # as much longer for games: they are played in lockstep, so on a slow machine none ends for hours
LAST_STEPS_SHARE = 0.95  # of a training run; its very last step may not be reported
PAUSE_FACTOR = 4  # of the longest pause after which a job has advanced again


@dataclass(slots=True)
class _AttemptProgress:
    """When a running job was last named in a heartbeat, and when it last advanced."""

    reported_at: float
    advanced_at: float
    text: str = ""  # its progress then
    pause_max_s: float = 0.0


class StalledJobReaper:
    """Watches running jobs while this node leads; `at` is monotonic seconds."""

    def __init__(self, settings: LiveSettings) -> None:
        self._settings = settings
        self._epoch = 0
        self._attempts: dict[tuple[str, int], _AttemptProgress] = {}  # by job and fence
        self._stalls = Counter[str]()  # by job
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
        """Requeue stalled jobs. `progress` has the jobs that nodes name; `reporting` nodes have a recent heartbeat."""
        known = self._attempts if state.epoch == self._epoch else {}  # another leader got the heartbeats meanwhile
        self._attempts = {}
        self._epoch = state.epoch
        if state.halt is not None:
            return Decision()
        self._stalls = Counter({job: count for job, count in self._stalls.items() if job in state.jobs.active})
        releases = list[RequeueJob]()
        for node, jobs in state.jobs.assigned_by_node().items():
            before = len(releases)
            is_guest = state.is_guest(node)
            for job in jobs:
                if job.status is not JobStatus.RUNNING or (len(jobs) > JOBS_MAX and job.id not in progress):
                    continue  # a heartbeat cannot list more jobs
                attempt = self._attempts[job.id, job.fence] = known.get((job.id, job.fence)) or _AttemptProgress(at, at)
                if job.id in progress or node not in reporting:
                    attempt.reported_at = at
                if reason := self._update_and_check_stall(job, attempt, progress.get(job.id), at, is_guest=is_guest):
                    releases.append(RequeueJob(job=job.id, fence=job.fence, reason=reason))
            if len(releases) > before and node not in self.penalized_nodes(at):
                self._penalties[node] = extend_penalty(self._penalties.get(node), at)
        return Decision(tuple(releases))

    def _update_and_check_stall(
        self, job: Job, attempt: _AttemptProgress, progress: JobProgress | None, at: float, *, is_guest: bool
    ) -> str:
        """Record a job's progress; returns why the job is taken back, "" if it is not."""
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
        factor = GAMES_FACTOR if is_progress_in_games(job, progress) else 1
        limit_s = backoff_s(self._stall_limit_s * factor, self._stalls[job.id])
        if paused_s <= max(limit_s, PAUSE_FACTOR * attempt.pause_max_s) or not is_guest:
            return ""
        self._stalls[job.id] += 1
        return f"the job made no progress on {job.node} for {paused_s:.0f} s"

    def penalized_nodes(self, at: float) -> Mapping[str, str]:
        """The nodes that get no jobs now because one has stalled there."""
        return {
            node: f"a job stalled there and was requeued; it will get another job in {penalty.until - at:.0f} s"
            for node, penalty in self._penalties.items()
            if penalty.until > at
        }


def is_progress_in_games(job: Job, progress: JobProgress | None) -> bool:
    """Whether progress is counted in games; a training run in which two sizes compete begins and ends with matches."""
    if job.kind not in {"training", "rival"}:
        return True
    share = 0.0 if progress is None or progress.gauge is None else progress.gauge.share or 0.0
    return is_size_contest(job.task) and not 0 < share < LAST_STEPS_SHARE
