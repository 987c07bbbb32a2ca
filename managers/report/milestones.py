"""Predicts the next steps of a configuration, with times only where rates and durations were measured.

A range comes from what was measured, too: from the rate at which games arrived recently, and from the shortest and the
longest of the latest jobs. It is unknown until RANGE_LEAST of them have finished.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from operator import add
from statistics import median

from managers.jobs.job_progress import training_left_s
from managers.report.status_records import Milestone
from managers.state.cluster_state import ClusterState
from managers.state.jobs import Job, JobStatus
from managers.state.learners import Learner, NetStatus
from managers.state.tasks import TrainingTask

DURATIONS_MAX = 5  # latest jobs of a kind that its duration is taken from
RANGE_LEAST = 3  # so many jobs of a kind give a range, too
LOOKED_MAX = 2_000  # latest ended jobs that are searched for them
VERDICTS_MAX = 20  # latest candidates from which the chance of the next one is taken
VERDICTS_LEAST = 5
GOOD = frozenset({NetStatus.PASSED, NetStatus.PROMOTED, NetStatus.ROLLED_BACK})  # of candidates that have passed

Work = Mapping[str, Mapping[str, object]]  # what each running job last reported


@dataclass(frozen=True, slots=True)
class Estimate:
    """Seconds until something: the likeliest number, and a range; None where they are unknown."""

    likely_s: float | None = None
    low_s: float | None = None
    high_s: float | None = None

    @classmethod
    def of(cls, samples_s: list[float]) -> "Estimate":
        """From how long the same thing took before."""
        if not samples_s:
            return UNKNOWN
        few = len(samples_s) < RANGE_LEAST
        return cls(median(samples_s), None if few else min(samples_s), None if few else max(samples_s))

    def then(self, other: "Estimate") -> "Estimate":
        """The time until two consecutive things have finished."""
        return self._with(other, add)

    def together(self, other: "Estimate") -> "Estimate":
        """The time until two concurrent things have both finished."""
        return self._with(other, max)

    def _with(self, other: "Estimate", join: Callable[[float, float], float]) -> "Estimate":
        pairs = ((self.likely_s, other.likely_s), (self.low_s, other.low_s), (self.high_s, other.high_s))
        return Estimate(*(None if one is None or two is None else join(one, two) for one, two in pairs))


UNKNOWN = Estimate()
NOW = Estimate(0.0, 0.0, 0.0)


@dataclass(frozen=True, slots=True)
class Outlook:
    """The data from which the times of coming events, such as the next promotion, are predicted."""

    state: ClusterState
    now: float
    reports: Work = field(default_factory=dict)

    def duration(self, game: str, kind: str) -> Estimate:
        """How long a job of a kind takes, by the latest that succeeded."""
        return Estimate.of(self._durations_s(game, kind))

    def left(self, job: Job) -> Estimate:
        """How long a job will still take, by those before it that took longer than it has taken so far."""
        before_s = self._durations_s(job.game, job.kind)
        reported_s = None
        if isinstance(job.task, TrainingTask):
            reported_s = training_left_s(self.reports.get(job.id, {}), job.task.batch)
        if reported_s is not None:  # it knows best, and earlier runs show how far such runs are from the usual
            usual_s = median(before_s) if len(before_s) >= RANGE_LEAST else 0.0
            if not usual_s:
                return Estimate(reported_s)
            return Estimate(reported_s, reported_s * min(before_s) / usual_s, reported_s * max(before_s) / usual_s)
        spent_s = self.spent_s(job)
        longer_s = [before - spent_s for before in before_s if before > spent_s]
        if before_s and not longer_s:
            return Estimate(0.0)
        return Estimate.of(longer_s)

    def spent_s(self, job: Job) -> float:
        """How long a job has run."""
        return 0.0 if job.started_at is None else max(0.0, self.now - job.started_at)

    def _durations_s(self, game: str, kind: str) -> list[float]:
        found: list[float] = []
        for number, job in enumerate(reversed(self.state.jobs.finished.values())):
            if number >= LOOKED_MAX or len(found) >= DURATIONS_MAX:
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
        """Until so many games are played."""
        if not self.per_h:
            return UNKNOWN
        slow, fast = self.spread or (0.0, 0.0)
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
    first, chance = "next candidate" if learner.nets else "first candidate", chance_of(learner)
    judging = outlook.duration(game, "gauntlet")
    training = next(iter(outlook.state.jobs.of_game(game, "training")), None)
    gauntlet = next(iter(outlook.state.jobs.of_game(game, "gauntlet")), None)
    if training is not None:
        trained = outlook.left(training)
        yield _milestone("candidate", f"{first} is ready", trained)
        yield _milestone("verdict", "gauntlet result", trained.then(judging), chance)
        return
    judged = NOW
    if gauntlet is not None:
        judged = outlook.left(gauntlet)
        yield _milestone("verdict", "gauntlet result", judged, chance)
    played = rate.time_for(missing)
    if missing <= 0:
        played = UNKNOWN if held and gauntlet is None else NOW
    begins = played.together(judged)
    trained = begins.then(outlook.duration(game, "training"))
    yield _milestone("training", "next training starts" if learner.nets else "first training starts", begins)
    yield _milestone("candidate", f"{first} is ready", trained)
    if gauntlet is None:
        yield _milestone("verdict", "gauntlet result", trained.then(judging), chance)


def chance_of(learner: Learner) -> float | None:
    """The chance that a candidate passes, by the latest that were judged; None while those are few."""
    judged = [it.status in GOOD for it in reversed(learner.nets.values()) if it.status in GOOD | {NetStatus.NOT_PASSED}]
    latest = judged[:VERDICTS_MAX]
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
    return Milestone.model_validate({"what": what, "text": f"{text}: {_text_of(when)}", **fields})


def _text_of(when: Estimate) -> str:
    if when.likely_s is None:
        return "not known yet"
    if when.likely_s < 1:
        return "any moment now"
    if when.low_s is None or when.high_s is None or span(when.low_s) == span(when.high_s):
        return f"in about {span(when.likely_s)}"
    return f"in {span(when.low_s)} to {span(when.high_s)}"
