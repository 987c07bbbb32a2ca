"""Time estimates with a range, and a cost model for jobs whose duration has not been measured yet; pure.

The costs were measured on square8 with one server core. For other boards, they are scaled by a power of the number of
cells. Once selfplay has been measured, all costs are scaled by how much it differs from the model.
"""

from collections.abc import Callable
from dataclasses import dataclass
from functools import cache, cached_property
from operator import add
from statistics import median

from managers.deciders.learning.evaluation_budget import (
    COOLDOWN_S_MAX,
    gauntlet_cooldown_s,
    gauntlet_time_share,
    learning_owed_s,
)
from managers.deciders.learning.game_samples import count_samples
from managers.deciders.learning.recipe import BATCH_MIN, current_plan, plan_due_run
from managers.jobs.progress_estimator import MatchupLengthForecast, gauntlet_opponent_roles
from managers.report.learning.selfplay_turns import SelfplayTurns, measure_sample_core_s
from managers.state.cluster_state import ClusterState
from managers.state.records.jobs import Job
from managers.state.records.tasks import TrainingTask
from ringrift_core.config.schema import Settings
from ringrift_core.game.board_types import SHAPES
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.geometry import list_cells
from ringrift_core.players.names import NET_SIMS
from ringrift_core.training.stages import YOUNG

RUN_OVERHEAD_S = 10.0  # about what a job takes to begin and to end
RANGE_SAMPLES_MIN = 3  # this many measurements are enough to give a range
FEW_SAMPLES_FACTOR = 1.5  # with fewer measurements, their range is widened by this factor
CELLS = 64  # the number of cells of the board on which the costs were measured

# Each cost is a pair: the seconds on that board, and the power of the number of cells with which they grow.
HEURISTIC_GAME = (0.025, 1.9)  # a selfplay game without a net
SAMPLE = (0.0015, 1.0)  # a sample of selfplay with a young net
GAUNTLET_GAME = (0.12, 2.0)  # a gauntlet game with NET_SIMS simulations, against a player that does not search
STEP = (0.15, 1.0)  # a training step with BATCH_MIN samples

USUAL_STEPS = 2500  # the assumed length of a run whose steps are not configured
THREADS_POWER = 0.6  # the speed of a training run grows with this power of its number of cores
COMPILE_S = 90.0  # the time to compile all kernels for the first games
FASTER = 8.0  # how much faster a machine may be than the measured one: an EPYC with bf16 takes 0.018 s for a STEP
SLOWER = 3.0  # how much slower it may be
GPU_FASTER = 20.0  # how much faster a GPU may be than a core
MEASURED_FACTOR = 2.0  # once the speed is measured, durations lie within this factor of the estimate


@dataclass(frozen=True, slots=True)
class TimeEstimate:
    """An estimated duration: the likeliest number of seconds, and a range. Unknown values are None."""

    likely_s: float | None = None
    low_s: float | None = None
    high_s: float | None = None

    @classmethod
    def from_durations(cls, samples_s: list[float]) -> "TimeEstimate":
        """Estimate a duration from earlier measurements of the same thing."""
        if not samples_s:
            return UNKNOWN
        widening = FEW_SAMPLES_FACTOR if len(samples_s) < RANGE_SAMPLES_MIN else 1.0
        return cls(median(samples_s), min(samples_s) / widening, max(samples_s) * widening)

    def followed_by(self, other: "TimeEstimate") -> "TimeEstimate":
        """Return the time until both have finished, if `other` starts after this one."""
        return self._combine(other, add)

    def in_parallel(self, other: "TimeEstimate") -> "TimeEstimate":
        """Return the time until both have finished, if they start together."""
        return self._combine(other, max)

    def minus_elapsed(self, spent_s: float) -> "TimeEstimate":
        """Return the time that is left after `spent_s` seconds."""
        return self._combine(TimeEstimate(spent_s, spent_s, spent_s), lambda whole, spent: max(0.0, whole - spent))

    def _combine(self, other: "TimeEstimate", join: Callable[[float, float], float]) -> "TimeEstimate":
        pairs = ((self.likely_s, other.likely_s), (self.low_s, other.low_s), (self.high_s, other.high_s))
        return TimeEstimate(
            *(None if first is None or second is None else join(first, second) for first, second in pairs)
        )


UNKNOWN = TimeEstimate()
NOW = TimeEstimate(0.0, 0.0, 0.0)


@dataclass(frozen=True)
class FallbackDurationModel:
    """Estimates durations from the settings, the members' cores and the speed of their selfplay."""

    state: ClusterState
    settings: Settings

    @cached_property
    def slowness(self) -> float | None:
        """How many times as long as modelled the cores take for selfplay; None until that is measured."""
        ratios = [core_s / self._model_sample_core_s(game) for game, core_s in self._sample_core_s.items()]
        return median(ratios) if ratios else None

    def selfplay_time(self, game: str, count: int, now: float) -> TimeEstimate:
        """Estimate how long it takes to play `count` games. Return UNKNOWN for a game without cores."""
        if self.state.learner(game).current is not None:
            return self.time_to_play_samples(game, count * count_samples(self.state, game).samples_per_game, now)
        core_s = count * scale_cost_to_board_size(game, HEURISTIC_GAME) * (self.slowness or 1.0)
        return self._time_on_shared_cores(game, core_s, now, by_net=False)

    def time_to_play_samples(self, game: str, samples: float, now: float) -> TimeEstimate:
        """Estimate how long it takes to play this many samples with a net."""
        sample_core_s = self._sample_core_s.get(game) or self._model_sample_core_s(game) * (self.slowness or 1.0)
        return self._time_on_shared_cores(game, samples * sample_core_s, now)

    def job_duration(self, game: str, kind: str, job: Job | None = None) -> TimeEstimate:
        """Estimate the duration of a training run, gauntlet or rating. Without a `job`, that of the next one."""
        slowness = self.slowness or 1.0
        if kind == "training":
            return self._with_uncertainty(slowness * self._training_s(game, job))
        if kind not in {"gauntlet", "rating"}:
            return UNKNOWN

        # Add up the expected games against each opponent, weighted by their cost.
        roles = gauntlet_opponent_roles(has_champion=self.state.learner(game).champion is not None, anchors=0)
        weighted_games = sum(
            forecast.likely * forecast.cost_per_game for forecast in map(MatchupLengthForecast.not_started, roles)
        )
        depth = current_plan(self.state, self.settings, game).test_sims.value / NET_SIMS
        if kind == "rating":  # it plays about as many games, but always with the full search
            depth = 1.0
        return self._with_uncertainty(slowness * depth * weighted_games * scale_cost_to_board_size(game, GAUNTLET_GAME))

    def time_share_delay(self, game: str, now: float, rating_s: float) -> TimeEstimate:
        """Estimate for how long `evaluation.time_share` delays a game's next gauntlet (evaluation_budget.py).

        `rating_s` is the whole duration of a rating that has not ended yet, and whose pause is still to come.
        """
        share = gauntlet_time_share(self.state, game, self.settings.evaluation.time_share)
        pause_s = gauntlet_cooldown_s(self.state, game, share, now)
        pause_s += min(COOLDOWN_S_MAX, (1 / share - 1) * rating_s)
        owed_core_s = learning_owed_s(self.state, self.settings, game, now)
        learning = self._time_on_shared_cores(game, owed_core_s, now) if owed_core_s else NOW
        return learning.in_parallel(TimeEstimate(pause_s, pause_s, pause_s))

    def compile_time_left(self, share: float) -> TimeEstimate:
        """Estimate the time to compile the remaining kernels, given the share that is ready."""
        return self._with_uncertainty((1 - share) * COMPILE_S, by_net=False)

    @cached_property
    def _turns(self) -> SelfplayTurns:
        return SelfplayTurns(self.state, self.settings)

    @cached_property
    def _sample_core_s(self) -> dict[str, float]:
        """The core-seconds per sample of the games for which that is measured."""
        costs = {game: measure_sample_core_s(self.state, self.settings, game) for game in self.settings.active_games}
        return {game: core_s for game, core_s in costs.items() if core_s is not None}

    def _model_sample_core_s(self, game: str) -> float:
        sims = current_plan(self.state, self.settings, game).sims.value
        return scale_cost_to_board_size(game, SAMPLE) * max(1.0, sims / YOUNG.sims)

    def _time_on_shared_cores(self, game: str, core_s: float, now: float, *, by_net: bool = True) -> TimeEstimate:
        """Estimate how long a game takes to get this many core-seconds while the other games have their turns."""
        seconds = self._turns.time_to_receive_s(game, core_s, now)
        return UNKNOWN if seconds is None else self._with_uncertainty(seconds, by_net=by_net)

    def _training_s(self, game: str, job: Job | None) -> float:
        if job is not None and isinstance(job.task, TrainingTask):
            # STEP is the cost of the smallest batch, so a larger batch counts as several steps.
            steps = job.task.steps * job.task.batch / BATCH_MIN
            cores = job.cores
        else:
            training = self.settings.training
            cores_max = max((member.cores for member in self.state.members.values()), default=1)
            steps = self._next_run_steps(game)
            cores = training.threads or (cores_max if len(self.settings.active_games) == 1 else 1)
        return float(steps * scale_cost_to_board_size(game, STEP) / max(1, cores) ** THREADS_POWER)

    def _next_run_steps(self, game: str) -> int:
        plan = plan_due_run(count_samples(self.state, game), self.settings)
        return plan.steps.value * plan.batch.value // BATCH_MIN or USUAL_STEPS

    def _with_uncertainty(self, seconds: float, *, by_net: bool = True) -> TimeEstimate:
        """Turn a modelled duration into a range. `by_net` means that the work uses a net, so a GPU may speed it up."""
        likely_s = RUN_OVERHEAD_S + seconds
        if self.slowness is not None:
            return TimeEstimate(likely_s, likely_s / MEASURED_FACTOR, likely_s * MEASURED_FACTOR)
        on_gpu = by_net and any(member.gpus for member in self.state.members.values())
        return TimeEstimate(likely_s, seconds / (GPU_FASTER if on_gpu else FASTER), SLOWER * likely_s)


@cache
def scale_cost_to_board_size(game: str, cost: tuple[float, float]) -> float:
    """Scale a cost that was measured on square8 to a game's board, and return it in seconds."""
    seconds, power = cost
    shape = SHAPES[ConfigKey.parse(game).board_type]
    relative_size = len(list_cells(shape)) / CELLS
    return float(seconds * relative_size**power)
