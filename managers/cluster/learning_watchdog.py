"""LearningWatchdog: monitors selfplay, training, evaluation and promotion of each game by their outcomes in the state.

All voters do this, so a condition outlasts a change of leader. Failures are read from the finished jobs, so they also
outlast a restart, and end only with a success.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import takewhile

from managers.cluster.learning_duties import DUTY_OF_JOB, EVALUATION, SELFPLAY, TRAINING
from managers.deciders.learning.feedback_loop_controller import FeedbackLoopController, newest_candidate
from managers.deciders.learning.promotion_controller import passed_nets
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler
from managers.deciders.scheduling.training_coordinator import TrainingCoordinator
from managers.jobs.progress_summary import QUIET_SHARE, JobProgress
from managers.runtime.condition import Condition, ConditionType
from managers.runtime.duties import Duty, DutyRegistry, DutySpec
from managers.runtime.unschedulable_reasons import INSUFFICIENT_MEMORY
from managers.state.cluster_state import ClusterState
from managers.state.reason_messages import describe_job_end_reason
from managers.state.records.jobs import Job, JobEndCause, JobStatus
from managers.state.records.learners import NetStatus
from managers.state.records.tasks import GauntletTask
from ringrift_core.config.schema import Settings

JOB_DEADLINE_S = 2400.0  # longer than the 30 minutes that a job may take to fetch its inputs
HANG_PERIODS = 8  # the deadline is at least this many times `jobs.hang_seconds`
GAMES_DEADLINE_S = 6 * 3600.0  # games are played in lockstep, so on a slow machine none ends for hours
MEMORY_WAIT_S = 120.0  # how long to wait for a machine with enough memory, which may be restarting
PROMOTION_DEADLINE_S = 2 * 3600.0  # a small leader may have to download a large net and verify its gauntlet

PROMOTION = DutySpec(
    name="promotion",
    condition_type=ConditionType.PROMOTION_STALLED,
    title="Promotion of {game}",
    remedy="A candidate is ready. See AUTO_PROMOTION and MODEL_SYNC in the leader's logs/coordination.log.",
    is_cluster_wide=True,
)
MEMORY_REMEDY = "Free some memory, or add a machine that has more."


@dataclass(frozen=True, slots=True)
class LearningWatchdogInputs:
    """What one node knows of the learning loop at one moment."""

    state: ClusterState
    settings: Settings
    now: float
    progress: Mapping[str, JobProgress]  # by job
    can_run_jobs: bool = True  # False without a quorum or a usable machine, which have their own conditions
    promotion_waits: Sequence[Condition] | None = None  # None: this node does not lead
    dispatch_waits: Sequence[Condition] = ()


class _MonitoredGameDuty:
    """One duty of one game, with the values that the registry polls."""

    def __init__(self, duties: DutyRegistry, spec: DutySpec, game: str, deadline_s: float) -> None:
        self.deadline_s = deadline_s
        self.is_pending = False
        self.is_blocked = False
        self.duty: Duty = duties.register(
            spec,
            lambda: self.deadline_s,
            is_pending=lambda: self.is_pending,
            is_blocked=lambda: self.is_blocked,
            game=game,
        )
        self.failed_job: Job | None = None  # the latest job that has failed since the last success
        self.has_lost_games = False  # whether a job has ended with GAMES_LOST since the last success
        self.progress: dict[str, str] = {}  # by job, as last reported
        self.progressed_at: float | None = None

    def record_finished(self, job: Job) -> None:
        if job.status is JobStatus.SUCCEEDED:
            self.failed_job = None
            self.has_lost_games = False
            self.progressed_at = None
            self.duty.record_success(job.ended_at)
        elif job.cause is JobEndCause.GAMES_LOST and not self.has_lost_games:
            self.has_lost_games = True  # selfplay replaces the lost games, so only a second loss counts as a failure
        elif job.status is not JobStatus.CANCELLED:
            self.failed_job = job

    def report_last_failure(self) -> None:
        if (job := self.failed_job) is not None:
            remedy = f"It is retried automatically. Run `ringrift jobs {job.id}` for details."
            if job.cause is JobEndCause.OUT_OF_MEMORY:
                remedy = f"{MEMORY_REMEDY} {remedy}"
            self.duty.record_failure(describe_job_end_reason(job), remedy)

    def record_memory_wait(self, message: str, *, is_busy: bool) -> None:
        """Record that a job fits on no machine.

        If `is_busy`, other jobs may free their memory, so the full deadline applies.
        """
        self.is_blocked = False
        if self.duty.status.waiting_s >= (self.deadline_s if is_busy else MEMORY_WAIT_S):
            self.duty.record_failure(message, MEMORY_REMEDY)


class LearningWatchdog:
    """Maintains the four learning duties of each active game. Call `update` every few seconds."""

    def __init__(self, duties: DutyRegistry) -> None:
        self._registry = duties
        self._duties: dict[tuple[DutySpec, str], _MonitoredGameDuty] = {}
        self._games: tuple[str, ...] = ()
        self._last_finished: str | None = None  # the latest finished job that was read
        self._counted_games: dict[str, int] = {}

    def update(self, snapshot: LearningWatchdogInputs | None) -> None:
        """Record outcomes and progress. Pass None if this node does not monitor the learning loop."""
        self._set_monitored_games(() if snapshot is None else snapshot.settings.active_games)
        if snapshot is None:
            return
        state = snapshot.state
        settings = snapshot.settings
        now = snapshot.now
        self._read_finished_jobs(state)

        non_selfplay_jobs = [job for job in state.jobs.active.values() if job.kind != "selfplay"]
        running = (job for job in state.jobs.active.values() if job.status is JobStatus.RUNNING)
        playing_games = {job.game for job in running if job.kind == "selfplay"}
        training = TrainingCoordinator(settings)
        feedback = FeedbackLoopController(settings)
        games_to_evaluate = {
            command.game for command in feedback.decide(state, now).commands if command.kind == "judge"
        }
        for game in self._games:
            self._update_selfplay_duty(
                snapshot, game, is_playing=game in playing_games, is_busy=_is_any_running(non_selfplay_jobs)
            )
            can_train = training.wait_reason(state, game, now) is None
            self._update_job_duty(snapshot, game, "training", non_selfplay_jobs, is_due=can_train)
            self._update_job_duty(snapshot, game, "gauntlet", non_selfplay_jobs, is_due=game in games_to_evaluate)
            self._update_promotion_duty(snapshot, game)

        for wait in snapshot.dispatch_waits:
            if wait.reason == INSUFFICIENT_MEMORY and wait.subject in DUTY_OF_JOB and wait.game in self._games:
                is_busy = _is_any_running(non_selfplay_jobs) or (wait.subject == "selfplay" and bool(playing_games))
                self._duties[DUTY_OF_JOB[wait.subject], wait.game].record_memory_wait(wait.message, is_busy=is_busy)

        # Nothing is due during a halt, and deadlines pause while no job can run.
        for entry in self._duties.values():
            entry.is_pending &= state.halt is None
            entry.is_blocked |= not snapshot.can_run_jobs

    def _set_monitored_games(self, games: tuple[str, ...]) -> None:
        deadlines_s = {SELFPLAY: GAMES_DEADLINE_S, PROMOTION: PROMOTION_DEADLINE_S}
        for game in set(games) ^ set(self._games):  # the games that were added or removed
            self._last_finished = None
            self._counted_games.pop(game, None)
            for spec in (SELFPLAY, TRAINING, EVALUATION, PROMOTION):
                if game in games:
                    deadline_s = deadlines_s.get(spec, JOB_DEADLINE_S)
                    self._duties[spec, game] = _MonitoredGameDuty(self._registry, spec, game, deadline_s)
                else:
                    self._registry.unregister(self._duties.pop((spec, game)).duty)
        self._games = games

    def _read_finished_jobs(self, state: ClusterState) -> None:
        if self._last_finished is None:
            for entry in self._duties.values():
                entry.has_lost_games = False  # all jobs are read again, and one loss must not count twice
        unread = list(takewhile(lambda job: job.id != self._last_finished, reversed(state.jobs.finished.values())))
        for job in reversed(unread):
            self._last_finished = job.id
            # The result of a requested gauntlet goes to whoever requested it, so it is not monitored here.
            is_submitted = isinstance(job.task, GauntletTask) and job.task.form.asked
            if job.kind in DUTY_OF_JOB and job.game in self._games and not is_submitted:
                self._duties[DUTY_OF_JOB[job.kind], job.game].record_finished(job)

    def _update_selfplay_duty(
        self, snapshot: LearningWatchdogInputs, game: str, *, is_playing: bool, is_busy: bool
    ) -> None:
        entry = self._duties[SELFPLAY, game]
        total = snapshot.state.learner(game).total_data
        # Newly counted games are a success. At the first poll, it is dated by the newest game.
        if game not in self._counted_games and total.games:
            entry.duty.record_success(min(total.newest_at, snapshot.now))
        elif total.games > self._counted_games.get(game, 0):
            entry.duty.record_success()
        self._counted_games[game] = total.games

        # Games that are newer than a failure show that selfplay has recovered.
        if entry.failed_job is not None and (entry.failed_job.ended_at or 0.0) < total.newest_at:
            entry.failed_job = None
        if not is_playing:  # one faulty machine among many does not stop selfplay
            entry.report_last_failure()

        scheduler = SelfplayScheduler(snapshot.settings)
        entry.is_pending = not scheduler.has_enough_bootstrap_games(snapshot.state, game, snapshot.now)
        is_gpu_taken = any(job.gpus and job.status is JobStatus.RUNNING for job in snapshot.state.jobs.active.values())
        entry.is_blocked = (is_busy or is_gpu_taken) and not is_playing  # a turn on a GPU may be hours away

    def _update_job_duty(
        self, snapshot: LearningWatchdogInputs, game: str, kind: str, active_jobs: Sequence[Job], *, is_due: bool
    ) -> None:
        """Update the duty for a kind of job. `active_jobs` has the jobs of all games, except selfplay."""
        entry = self._duties[DUTY_OF_JOB[kind], game]
        hang_s = snapshot.settings.jobs.hang_seconds
        jobs = [job for job in active_jobs if (job.game, job.kind) == (game, kind)]
        if kind == "gauntlet" and snapshot.settings.promotion.skip_gauntlet:
            entry.failed_job = None  # no gauntlet will follow
        entry.report_last_failure()
        entry.deadline_s = max(JOB_DEADLINE_S, HANG_PERIODS * hang_s)
        entry.is_pending = is_due or bool(jobs) or entry.failed_job is not None
        # The deadline pauses while the jobs are only queued behind other running work.
        entry.is_blocked = {job.status for job in jobs} == {JobStatus.QUEUED} and _is_any_running(active_jobs)

        # A changed progress text restarts the deadline.
        entry.progress = {job.id: entry.progress.get(job.id, "") for job in jobs}
        for job in jobs:
            report = snapshot.progress.get(job.id)
            if report is None or report.silent_s is None or report.silent_s > QUIET_SHARE * hang_s:
                continue
            if report.progress not in {"", entry.progress[job.id]}:
                entry.progress[job.id] = report.progress
                entry.progressed_at = snapshot.now
                entry.duty.record_progress()
            elif not report.progress or job.kind != "training":  # active, but with no figure to report yet
                entry.progressed_at = entry.progressed_at or snapshot.now
                entry.is_blocked |= snapshot.now - entry.progressed_at < GAMES_DEADLINE_S

    def _update_promotion_duty(self, snapshot: LearningWatchdogInputs, game: str) -> None:
        entry = self._duties[PROMOTION, game]
        learner = snapshot.state.learner(game)
        if learner.current_reign is not None:
            entry.duty.record_success(learner.current_reign.at)

        waits = [wait for wait in snapshot.promotion_waits or () if wait.game == game]
        policy = snapshot.settings.promotion
        # A promotion is not due if the settings may be what holds it back.
        is_limited = not policy.auto_promote or policy.max_promotions_per_day is not None
        is_declined = is_limited and any(wait.type is ConditionType.WORK_STUCK for wait in waits)
        if waits:
            entry.duty.record_failure(waits[0].message)

        if policy.skip_gauntlet:
            net = newest_candidate(learner)
            has_net = net is not None and net.status is NetStatus.UNJUDGED and net.sha256 not in learner.blocked
        else:
            has_net = bool(passed_nets(learner))
        entry.is_pending = snapshot.promotion_waits is not None and has_net and not is_declined
        entry.is_blocked = False


def _is_any_running(jobs: Sequence[Job]) -> bool:
    return any(job.status is JobStatus.RUNNING for job in jobs)
