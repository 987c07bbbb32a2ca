"""Experiments in the replicated state: their plans, the results of their trials, and their cost.

A result is stored under the number of its trial by the command that completes its job, so no game counts twice.
Verdicts are not stored: readers compute them (managers/experiments/report_builder.py).
"""

from collections.abc import Mapping
from enum import StrEnum
from typing import Annotated, Literal, Self

from pydantic import Field, model_validator

from managers.state.records.base import Count, Name, StateRecord, Text, Time
from managers.state.records.jobs import Job
from managers.state.records.settings import SettingValues
from managers.state.records.tasks import TrialDesign, TrialOutcome, TrialTask
from managers.state.refusals import CommandRefused, RefusalCode
from ringrift_core.game.config_key import ConfigKey

EXPERIMENTS_MAX = 100  # beyond this the oldest that has ended is forgotten
RUNNING_MAX = 20
READING_S = 15.0  # time between two usage readings while the usage does not change
# Longest time that one reading counts for; a longer gap means that the cluster had no leader.
READING_MAX_S = 3 * READING_S


class ExperimentStatus(StrEnum):
    """Whether an experiment has ended, and how."""

    RUNNING = "running"
    FINISHED = "finished"
    CANCELLED = "cancelled"
    FAILED = "failed"


class ExperimentArm(StateRecord):
    """The base or a variant, as people know it."""

    label: Text
    settings: SettingValues = Field(default_factory=dict)  # what adopting it changes


class ExperimentPlan(StateRecord):
    """Everything that is fixed at the start. A slot is a GPU, or a core of a machine that has none."""

    name: Text
    arms: tuple[ExperimentArm, ...]  # the base first
    design: TrialDesign
    share: Annotated[float, Field(gt=0, le=1)]  # the share of the cluster's slots that it may use, averaged over time
    budget_s: Time  # slot-seconds
    trial_s: Time  # estimated duration of one trial

    @model_validator(mode="after")
    def _check_arm_count(self) -> Self:
        if len(self.arms) != len(self.design.players):
            raise ValueError("each arm needs one player")
        return self

    @property
    def slot_unit_name(self) -> Literal["GPU", "core"]:
        """The unit in which the experiment's slots are counted."""
        return "GPU" if self.design.needs_gpu else "core"


class TrialResult(StateRecord):
    """A completed trial."""

    job: Name
    node: Name
    took_s: Time
    outcome: TrialOutcome


class ExperimentSlotUsage(StateRecord):
    """The leader's latest reading of busy and available slots, and the sums of both over time."""

    at: Time = 0.0
    busy: Count = 0
    slots: Count = 0
    used_s: float = 0.0
    capacity_s: float = 0.0

    def advance(self, now: float) -> Self:
        """Return a copy whose sums include the time up to `now`."""
        elapsed_s = min(max(0.0, now - self.at), READING_MAX_S)
        used_s = self.used_s + self.busy * elapsed_s
        capacity_s = self.capacity_s + self.slots * elapsed_s
        return self.model_copy(update={"at": now, "used_s": used_s, "capacity_s": capacity_s})


class AdoptedVariant(StateRecord):
    """The revision of the settings that applied a variant."""

    variant: Count
    revision: Count


class Experiment(StateRecord):
    """An experiment, running or ended."""

    id: Count
    plan: ExperimentPlan
    created_at: Time
    status: ExperimentStatus = ExperimentStatus.RUNNING
    ended_at: Time | None = None
    reason: Text = ""  # why it ended before its last trial
    results: dict[int, TrialResult] = Field(default_factory=dict)  # by the number of the trial
    usage: ExperimentSlotUsage = ExperimentSlotUsage()
    adopted: AdoptedVariant | None = None  # the latest; it may have been undone

    @property
    def is_running(self) -> bool:
        """Whether it has not ended."""
        return self.status is ExperimentStatus.RUNNING


Experiments = Mapping[int, Experiment]


def add_experiment(experiments: Experiments, plan: ExperimentPlan, now: float) -> dict[int, Experiment]:
    """Add an experiment under the next number."""
    ended = [number for number, experiment in experiments.items() if not experiment.is_running]
    if len(experiments) - len(ended) >= RUNNING_MAX:
        raise CommandRefused(RefusalCode.TOO_MANY_EXPERIMENTS, limit=RUNNING_MAX)
    number = max(experiments, default=0) + 1
    extended = {**experiments, number: Experiment(id=number, plan=plan, created_at=now)}
    if len(extended) > EXPERIMENTS_MAX:
        del extended[ended[0]]
    return extended


def require_running(experiments: Experiments, number: int) -> Experiment:
    """Return a running experiment. Raise CommandRefused if it is unknown or has ended."""
    experiment = experiments.get(number)
    if experiment is None or not experiment.is_running:
        raise CommandRefused(RefusalCode.EXPERIMENT_NOT_RUNNING, experiment=number)
    return experiment


def require_unfinished_trial(experiments: Experiments, task: TrialTask) -> None:
    """Refuse a job for a trial that has a result."""
    if result := require_running(experiments, task.experiment).results.get(task.number):
        raise CommandRefused(RefusalCode.JOB_ENDED, job=result.job, status="succeeded")


def add_trial_result(experiment: Experiment, job: Job, number: int, outcome: TrialOutcome, now: float) -> Experiment:
    """Store the result of a trial; CommandRefused unless it has exactly the planned games."""
    design = experiment.plan.design
    # Each variant reports in how many blocks it won 0, 1, .. `players` games. These counts must add up to the planned
    # blocks.
    expected_shape = (ConfigKey.parse(design.game).players + 1, design.blocks)
    variant_count = len(design.players) - 1
    if [(len(counts), sum(counts)) for counts in outcome.counts] != [expected_shape] * variant_count:
        raise CommandRefused(RefusalCode.WRONG_TRIAL_GAMES, job=job.id)
    result = TrialResult(job=job.id, node=job.node or "", took_s=now - (job.started_at or now), outcome=outcome)
    return experiment.model_copy(update={"results": {**experiment.results, number: result}})
