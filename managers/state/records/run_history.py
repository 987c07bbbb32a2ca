"""The losses, hyperparameters and ratings of a game's training runs, from its first run to its latest.

The history is part of the replicated state, so it outlives every machine and is in every backup. It stays bounded by
thinning out: first the samples within runs, then the runs themselves.
"""

from collections.abc import Collection, Sequence
from typing import Annotated

from pydantic import Field

from managers.state.field_bounds import COUNT_MAX
from managers.state.records.base import Count, Digest, Elo, Name, StateRecord, Time, optional_field
from managers.state.records.jobs import Job
from managers.state.records.tasks import Loss, TrainingOutcome, TrainingTask

RUNS_MAX = 256
RECENT_RUNS = 16  # this many latest runs are never thinned out, because their gauntlets may be pending
RUN_SAMPLES_MAX = 32  # most loss samples of one run
SAMPLES_MAX = 1024  # most loss samples of all runs together
# A landmark (a run that is rated, or changes the size or a hyperparameter) is this many times as costly to drop.
LANDMARK_WEIGHT = 8
LOSSES = ("total", "policy", "value")


class LossSample(StateRecord):
    """The training losses at one step of a run."""

    step: Annotated[int, Field(ge=0, lt=1 << 31)]
    total: Loss
    policy: Loss
    value: Loss
    learning_rate: Annotated[float, Field(ge=0, le=100)]


LossCurve = Annotated[tuple[LossSample, ...], Field(max_length=RUN_SAMPLES_MAX)]


class RunSummary(StateRecord):
    """A finished training run and its net."""

    number: Count  # from 1; the numbers of runs that were thinned out are missing
    job: Name
    sha256: Digest
    version: int
    arch: str
    started_at: Time
    ended_at: Time
    steps: Count
    batch: Count
    samples: Count  # samples that this run and all earlier ones have trained on
    games: Count  # games that had been played when the run was queued
    hyperparameters: dict[str, bool | float | str | None]
    validation: dict[str, float]  # by the names in LOSSES; empty without validation games
    elo: Elo | None = None  # the latest rating; the state has only those of the old scale here
    elo_margin: float | None = None  # half-width of the 95 % interval
    core_hours: float | None = optional_field(None)  # what the game's selfplay, training and tests had used by its end


class RunRecord(RunSummary):
    """A run as the state keeps it."""

    curve: LossCurve = ()


RunHistory = tuple[RunRecord, ...]


def append_run(history: RunHistory, job: Job, curve: Sequence[LossSample], rated: Collection[str] = ()) -> RunHistory:
    """Add a training job that has succeeded; `rated` are the nets that have a rating on the ladder."""
    runs = [*history, build_run_record(history[-1] if history else None, job, curve)]

    # Drop the run that leaves the smallest gap, but never the first one or a recent one.
    if len(runs) > RUNS_MAX:
        droppable = range(1, len(runs) - RECENT_RUNS)
        del runs[min(droppable, key=lambda index: _thinning_cost(runs, index, rated))]

    # Halve the longest loss curves until all fit. The newest run keeps its whole curve.
    while sum(len(run.curve) for run in runs) > SAMPLES_MAX:
        longest = max(range(len(runs) - 1), key=lambda index: len(runs[index].curve))
        halved_curve = runs[longest].curve[::-2][::-1]  # counted from the end, to keep the final loss
        runs[longest] = runs[longest].model_copy(update={"curve": halved_curve})
    return tuple(runs)


def build_run_record(previous: RunRecord | None, job: Job, curve: Sequence[LossSample]) -> RunRecord:
    """Build the record of a successful run. Its task caps the steps, since a guest may have reported them."""
    task = job.task
    outcome = job.outcome
    assert isinstance(task, TrainingTask), "the job is a training"
    assert isinstance(outcome, TrainingOutcome), "the job has succeeded"
    steps = min(outcome.steps, task.steps)
    by_step = {sample.step: sample for sample in curve}
    return RunRecord(
        number=previous.number + 1 if previous else 1,
        job=job.id,
        sha256=outcome.candidate,
        version=outcome.version,
        arch=outcome.arch,
        started_at=job.started_at or job.queued_at,
        ended_at=job.ended_at or job.queued_at,
        steps=steps,
        batch=task.batch,
        samples=min(COUNT_MAX, (previous.samples if previous else 0) + steps * task.batch),
        games=task.games_made,
        # As stored: optional fields are left out at their defaults.
        hyperparameters=task.model_dump(include=set(task.hyperparameters)),
        validation={name: round(outcome.losses[name], 6) for name in LOSSES if name in outcome.losses},
        curve=tuple(by_step[step] for step in sorted(by_step) if step <= steps),
    )


def _thinning_cost(runs: Sequence[RunRecord], index: int, rated: Collection[str]) -> int:
    """Return the gap that dropping a run would leave, weighted so that landmarks are dropped last."""
    before, run, after = runs[index - 1 : index + 2]
    is_rated = run.elo is not None or run.sha256 in rated
    is_landmark = is_rated or (run.arch, run.hyperparameters) != (before.arch, before.hyperparameters)
    return (after.number - before.number) * (LANDMARK_WEIGHT if is_landmark else 1)
