"""Tasks and outcomes of jobs. They hold names and digests, never paths: each node adds its own folders.

Field names and meanings are those of the job specs (docs/formats/job.md).
"""

from typing import Annotated, Literal, TypeGuard

from pydantic import Field

from managers.state.records.base import (
    Count,
    Digest,
    Elo,
    Game,
    Name,
    Saturated,
    SearchVersion,
    StateRecord,
    Stem,
    Text,
    optional_field,
)
from managers.state.records.ladder_ratings import RatingOutcome, RatingTask
from ringrift_core.config.field_types import NetSize
from ringrift_core.config.hyperparameters import Hyperparameters
from ringrift_core.players.names import NET_SIMS

ATTEMPTS_MAX = 3  # default for gauntlets
NET_FREE_EVALUATORS = ("heuristic", "random")  # players that need no net
WORLD_SIZE_MAX = 1024  # machines in a group
VARIANTS_MAX = 8  # most variants in one experiment
TRIALS_MAX = 64
TRIAL_POINTS_MAX = 16  # most points of a loss curve in the outcome of a trial
LOSS_MAX = 1e6
Loss = Annotated[float, Field(ge=-LOSS_MAX, le=LOSS_MAX)]
CHILD_KINDS = frozenset({"helper", "rival"})
Model = Annotated[str, Field(pattern="^(heuristic|random|[0-9a-f]{64})$")]
Share = Annotated[float, Field(ge=0, le=1)]
TrainingEngine = Literal["ddp", "diloco"]  # gradients through torch.distributed in each step, or averaging in rounds
Seed = Annotated[int, Field(ge=0, lt=1 << 62)]


class SelfplayOpponent(StateRecord):
    """An opponent for a share of the selfplay games."""

    model: Model
    share: Annotated[float, Field(gt=0, le=1)]


class SelfplayTask(StateRecord):
    """Play selfplay games with one model. If `games` is 0, play until the job is stopped."""

    kind: Literal["selfplay"] = "selfplay"
    game: Game
    model: Model
    games: Count = 0
    sims: Annotated[int, Field(ge=0, le=100_000)]
    cheap_sims: Annotated[int, Field(ge=0, le=100_000)] | None = None  # simulations of a cheap search
    full_share: Annotated[float, Field(gt=0, le=1)] | None = None  # share of decisions with a full search
    opening_max: Annotated[int, Field(ge=0, le=1000)] = 6
    drawn_decisions: Count = 20
    opponents: tuple[SelfplayOpponent, ...] = ()
    search_version: SearchVersion = optional_field(1)
    target_weight: Annotated[float, Field(gt=0, le=1000)] | None = optional_field(None)


class GauntletOptions(StateRecord):
    """How a candidate's gauntlet is played. The state itself queues it after a training run that has these options."""

    games: Annotated[int, Field(ge=1)] | None = None  # minimum per opponent
    games_max: Annotated[int, Field(ge=1)] | None = None  # maximum per opponent
    random: Share = 0.85  # required win rate against this opponent, like the next two
    heuristic: Share = 0.60
    champion: Share = 0.50
    # Games against the champion that decide whether the candidate becomes the current net.
    qualify_games: Annotated[int, Field(ge=2)] = 64
    anchors_max: Annotated[int, Field(ge=0, le=16)] = 2
    priority: Annotated[int, Field(ge=0, le=1000)] = 80
    attempts_max: Annotated[int, Field(ge=1, le=100)] = ATTEMPTS_MAX
    asked: bool = False  # requested by a person: not cancelled for a newer candidate, never makes its net current
    dry_run: bool = optional_field(default=False)  # the net gets no verdict, and so no promotion
    sims: Annotated[int, Field(ge=1, le=100_000)] = optional_field(NET_SIMS)  # of all nets


class TrainingTaskBase(StateRecord):
    """The fields of a TrainingTask that are stored before its other hyperparameters."""

    kind: Literal["training"] = "training"
    game: Game
    parent: Digest | None = None
    size: Name | None = None  # the size of a new net, or the size to which the parent grows
    seed: Seed
    steps: Annotated[int, Field(ge=1, lt=1 << 31)]
    rows_made: Count  # total samples when the job was queued; the next run counts its new samples from here
    games_made: Count
    batch: Annotated[int, Field(ge=2, le=1 << 16)] = 256
    # Hyperparameters defines these two; they are repeated here to keep the order of the stored fields.
    learning_rate: float = 2e-3
    weight_decay: float = 1e-4
    ema: Annotated[float, Field(ge=0, lt=1)] = 0.999


class TrainingTask(Hyperparameters, TrainingTaskBase):
    """Train a candidate; without a gate it gets no gauntlet (RINGRIFT_SKIP_GAUNTLET)."""

    root_share: Share = 0.2  # the value of a stored task without this field
    save_every: Annotated[int, Field(ge=1)] = 200
    precision: Literal["auto", "fp32", "bf16"] = "auto"
    gate: GauntletOptions | None = None
    # Only in stored jobs: the size of a larger net that competed with `size` in this run.
    rival_size: Name | None = optional_field(None)
    sized_for: Literal["gpu", "cpu"] | None = optional_field(None)  # the device that it needs; None: any
    net_version: Literal[1, 2] = optional_field(1)  # only in stored jobs; every run makes a net of the newest version
    window: Count = optional_field(0)  # newest samples to draw from; 0: the node derives it

    @property
    def recent_window(self) -> bool:
        """Whether the run draws only from the newest samples: always, since selfplay keeps adding games."""
        return True


class TrainingChildTask(StateRecord):
    """Optional training on another machine that belongs to a training job (jobs.py)."""

    run: Name  # the training job
    training: TrainingTask  # what this job's process trains

    @property
    def game(self) -> str:
        """The config key of its run."""
        return self.training.game


class TrainingHelperTask(TrainingChildTask):
    """Share the work of a run as one machine of its group. The run's own machine has rank 0."""

    kind: Literal["helper"] = "helper"
    run_fence: Count  # a group belongs to one assignment of the run
    rank: Annotated[int, Field(ge=1, lt=WORLD_SIZE_MAX)]
    world_size: Annotated[int, Field(ge=2, le=WORLD_SIZE_MAX)]  # machines planned; fewer may take part
    engine: TrainingEngine = "diloco"
    devices: Annotated[int, Field(ge=0, le=256)] = 0  # with DDP, the GPUs on each machine; 0: all train on CPUs


class RivalTrainingTask(TrainingChildTask):
    """Only in stored jobs: the training of a larger net that had lost a contest of sizes."""

    kind: Literal["rival"] = "rival"
    node: Name  # the only one that stores this net


class GauntletTask(StateRecord):
    """Play a candidate against all opponents of the promotion gate."""

    kind: Literal["gauntlet"] = "gauntlet"
    game: Game
    candidate: Digest
    champion: Digest | None
    anchors: tuple[Digest, ...] = ()
    # Counts the gauntlets of this reign; later candidates are tested more strictly.
    candidate_number: Annotated[int, Field(ge=1)]
    seed: Seed
    form: GauntletOptions
    search: SearchVersion = optional_field(1)


class GauntletPartTask(StateRecord):
    """Play some blocks of a gauntlet in advance for the node that runs the gauntlet."""

    kind: Literal["part"] = "part"
    gauntlet: Name  # the gauntlet's job
    of: GauntletTask  # that job's task
    row: Annotated[int, Field(ge=0, le=100)]  # index of the opponent
    first: Annotated[int, Field(ge=0, lt=1 << 31)]  # the first block
    last: Annotated[int, Field(ge=1, lt=1 << 31)]  # the block after the last one to play

    @property
    def game(self) -> str:
        """The config key of its gauntlet."""
        return self.of.game


class CanaryTask(StateRecord):
    """Play a shadow tournament: the champion against the previous one and the heuristic player, to find regressions."""

    kind: Literal["canary"] = "canary"
    game: Game
    model: Digest
    opponents: tuple[Model, ...]
    number: Count  # counts the canaries of a reign; each number has its own openings
    games: Annotated[int, Field(ge=2, le=10_000)]  # games per opponent, in whole blocks
    seed: Seed
    search: SearchVersion = optional_field(1)


class TrialPlayer(StateRecord):
    """A player in an experiment; with neither `net` nor `built_in`, it has the net that its run trains."""

    net: Digest | None = None
    built_in: Annotated[str, Field(pattern="^(level:)?[a-z0-9-]{0,40}$")] = ""
    search: Annotated[str, Field(pattern="^(:[a-z0-9_.=:+-]{1,200})?$")] = ""  # what follows the name, such as ":64"


class TrialDesign(StateRecord):
    """What all trials of an experiment have in common."""

    game: Game
    players: Annotated[tuple[TrialPlayer, ...], Field(min_length=2, max_length=VARIANTS_MAX + 1)]  # the base first
    runs: tuple[TrainingTask, ...] = ()  # one for each player; none in a match experiment
    trials: Annotated[int, Field(ge=1, le=TRIALS_MAX)]
    blocks: Annotated[int, Field(ge=1, lt=1 << 31)]  # blocks that each variant plays in a trial
    seed: Seed
    needs_gpu: bool = False

    @property
    def required_net_digests(self) -> tuple[str, ...]:
        """The digests of the existing nets that play, or from which the runs start."""
        digests = (*(player.net for player in self.players), *(run.parent for run in self.runs))
        return tuple(dict.fromkeys(filter(None, digests)))


class TrialTask(TrialDesign):
    """Run one seed of a training experiment, or one part of a match experiment."""

    kind: Literal["trial"] = "trial"
    experiment: Count
    number: Annotated[int, Field(ge=0, lt=TRIALS_MAX)]


Task = Annotated[
    SelfplayTask
    | TrainingTask
    | GauntletTask
    | GauntletPartTask
    | CanaryTask
    | RatingTask
    | TrainingHelperTask
    | RivalTrainingTask
    | TrialTask,
    Field(discriminator="kind"),
]


def required_nets(task: Task) -> tuple[str, ...]:
    """The digests of the nets that a job names, each once."""
    players: list[str | None]
    match task:
        case SelfplayTask():
            players = [task.model, *(opponent.model for opponent in task.opponents)]
        case TrainingTask():
            players = [task.parent]
        case GauntletTask():
            players = [task.candidate, task.champion, *task.anchors]
        case GauntletPartTask():
            players = [task.of.candidate, task.of.champion, *task.of.anchors]
        case CanaryTask():
            players = [task.model, *task.opponents]
        case RatingTask():
            players = task.net_digests
        case TrialTask():
            players = [*task.required_net_digests]
        case TrainingChildTask():
            players = []  # a helper gets its weights from the run, and a rival's are on its node
    return tuple(dict.fromkeys(name for name in players if name is not None and name not in NET_FREE_EVALUATORS))


class AgentRating(StateRecord):
    """An agent's Elo on the old scale, fitted over all stored games."""

    sha256: Digest
    sims: Annotated[int, Saturated] | None
    elo: Elo
    margin: Annotated[float, Field(ge=0, le=1e6)]  # half the width of the 95 % interval

    @property
    def bound(self) -> None:
        """Always None, because one-sided results get no rating on this scale."""


class SelfplayOutcome(StateRecord):
    """How many games and samples were written to disk."""

    kind: Literal["selfplay"] = "selfplay"
    games: Count
    rows: Count


class TrainingOutcome(StateRecord):
    """A candidate whose file is stored and verified."""

    kind: Literal["training"] = "training"
    candidate: Digest
    size_bytes: Annotated[int, Field(ge=1)]
    version: Annotated[int, Field(ge=1)]  # label: generation along its parents
    steps: Count
    samples_total: Count  # samples drawn in training this net and its ancestors
    rows: Count  # samples in the run's replay window
    evaluations: Count  # positions that nets evaluated in the selfplay it was trained on
    losses: dict[Name, float] = Field(default_factory=dict)  # on validation games, which are never trained on
    arch: NetSize = optional_field("nano")  # as its checkpoint names it


class RivalTrainingOutcome(StateRecord):
    """A larger net that has been trained further and is stored on the job's node."""

    kind: Literal["rival"] = "rival"
    steps: Count


class OpponentResult(StateRecord):
    """The result against one opponent of a gauntlet."""

    opponent: Literal["random", "heuristic", "champion", "anchor"]
    sha256: Digest
    games: Annotated[int, Field(ge=1), Saturated]
    wins: Count
    share: Share
    low: Share  # 95 % interval
    high: Share
    outcome: Literal["passed", "failed", "undecided"]


class GauntletMatchup(OpponentResult):
    """The result against one opponent, as the state keeps it."""

    blocks: tuple[Count, ...] = ()  # entry k is the number of blocks in which the candidate won exactly k games


class AblationResult(StateRecord):
    """A matchup that isolates a first net."""

    opponent: Literal["no_solver", "no_net"]
    games: Annotated[int, Field(ge=1), Saturated]
    wins: Count
    share: Share
    low: Share  # 95 % interval
    high: Share
    outcome: Literal["passed", "failed", "undecided"]


class GauntletOutcome(StateRecord):
    """A gauntlet whose matches and result are stored; it has played at least one opponent."""

    kind: Literal["gauntlet"] = "gauntlet"
    result: Stem
    verdict: Literal["passed", "failed", "undecided"]
    reason: Text
    rows: Annotated[tuple[GauntletMatchup, ...], Field(min_length=1)]
    ratings: tuple[AgentRating, ...] = ()
    ablations: Annotated[tuple[AblationResult, ...], Field(max_length=2)] = optional_field(())
    # Win rate against the champion in the gate, or else in the qualification.
    champion_share: Share | None = optional_field(None)


class GauntletPartOutcome(StateRecord):
    """A played part of a gauntlet, stored as a separate match on the node that played it."""

    kind: Literal["part"] = "part"
    sha256: Digest  # digest of the match file
    games: Annotated[int, Field(ge=1), Saturated]


class CanaryBlocks(StateRecord):
    """Blocks against one opponent: how many games of each block the champion won."""

    opponent: Digest
    wins: Annotated[tuple[Annotated[int, Field(ge=0, le=4)], ...], Field(min_length=1)]
    match: Stem


class CanaryOutcome(StateRecord):
    """A shadow tournament whose matches are stored."""

    kind: Literal["canary"] = "canary"
    blocks: Annotated[tuple[CanaryBlocks, ...], Field(min_length=1)]
    ratings: tuple[AgentRating, ...] = ()


class TrialLossPoint(StateRecord):
    """The training losses of one arm of a trial at one step."""

    step: Annotated[int, Field(ge=0, lt=1 << 31)]
    total: Loss
    policy: Loss
    value: Loss


TrialCurve = Annotated[tuple[TrialLossPoint, ...], Field(max_length=TRIAL_POINTS_MAX)]


class TrialOutcome(StateRecord):
    """For each variant: in how many blocks it won 0, 1, .. P games against the base."""

    kind: Literal["trial"] = "trial"
    counts: Annotated[tuple[Annotated[tuple[Count, ...], Field(max_length=5)], ...], Field(max_length=VARIANTS_MAX)]
    diverged: Annotated[tuple[Count, ...], Field(max_length=VARIANTS_MAX)] = ()  # numbers of variants, from 1
    # One curve for each arm, the base first. Only the first trials of a training experiment have them.
    curves: Annotated[tuple[TrialCurve, ...], Field(max_length=VARIANTS_MAX + 1)] = optional_field(())


JobOutcome = Annotated[
    SelfplayOutcome
    | TrainingOutcome
    | GauntletOutcome
    | GauntletPartOutcome
    | CanaryOutcome
    | RatingOutcome
    | RivalTrainingOutcome
    | TrialOutcome,
    Field(discriminator="kind"),
]


def is_dry_run_gauntlet(task: Task) -> TypeGuard[GauntletTask]:
    """Whether a task is a gauntlet that decides nothing."""
    return isinstance(task, GauntletTask) and task.form.dry_run


def is_size_contest(task: Task) -> TypeGuard[TrainingTask]:
    """Whether a task is a training run in which two sizes compete."""
    return isinstance(task, TrainingTask) and task.rival_size is not None


def is_child_task(task: Task) -> TypeGuard[TrainingHelperTask | RivalTrainingTask]:
    """Whether a task belongs to a training job; faster than `isinstance`, for loops over all jobs."""
    return task.kind in CHILD_KINDS


def effective_task(task: Task) -> Task:
    """The task that a job's process runs, which determines the resources and files that it needs."""
    if task.kind == "trial" and task.runs:
        return max(task.runs, key=lambda run: run.steps * run.batch)
    return task.training if is_child_task(task) else task
