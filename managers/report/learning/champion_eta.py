"""Reports which stage the next champion of a configuration has reached, and predicts the remaining stages; pure.

Each estimate has a range, and uses the best available source: the running job's measurements, the latest jobs of its
kind or the recent rate of games, or else a cost model that is based on the settings and the cores.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from functools import reduce
from itertools import islice

from managers.jobs.progress_summary import ProgressMetrics, format_compile_progress
from managers.report.learning.durations import (
    FEW_SAMPLES_FACTOR,
    NOW,
    UNKNOWN,
    FallbackDurationModel,
    TimeEstimate,
)
from managers.report.learning.next_test import measure_distance_to_test
from managers.report.status_records import CandidateStage, PredictedMilestone
from managers.report.text_format import format_short_duration, upper_first
from managers.state.cluster_state import ClusterState
from managers.state.records.jobs import Job, JobStatus
from managers.state.records.learners import Learner, NetStatus
from managers.state.records.tasks import GauntletTask, is_dry_run_gauntlet

DURATIONS_MAX = 5  # a job's duration is estimated from this many recent jobs of its kind
SCANNED_JOBS_MAX = 2_000  # the search for recent durations covers at most this many finished jobs
VERDICTS_MAX = 20  # the pass probability is estimated from this many recent candidates
VERDICTS_MIN = 5
PASSED_STATUSES = frozenset({NetStatus.PASSED, NetStatus.PROMOTED, NetStatus.ROLLED_BACK})
LATE = 0.25  # a job is expected to need at least this share of its elapsed time again, even if it is overdue
NO_GAUGE = ProgressMetrics()


@dataclass(frozen=True, slots=True)
class SelfplayRate:
    """The recent games per hour. `spread` has the lowest and the highest rate within the measured period."""

    per_h: float | None = None
    spread: tuple[float, float] | None = None

    def time_to_play(self, games: int) -> TimeEstimate:
        """Estimate how long it takes to play this many games."""
        if not self.per_h:
            return UNKNOWN
        slowest, fastest = self.spread or (self.per_h / FEW_SAMPLES_FACTOR, self.per_h * FEW_SAMPLES_FACTOR)
        likely_s = games * 3600 / self.per_h
        if not slowest:
            return TimeEstimate(likely_s)
        return TimeEstimate(likely_s, low_s=games * 3600 / fastest, high_s=games * 3600 / slowest)


@dataclass(frozen=True, slots=True)
class EtaEstimator:
    """Predicts how long jobs and selfplay will take."""

    state: ClusterState
    now: float
    gauges: Mapping[str, ProgressMetrics] = field(default_factory=dict)  # the metrics of running jobs, by job id
    guess: FallbackDurationModel | None = None  # used until a duration has been measured

    def job_progress_metrics(self, job: Job) -> ProgressMetrics:
        """Return the metrics of a running job, and empty metrics for any other."""
        return self.gauges.get(job.id, NO_GAUGE) if job.status is JobStatus.RUNNING else NO_GAUGE

    def typical_job_duration(self, game: str, kind: str, job: Job | None = None) -> TimeEstimate:
        """Estimate the duration of a kind of job from the latest ones that succeeded, or else from the cost model."""
        durations_s = self._recent_durations_s(game, kind)
        if durations_s or self.guess is None:
            return TimeEstimate.from_durations(durations_s)
        return self.guess.job_duration(game, kind, job)

    def time_left(self, job: Job) -> TimeEstimate:
        """Estimate how long a job will still take. It is unknown for selfplay, which runs until it is stopped."""
        job_forecast = self.job_progress_metrics(job).run
        spent_s = self.elapsed_s(job)
        if job_forecast is not None:  # the job has measured its own speed
            low_s, likely_s, high_s = sorted((job_forecast.low_s, job_forecast.likely_s, job_forecast.high_s))
            return TimeEstimate(likely_s, low_s, high_s).minus_elapsed(spent_s)
        if job.kind == "selfplay":
            return UNKNOWN

        compiled_share = self.job_progress_metrics(job).compiled
        if compiled_share is not None and self.guess is not None:  # the job is still compiling its kernels
            compile_time = self.guess.compile_time_left(compiled_share)
            return compile_time.followed_by(self.typical_job_duration(job.game, job.kind, job))

        # Only earlier jobs that took longer than this one has run so far can predict its end.
        durations_s = self._recent_durations_s(job.game, job.kind)
        longer_s = [duration_s for duration_s in durations_s if duration_s > spent_s]
        if longer_s:
            return TimeEstimate.from_durations(longer_s).minus_elapsed(spent_s)

        # No earlier job took this long. Use the typical duration, but predict at least LATE of the elapsed time.
        expected = self.typical_job_duration(job.game, job.kind, job).minus_elapsed(spent_s)
        return expected.in_parallel(TimeEstimate(LATE * spent_s, 0.0, spent_s))

    def kernel_compile_progress(self, game: str) -> float | None:
        """Return the share of the kernels that is compiled, or None unless all started selfplay jobs are compiling."""
        jobs = self.state.jobs.active_for_game(game, "selfplay")
        shares = [self.job_progress_metrics(job).compiled for job in jobs if job.started_at]
        return None if None in shares else max((share for share in shares if share is not None), default=None)

    def time_to_play_games(self, game: str, count: int, rate: SelfplayRate) -> TimeEstimate:
        """Estimate how long it takes to play `count` games.

        `rate` is used only before there is a net. From then on runs wait for samples, and the first games to end are
        the shortest.
        """
        if self.guess is None or (rate.per_h and self.state.learner(game).current is None):
            return rate.time_to_play(count)
        compiled_share = self.kernel_compile_progress(game)
        compile_time = NOW if compiled_share is None else self.guess.compile_time_left(compiled_share)
        return self.guess.selfplay_time(game, count, self.now).followed_by(compile_time)

    def time_to_verdict(self, game: str, until_trained: TimeEstimate) -> TimeEstimate:
        """Estimate the time until the end of the next gauntlet, given the time until the next candidate."""
        until_started = until_trained
        if self.guess is not None:
            until_testable = self._time_to_testable_net(self.guess, game, until_trained)
            ratings = self.state.jobs.active_for_game(game, "rating")
            rating_s = sum(self.elapsed_s(job) + (self.time_left(job).likely_s or 0.0) for job in ratings)
            until_started = until_testable.in_parallel(self.guess.time_share_delay(game, self.now, rating_s))
        return until_started.followed_by(self.typical_job_duration(game, "gauntlet"))

    def _time_to_testable_net(
        self, model: FallbackDurationModel, game: str, until_trained: TimeEstimate
    ) -> TimeEstimate:
        distance = measure_distance_to_test(self.state, model.settings, game)
        if distance.runs <= 1:
            return until_trained if distance.runs else NOW
        last_run = self.typical_job_duration(game, "training")
        if self.state.learner(game).current is None:  # the later samples are played by the first net
            until_played = until_trained.followed_by(model.time_to_play_samples(game, distance.later_samples, self.now))
        else:
            until_played = model.time_to_play_samples(
                game, distance.next_run_samples + distance.later_samples, self.now
            )

        # The last run starts when its samples are played, and when all runs before it have ended.
        until_free = reduce(TimeEstimate.followed_by, [last_run] * (distance.runs - 2), until_trained)
        return until_played.in_parallel(until_free).followed_by(last_run)

    def elapsed_s(self, job: Job) -> float:
        """Return how long a job has been running."""
        return 0.0 if job.started_at is None else max(0.0, self.now - job.started_at)

    def _recent_durations_s(self, game: str, kind: str) -> list[float]:
        durations_s = (
            (job.ended_at or job.started_at) - job.started_at
            for job in islice(self.state.jobs.finished_for_game(game, kind), SCANNED_JOBS_MAX)
            if job.status is JobStatus.SUCCEEDED and job.started_at is not None
        )
        return list(islice(durations_s, DURATIONS_MAX))


def predict_milestones(
    eta: EtaEstimator, game: str, missing: int, rate: SelfplayRate, *, held: bool = False
) -> tuple[PredictedMilestone, ...]:
    """Predict the next milestones of a game, in order.

    The next training run needs `missing` more games, which arrive at `rate`. If `held` is set, something else also
    delays the run, for an unknown time.
    """
    if eta.state.halt is not None:
        return ()
    return tuple(_iter_milestones(eta, game, missing, rate, held=held))


def candidate_stage(
    eta: EtaEstimator, game: str, new_games: int, games_wanted: int, progress: Mapping[str, str]
) -> CandidateStage:
    """Return the furthest stage that a candidate has reached. `progress` describes the running jobs, by id."""
    learner = eta.state.learner(game)
    jobs = eta.state.jobs
    passed_nets = [
        net for net in learner.nets.values() if net.status is NetStatus.PASSED and net.against == learner.champion
    ]
    if passed_nets:
        return CandidateStage(number=3, share=None, text=f"{passed_nets[-1].label} has passed its gauntlet")

    gauntlets = (job for job in jobs.active_for_game(game, "gauntlet") if not is_dry_run_gauntlet(job.task))
    if (gauntlet := next(gauntlets, None)) is not None:
        text = _describe_job_progress(f"Testing {_candidate_label(learner, gauntlet)}", gauntlet, progress)
        return CandidateStage(number=2, share=_done_share(eta, gauntlet), text=text, job=gauntlet.id)

    if (training := next(iter(jobs.active_for_game(game, "training")), None)) is not None:
        text = _describe_job_progress("Training a candidate", training, progress)
        return CandidateStage(number=1, share=_done_share(eta, training), text=text, job=training.id)

    compiled_share = None if new_games else eta.kernel_compile_progress(game)
    if compiled_share is not None:
        return CandidateStage(number=0, share=0.0, text=upper_first(format_compile_progress(compiled_share)))
    if new_games >= games_wanted:
        return CandidateStage(number=0, share=1.0, text=f"{new_games:,} new games, enough to train")
    share = max(0.0, new_games / games_wanted)
    return CandidateStage(number=0, share=share, text=f"Selfplay for the next run is {int(100 * share)} % done")


def _iter_milestones(
    eta: EtaEstimator, game: str, missing: int, rate: SelfplayRate, *, held: bool
) -> Iterator[PredictedMilestone]:
    learner = eta.state.learner(game)
    ordinal = "next" if learner.has_learning_started else "first"
    pass_rate = pass_probability(learner)
    training = next(iter(eta.state.jobs.active_for_game(game, "training")), None)
    gauntlets = eta.state.jobs.active_for_game(game, "gauntlet")
    gauntlet = next((job for job in gauntlets if not is_dry_run_gauntlet(job.task)), None)

    if training is not None:
        until_trained = eta.time_left(training)
        yield _build_milestone("candidate", f"{ordinal} candidate", until_trained)
        until_evaluated = eta.time_to_verdict(game, until_trained) if gauntlet is None else eta.time_left(gauntlet)
        yield _build_milestone("verdict", "gauntlet result", until_evaluated, pass_rate)
        return

    until_evaluated = NOW
    if gauntlet is not None:
        until_evaluated = eta.time_left(gauntlet)
        yield _build_milestone("verdict", "gauntlet result", until_evaluated, pass_rate)

    # The next run starts once the games are played and the current gauntlet is over.
    until_played = eta.time_to_play_games(game, missing, rate)
    if missing <= 0:
        until_played = UNKNOWN if held and gauntlet is None else NOW
    until_training = until_played.in_parallel(until_evaluated)
    until_trained = until_training.followed_by(eta.typical_job_duration(game, "training"))
    yield _build_milestone("training", f"{ordinal} training starts", until_training)
    yield _build_milestone("candidate", f"{ordinal} candidate", until_trained)
    if gauntlet is None:
        yield _build_milestone("verdict", "gauntlet result", eta.time_to_verdict(game, until_trained), pass_rate)


def pass_probability(learner: Learner) -> float | None:
    """Estimate from recent verdicts how likely a candidate is to pass. Return None while there are too few."""
    evaluated = [net for net in learner.nets.values() if net.status in PASSED_STATUSES | {NetStatus.NOT_PASSED}]
    verdicts = [net.status in PASSED_STATUSES for net in evaluated[-VERDICTS_MAX:]]
    if len(verdicts) < VERDICTS_MIN:
        return None
    return (sum(verdicts) + 1) / (len(verdicts) + 2)  # Laplace's rule: never 0 or 1


def _build_milestone(what: str, text: str, when: TimeEstimate, chance: float | None = None) -> PredictedMilestone:
    fields = {"in_s": when.likely_s, "in_s_low": when.low_s, "in_s_high": when.high_s, "chance": chance}
    separator = ": " if when.likely_s is None else " "
    return PredictedMilestone.model_validate({"what": what, "text": f"{text}{separator}{format_eta(when)}", **fields})


def format_eta(when: TimeEstimate) -> str:
    """Say when something is expected: `in 10 to 40 min`."""
    if when.likely_s is None:
        return "not known yet"
    if (when.high_s or when.likely_s) < 1:
        return "any moment now"
    about = f"in about {format_short_duration(when.likely_s)}"
    if when.low_s is None or when.high_s is None:
        return about
    low = format_short_duration(when.low_s)
    high = format_short_duration(when.high_s)
    if low == high:
        return about
    if when.low_s < 1:
        return f"within {high}"
    number, unit = low.split()
    return f"in {number if high.endswith(unit) else low} to {high}"


def _candidate_label(learner: Learner, job: Job) -> str:
    net = learner.nets.get(job.task.candidate) if isinstance(job.task, GauntletTask) else None
    return "a candidate" if net is None else net.label


def _describe_job_progress(activity: str, job: Job, progress: Mapping[str, str]) -> str:
    if job.started_at is None:
        return f"{activity}: waiting for a free machine"
    progress_text = progress.get(job.id, "")
    return f"{activity}: {progress_text}" if progress_text else activity


def _done_share(eta: EtaEstimator, job: Job) -> float | None:
    """Return the share of a job's work that is done, or None while its node has not measured it."""
    return 0.0 if job.started_at is None else eta.job_progress_metrics(job).share
