"""Predicts the next steps of a configuration, each with a range.

The best source comes first: what the running job has measured, then the latest jobs of its kind or the recent rate of
games, then a first guess from the settings and the cores.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from managers.jobs.job_progress import ProgressMetrics
from managers.report.estimate import FEW, NOW, UNKNOWN, Estimate
from managers.report.first_guess import FirstGuess
from managers.report.status_records import Milestone
from managers.state.cluster_state import ClusterState
from managers.state.jobs import Job, JobStatus
from managers.state.learners import Learner, NetStatus
from managers.state.tasks import is_dry_run

DURATIONS_MAX = 5  # latest jobs of a kind that its duration is taken from
SCANNED_JOBS_MAX = 2_000  # latest ended jobs that are searched for them
VERDICTS_MAX = 20  # latest candidates from which the chance of the next one is taken
VERDICTS_LEAST = 5
GOOD = frozenset({NetStatus.PASSED, NetStatus.PROMOTED, NetStatus.ROLLED_BACK})  # of candidates that have passed
LATE = 0.25  # a job that takes longer than expected is given this share of its time so far
NO_GAUGE = ProgressMetrics()


@dataclass(frozen=True, slots=True)
class Outlook:
    """The data from which the times of coming events, such as the next promotion, are predicted."""

    state: ClusterState
    now: float
    gauges: Mapping[str, ProgressMetrics] = field(default_factory=dict)  # of running jobs, by id
    guess: FirstGuess | None = None
    _measured_s: dict[tuple[str, str], list[float]] = field(default_factory=dict)  # durations that were looked up

    def gauge(self, job: Job) -> ProgressMetrics:
        """What is measured of a job; nothing unless it is running."""
        return self.gauges.get(job.id, NO_GAUGE) if job.status is JobStatus.RUNNING else NO_GAUGE

    def duration(self, game: str, kind: str, job: Job | None = None) -> Estimate:
        """How long a job of a kind takes, by the latest that succeeded."""
        before_s = self._durations_s(game, kind)
        return Estimate.of(before_s) if before_s or self.guess is None else self.guess.duration(game, kind, job)

    def left(self, job: Job) -> Estimate:
        """How long a job will still take; unknown for selfplay, which continues until it is stopped."""
        run, spent_s = self.gauge(job).run, self.spent_s(job)
        if run is not None:
            low_s, likely_s, high_s = sorted((run.low_s, run.likely_s, run.high_s))
            return Estimate(likely_s, low_s, high_s).after(spent_s)
        if job.kind == "selfplay":
            return UNKNOWN
        if (compiled := self.gauge(job).compiled) is not None and self.guess is not None:  # its work has not begun
            return self.guess.compiling(compiled).then(self.duration(job.game, job.kind, job))
        if longer_s := [it for it in self._durations_s(job.game, job.kind) if it > spent_s]:
            return Estimate.of(longer_s).after(spent_s)
        expected = self.duration(job.game, job.kind, job).after(spent_s)
        return expected.together(Estimate(LATE * spent_s, 0.0, spent_s))

    def compiled(self, game: str) -> float | None:
        """The share of the kernels that is ready, while all selfplay of a configuration is waiting for them."""
        shares = [self.gauge(job).compiled for job in self.state.jobs.of_game(game, "selfplay") if job.started_at]
        return None if None in shares else max((it for it in shares if it is not None), default=None)

    def games(self, game: str, count: int, rate: "GamesRate") -> Estimate:
        """Until this many games are played."""
        if rate.per_h or self.guess is None:
            return rate.time_for(count)
        compiled = self.compiled(game)
        return self.guess.games(game, count).then(NOW if compiled is None else self.guess.compiling(compiled))

    def spent_s(self, job: Job) -> float:
        """How long a job has run."""
        return 0.0 if job.started_at is None else max(0.0, self.now - job.started_at)

    def _durations_s(self, game: str, kind: str) -> list[float]:
        if (game, kind) in self._measured_s:
            return self._measured_s[game, kind]
        found = self._measured_s[game, kind] = []
        for number, job in enumerate(reversed(self.state.jobs.finished.values())):
            if number >= SCANNED_JOBS_MAX or len(found) >= DURATIONS_MAX:
                break
            if (job.game, job.kind, job.status) == (game, kind, JobStatus.SUCCEEDED) and job.started_at is not None:
                found.append((job.ended_at or job.started_at) - job.started_at)
        return found


@dataclass(frozen=True, slots=True)
class GamesRate:
    """Games per hour as measured recently, and the slowest and the fastest part of that time."""

    per_h: float | None = None
    spread: tuple[float, float] | None = None

    def time_for(self, games: int) -> Estimate:
        """Until this many games are played."""
        if not self.per_h:
            return UNKNOWN
        slow, fast = self.spread or (self.per_h / FEW, self.per_h * FEW)
        work = games * 3600
        return Estimate(work / self.per_h, work / fast if slow else None, work / slow if slow else None)


def milestones_of(
    outlook: Outlook, game: str, missing: int, rate: GamesRate, *, held: bool = False
) -> tuple[Milestone, ...]:
    """The next steps in their order; the next training needs `missing` more games, which come at this rate.

    `held`: something else delays the training, too, for an unknown time.
    """
    if outlook.state.halt is not None:
        return ()
    return tuple(_milestones(outlook, game, missing, rate, held=held))


def _milestones(outlook: Outlook, game: str, missing: int, rate: GamesRate, *, held: bool) -> Iterator[Milestone]:
    learner = outlook.state.learner(game)
    first, chance = "next candidate" if learner.has_started else "first candidate", pass_probability(learner)
    gauntlet_time = outlook.duration(game, "gauntlet")
    training = next(iter(outlook.state.jobs.of_game(game, "training")), None)
    gauntlet = next((job for job in outlook.state.jobs.of_game(game, "gauntlet") if not is_dry_run(job.task)), None)
    if training is not None:
        trained = outlook.left(training)
        yield _milestone("candidate", first, trained)
        yield _milestone("verdict", "gauntlet result", trained.then(gauntlet_time), chance)
        return
    evaluated = NOW
    if gauntlet is not None:
        evaluated = outlook.left(gauntlet)
        yield _milestone("verdict", "gauntlet result", evaluated, chance)
    played = outlook.games(game, missing, rate)
    if missing <= 0:
        played = UNKNOWN if held and gauntlet is None else NOW
    begins = played.together(evaluated)
    trained = begins.then(outlook.duration(game, "training"))
    yield _milestone("training", "next training starts" if learner.has_started else "first training starts", begins)
    yield _milestone("candidate", first, trained)
    if gauntlet is None:
        yield _milestone("verdict", "gauntlet result", trained.then(gauntlet_time), chance)


def pass_probability(learner: Learner) -> float | None:
    """The chance that a candidate passes, by the latest that were judged; None while those are few."""
    evaluated = [
        it.status in GOOD for it in reversed(learner.nets.values()) if it.status in GOOD | {NetStatus.NOT_PASSED}
    ]
    latest = evaluated[:VERDICTS_MAX]
    if len(latest) < VERDICTS_LEAST:
        return None
    return (sum(latest) + 1) / (len(latest) + 2)  # Laplace's rule: never surely, never surely not


def span(seconds: float) -> str:
    """A duration as a short text, in seconds, minutes or hours."""
    if seconds < 90:
        return f"{seconds:.0f} s"
    return f"{seconds / 60:.0f} min" if seconds < 5400 else f"{seconds / 3600:.1f} h"


def _milestone(what: str, text: str, when: Estimate, chance: float | None = None) -> Milestone:
    fields = {"in_s": when.likely_s, "in_s_low": when.low_s, "in_s_high": when.high_s, "chance": chance}
    separator = ": " if when.likely_s is None else " "
    return Milestone.model_validate({"what": what, "text": f"{text}{separator}{_text_of(when)}", **fields})


def _text_of(when: Estimate) -> str:
    if when.likely_s is None:
        return "not known yet"
    if (when.high_s or when.likely_s) < 1:
        return "any moment now"
    if when.low_s is None or when.high_s is None or span(when.low_s) == span(when.high_s):
        return f"in about {span(when.likely_s)}"
    if when.low_s < 1:
        return f"within {span(when.high_s)}"
    low, high = span(when.low_s), span(when.high_s)
    number, unit = low.split()
    return f"in {number if high.endswith(unit) else low} to {high}"
