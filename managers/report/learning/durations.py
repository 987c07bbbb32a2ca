"""Time estimates with a range, and a cost model for jobs whose duration has not been measured yet; pure.

The costs were measured on square8 with one server core. For other boards, they are scaled by a power of the number of
cells.
"""

from collections.abc import Callable
from dataclasses import dataclass
from functools import cache
from operator import add
from statistics import median

from managers.deciders.learning.evaluation_budget import learning_owed_s
from managers.deciders.learning.game_samples import count_samples
from managers.deciders.learning.recipe import BATCH_MIN, YOUNG, current_plan, plan_due_run, plan_game
from managers.jobs.progress_estimator import MatchupLengthForecast, gauntlet_opponent_roles
from managers.state.cluster_state import ClusterState
from managers.state.records.jobs import Job
from managers.state.records.tasks import TrainingTask
from ringrift_core.config.schema import Settings
from ringrift_core.game.board_types import SHAPES
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.geometry import list_cells

RUN_OVERHEAD_S = 10.0  # about what a job takes to begin and to end
RANGE_SAMPLES_MIN = 3  # this many measurements are enough to give a range
FEW_SAMPLES_FACTOR = 1.5  # with fewer measurements, their range is widened by this factor
CELLS = 64  # the number of cells of the board on which the costs were measured

# Each cost is a pair: the seconds on that board, and the power of the number of cells with which they grow.
HEURISTIC_GAME = (0.025, 1.9)  # a selfplay game without a net
NET_GAME = (0.2, 1.3)  # a selfplay game with a young net
GAUNTLET_GAME = (0.2, 1.3)  # a gauntlet game against a player that does not search
STEP = (0.15, 1.0)  # a training step with BATCH_MIN samples

USUAL_STEPS = 2500  # the assumed length of a run whose steps are not configured
THREADS_POWER = 0.6  # the speed of a training run grows with this power of its number of cores
COMPILE_S = 90.0  # the time to compile all kernels for the first games
FASTER = 8.0  # how much faster a machine may be than the measured one: an EPYC with bf16 takes 0.018 s for a STEP
SLOWER = 3.0  # how much slower it may be
GPU_FASTER = 20.0  # how much faster a GPU may be than a core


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


@dataclass(frozen=True, slots=True)
class FallbackDurationModel:
    """Estimates durations from the settings and the members' cores."""

    state: ClusterState
    settings: Settings

    def selfplay_time(self, game: str, count: int) -> TimeEstimate:
        """Estimate how long it takes to play `count` games. It is unknown if no member has cores."""
        cores = sum(member.cores for member in self.state.members.values() if not member.draining)
        if not cores:
            return UNKNOWN
        by_net = self.state.learner(game).current is not None
        game_s = self._net_game_s(game) if by_net else scale_cost_to_board_size(game, HEURISTIC_GAME)
        return self._time_on_shared_cores(count * game_s, by_net=by_net)

    def job_duration(self, game: str, kind: str, job: Job | None = None) -> TimeEstimate:
        """Estimate the duration of a training run or a gauntlet. Without a `job`, estimate that of the next one."""
        if kind == "training":
            return self._with_uncertainty(self._training_s(game, job))
        if kind != "gauntlet":
            return UNKNOWN

        # Add up the expected games against each opponent, weighted by their cost.
        roles = gauntlet_opponent_roles(has_champion=self.state.learner(game).champion is not None, anchors=0)
        weighted_games = sum(
            forecast.likely * forecast.cost_per_game for forecast in map(MatchupLengthForecast.not_started, roles)
        )
        return self._with_uncertainty(weighted_games * scale_cost_to_board_size(game, GAUNTLET_GAME))

    def next_gauntlet_delay(self, game: str) -> TimeEstimate:
        """Estimate for how long a game still plays and trains before the plan tests its net."""
        samples = count_samples(self.state, game)
        plan = plan_game(samples, self.settings)
        draws = plan.draws_until_test.value
        if not draws:
            return NOW
        selfplay_s = draws / plan.passes / samples.samples_per_game * self._net_game_s(game)
        return self._time_on_shared_cores(selfplay_s + draws / BATCH_MIN * scale_cost_to_board_size(game, STEP))

    def owed_learning_time(self, game: str, now: float) -> TimeEstimate:
        """Estimate for how long a game must learn until its matches have taken only their share of the time."""
        core_s = learning_owed_s(self.state, self.settings, game, now)
        return self._time_on_shared_cores(core_s) if core_s else NOW

    def compile_time_left(self, share: float) -> TimeEstimate:
        """Estimate the time to compile the remaining kernels, given the share that is ready."""
        return self._with_uncertainty((1 - share) * COMPILE_S, by_net=False)

    def _time_on_shared_cores(self, core_s: float, *, by_net: bool = True) -> TimeEstimate:
        """Estimate how long a game takes to get this many core-seconds while the other games have their turns."""
        cores = sum(member.cores for member in self.state.members.values() if not member.draining)
        slowdown = max(1, len(self.settings.active_games))
        return self._with_uncertainty(core_s * slowdown / max(1, cores), by_net=by_net)

    def _net_game_s(self, game: str) -> float:
        sims = current_plan(self.state, self.settings, game).sims.value
        return scale_cost_to_board_size(game, NET_GAME) * max(1.0, sims / YOUNG.sims)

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
        on_gpu = by_net and any(member.gpus for member in self.state.members.values())
        low_s = seconds / (GPU_FASTER if on_gpu else FASTER)
        return TimeEstimate(RUN_OVERHEAD_S + seconds, low_s, SLOWER * (RUN_OVERHEAD_S + seconds))


@cache
def scale_cost_to_board_size(game: str, cost: tuple[float, float]) -> float:
    """Scale a cost that was measured on square8 to a game's board, and return it in seconds."""
    seconds, power = cost
    shape = SHAPES[ConfigKey.parse(game).board_type]
    relative_size = len(list_cells(shape)) / CELLS
    return float(seconds * relative_size**power)
