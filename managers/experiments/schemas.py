"""Requests for experiments and their reports, in HTTP and Python."""

from typing import Annotated, Literal

from pydantic import Field, StrictBool

from managers.state.printable_line import Line
from managers.state.records.base import Name, StateRecord
from managers.state.records.experiments import ExperimentStatus
from managers.state.records.settings import SettingValue
from managers.state.records.tasks import TRIALS_MAX, VARIANTS_MAX, TrialCurve

SEEDS_MIN = 3
GAMES_MAX = 1_000_000


class ExperimentRequest(StateRecord):
    """An experiment to start: either `variants` to train, or `players` for a match."""

    variants: tuple[Annotated[dict[Name, SettingValue], Field(min_length=1, max_length=32)], ...] = Field(
        default=(), max_length=VARIANTS_MAX, description="for each variant, the training settings that it changes"
    )
    players: tuple[Name, ...] = Field(
        default=(), max_length=VARIANTS_MAX + 1, description="such as champion:64 or v12; the last one is the base"
    )
    name: Annotated[Line, Field(max_length=200)] = ""
    game: Name | None = Field(default=None, description="default: the cluster's first game")
    parent: Name | None = Field(default=None, description="the net to train from, or `none`; default: the current one")
    steps: int | None = Field(default=None, ge=1, le=10_000_000, description="of the base; default: as in the loop")
    seeds: int | None = Field(default=None, ge=SEEDS_MIN, le=TRIALS_MAX, description="default: 8, or by the budget")
    games: int | None = Field(default=None, ge=2, le=GAMES_MAX, description="for each variant and seed")
    sims: int | None = Field(default=None, ge=0, le=100_000, description="simulations per decision; default: 64")
    seconds: float | None = Field(default=None, ge=0.001, le=3600, description="time per decision, instead of `sims`")
    share: float = Field(default=0.25, ge=0.01, le=1, description="of the cluster's GPUs, or else of its cores")
    budget_s: float | None = Field(default=None, gt=0, le=1e10, description="GPU-seconds, or else core-seconds")
    dry_run: StrictBool = Field(default=False, description="return the plan, but start nothing")


class AdoptRequest(StateRecord):
    """The variant whose settings the cluster should use."""

    variant: int | None = Field(default=None, description="its number, from 1; default: the winner")
    force: StrictBool = Field(default=False, description="adopt it even if it is outdated or not shown to be better")


class VariantReport(StateRecord):
    """A variant's result against the base. Elo values are null where the games set no limit."""

    number: int
    label: str
    settings: dict[str, SettingValue]
    text: str
    # Stays undecided until the experiment has ended by itself.
    verdict: Literal["better", "worse", "undecided"] = "undecided"
    games: int = 0
    wins: int = 0
    elo: float | None = None
    low: float | None = None
    high: float | None = None
    diverged: int = 0  # number of seeds whose training diverged; their games count as lost
    base_settings: dict[str, SettingValue] = Field(default_factory=dict)  # the base's values of `settings`
    base_warning: str = ""  # names the settings in which the cluster no longer trains like the base
    outdated: bool = False  # adopting it would replace a value that it was not compared with


class TrialReport(StateRecord):
    """A completed trial."""

    number: int
    job: str
    node: str
    took_s: float
    games: int  # games per variant
    wins: tuple[int, ...]  # by variant


class ExperimentReport(StateRecord):
    """An experiment: its plan, progress, cost and verdict."""

    id: int  # 0 in a dry run
    name: str
    kind: Literal["match", "training"]
    game: str
    status: ExperimentStatus
    created_at: float
    ended_at: float | None
    summary: str  # the verdict, or the progress
    plan: tuple[str, ...]  # sentences
    cost: str
    variants: tuple[VariantReport, ...]
    winner: int | None  # the best of the variants that are better than the base
    adopted: int | None  # the variant whose settings are in force
    detectable_elo: float  # smallest difference that is found with 80 % probability, if all planned trials run
    trials_planned: int
    trials: tuple[TrialReport, ...]
    jobs: tuple[str, ...]  # queued or running
    unit: Literal["GPU", "core"]  # the next three fields are in GPU-seconds or core-seconds
    estimated_s: float
    budget_s: float
    used_s: float
    share: float
    used_share: float
    base: str = ""  # the label of the base


class ArmCurve(StateRecord):
    """The training losses of the base or a variant in one trial."""

    trial: int  # counts from 1
    arm: int  # 0 for the base, or the number of a variant
    batch: int  # samples per step
    points: TrialCurve


class ExperimentCurves(StateRecord):
    """The loss curves of the first trials of a training experiment."""

    curves: tuple[ArmCurve, ...]


class ExperimentList(StateRecord):
    """The experiments that the cluster remembers, newest first."""

    experiments: tuple[ExperimentReport, ...]
    testable: tuple[str, ...]  # the settings that a variant may change
