"""Plans an experiment: its arms, the cost of a trial, and how many seeds and games its budget buys."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from math import ceil

from managers.deciders.scheduling.trial_scheduler import cluster_trial_slots
from managers.experiments.arms import PlannedArm, plan_match_arms, plan_training_arms
from managers.experiments.schemas import GAMES_MAX, SEEDS_MIN, ExperimentRequest
from managers.report.learning.durations import RUN_OVERHEAD_S, scale_cost_to_board_size
from managers.state.cluster_state import ClusterState
from managers.state.records.experiments import ExperimentPlan
from managers.state.records.tasks import TRIALS_MAX, TrainingTask, TrialDesign, TrialPlayer
from managers.state.reducers.apply_command import derive_seed
from ringrift_core.config.schema import Settings
from ringrift_core.errors import InvalidArgumentError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.net_cost import inference_multiplications
from ringrift_core.players.ladder import list_rated_experts
from ringrift_core.players.names import EXPERT, parse_player

# The time to start a process, or a run in it.
CPU_START_S = 5.0
GPU_START_S = 30.0
# Searched decisions per game, and the exponent by which they grow with the number of cells.
DECISIONS = (63.0, 1.3)
SEARCH_S = 2e-5  # time per simulation, without the net
# Multiplications of a net's forward pass per second. Those of a GPU are assumed, not measured.
CPU_PLAY_PER_S = 5e10
CPU_TRAIN_PER_S = 5e9
GPU_PLAY_PER_S = 1e13
GPU_TRAIN_PER_S = 3e12
GPU_SAMPLES_PER_S_MAX = 20_000  # cautious: the step of even a tiny net is hundreds of kernels
SEEDS = 8
SEED_GAMES = 400  # games per seed; their noise is then about as large as that between seeds
MATCH_GAMES = 1000
MATCH_TRIALS_MIN = 4  # with several trials, pauses between them can keep a share of less than one slot
MATCH_TRIAL_S = 120.0  # target length of a trial: little is lost with a machine, and starting costs little
PLANNED_SHARE = 0.8  # share of a budget that is planned; the rest covers lost trials and errors of the estimate
BUDGET_FACTOR = 8.0  # the default budget is this multiple of the estimate
BUDGET_MIN_S = 3600.0  # smallest default budget
ESTIMATE_MAX_S = 1e10


@dataclass(frozen=True, slots=True)
class TrialCostModel:
    """Estimates how long work takes on one slot."""

    game: str
    on_gpu: bool
    measured_train_per_s: float | None = None  # multiplications per second in the loop's runs on such a slot

    @property
    def startup_s(self) -> float:
        """Seconds before a process or a run works at full speed."""
        return GPU_START_S if self.on_gpu else CPU_START_S

    def decision_s(self, size: str | None, effort: float) -> float:
        """Estimate the seconds per decision. `effort` is a number of simulations if it is an int, else seconds."""
        if not isinstance(effort, int):
            return effort
        cost = 0.0 if size is None else inference_multiplications(self.game, size)
        net_s = cost / (GPU_PLAY_PER_S if self.on_gpu else CPU_PLAY_PER_S)
        return (1 + effort) * (SEARCH_S + net_s)

    def game_block_s(self, decisions_s: Sequence[float], players: int) -> float:
        """Seconds for all variants to play one opening in every seat; the base is the first of `decisions_s`."""
        base_s, *variants_s = decisions_s
        decisions = scale_cost_to_board_size(self.game, DECISIONS)
        return decisions * sum(own_s + (players - 1) * base_s for own_s in variants_s)

    def training_s(self, run: TrainingTask, size: str) -> float:
        """Seconds for one training run."""
        cost = inference_multiplications(self.game, size)
        if self.measured_train_per_s is not None:
            samples_per_s = self.measured_train_per_s / cost
        else:
            samples_per_s = min(GPU_SAMPLES_PER_S_MAX, (GPU_TRAIN_PER_S if self.on_gpu else CPU_TRAIN_PER_S) / cost)
        return self.startup_s + run.steps * run.batch / samples_per_s


def plan_experiment(
    request: ExperimentRequest, state: ClusterState, settings: Settings, unfit: Collection[str] = ()
) -> ExperimentPlan:
    """Plan the experiment that a request asks for. Raise InvalidArgumentError or ConfigError if it is invalid."""
    if bool(request.variants) == bool(request.players):
        raise InvalidArgumentError("give either the settings of variants to train, or the players of a match")
    key = ConfigKey.parse_typed(request.game or (settings.active_games or settings.games)[0])
    game = str(key)
    learner = state.learner(game)
    arms = plan_training_arms(request, state, settings, game) if request.variants else plan_match_arms(request, learner)
    players = tuple(_pin_expert(arm.player, game) for arm in arms)

    # Estimate the cost, and fit the number of trials and games to the budget.
    on_gpu = cluster_trial_slots(state, settings, unfit, needs_gpu=True) > 0
    model = TrialCostModel(game, on_gpu, _measure_training_speed(state, game, on_gpu=on_gpu))
    fixed_s, block_s = _estimate_trial_cost(model, arms, key.players)
    plan_size = _plan_seeds_and_blocks if request.variants else _plan_trials_and_blocks
    trials, blocks = plan_size(request, key.players, fixed_s, block_s)
    trial_s = fixed_s + blocks * block_s
    limit_s = request.budget_s or ESTIMATE_MAX_S
    if trials * trial_s > limit_s:
        needed, limit = (format_cost(seconds, "GPU" if on_gpu else "core") for seconds in (trials * trial_s, limit_s))
        raise InvalidArgumentError(
            f"this experiment needs about {needed}, but its budget is {limit}; raise the budget, or choose fewer "
            "seeds, steps, games or simulations"
        )

    design = TrialDesign(
        game=game,
        players=players,
        runs=tuple(arm.run for arm in arms if arm.run is not None),
        trials=trials,
        blocks=blocks,
        seed=derive_seed(f"{settings.seed}/experiment", state.seq),
        needs_gpu=on_gpu,
    )
    variants = "; ".join(arm.arm.label for arm in arms[1:])
    return ExperimentPlan(
        name=request.name or (variants if request.variants else f"{variants} against {arms[0].arm.label}"),
        arms=tuple(arm.arm for arm in arms),
        design=design,
        share=request.share,
        budget_s=request.budget_s or max(BUDGET_MIN_S, BUDGET_FACTOR * trials * trial_s),
        trial_s=trial_s,
    )


def format_cost(seconds: float, unit: str) -> str:
    """Slot time for people, such as "2.5 GPU-hours"."""
    return f"{seconds / 60:.1f} {unit}-minutes" if seconds < 3600 else f"{seconds / 3600:,.1f} {unit}-hours"


def _measure_training_speed(state: ClusterState, game: str, *, on_gpu: bool) -> float | None:
    """Return the multiplications per second in a game's latest run, or None if that ran on another kind of device."""
    for job in state.jobs.finished_for_game(game, "training"):
        if job.task.kind == "training" and job.outcome is not None and job.outcome.kind == "training":
            if (job.task.sized_for == "gpu") != on_gpu:
                return None
            took_s = max(1.0, (job.ended_at or 0.0) - (job.started_at or job.queued_at))
            alone_s = max(took_s - RUN_OVERHEAD_S, took_s / 2, 0.0 if job.pace is None else job.pace.alone_s)
            return job.task.steps * job.task.batch * inference_multiplications(game, job.outcome.arch) / alone_s
    return None


def _pin_expert(player: TrialPlayer, game: str) -> TrialPlayer:
    """Give `expert` its versioned name, so that an upgrade does not change the player."""
    if player.built_in == EXPERT and (experts := list_rated_experts(game)):
        return player.model_copy(update={"built_in": experts[-1]})
    return player


def _estimate_trial_cost(model: TrialCostModel, arms: Sequence[PlannedArm], players: int) -> tuple[float, float]:
    """Estimate a trial's seconds before its first game, and its seconds per block of games."""
    runs_s = sum(model.training_s(arm.run, arm.size) for arm in arms if arm.run and arm.size)
    decisions_s = [model.decision_s(arm.size, parse_player(EXPERT + arm.player.search)[1] or 0) for arm in arms]
    return model.startup_s + runs_s, model.game_block_s(decisions_s, players)


def _plan_seeds_and_blocks(request: ExperimentRequest, players: int, fixed_s: float, block_s: float) -> tuple[int, int]:
    """Choose the number of seeds and the blocks per seed. A budget buys seeds first, then as many games as fit."""
    blocks = ceil((request.games or SEED_GAMES) / players)
    if request.budget_s is None:
        return request.seeds or SEEDS, blocks
    planned_s = PLANNED_SHARE * request.budget_s
    if request.games is None:  # seeds add more precision than games, so games get at most half of a trial's time
        blocks = min(blocks, ceil(fixed_s / block_s))
    seeds = request.seeds or min(TRIALS_MAX, max(SEEDS_MIN, int(planned_s / (fixed_s + blocks * block_s))))
    if request.games is None:
        blocks = min(GAMES_MAX // players, max(1, int((planned_s / seeds - fixed_s) / block_s)))
    return seeds, blocks


def _plan_trials_and_blocks(
    request: ExperimentRequest, players: int, fixed_s: float, block_s: float
) -> tuple[int, int]:
    """Choose the number of trials of a match, and the blocks per trial."""

    def count_trials(total_s: float) -> int:
        return min(TRIALS_MAX, max(MATCH_TRIALS_MIN, round(total_s / MATCH_TRIAL_S)))

    if request.games is None and request.budget_s is not None:
        planned_s = PLANNED_SHARE * request.budget_s
        trials = count_trials(planned_s)
        affordable_blocks = max(1, int((planned_s / trials - fixed_s) / block_s))
        return trials, min(GAMES_MAX // players // trials, affordable_blocks)
    blocks = ceil((request.games or MATCH_GAMES) / players)
    trials = min(blocks, count_trials(blocks * block_s))
    return trials, ceil(blocks / trials)
