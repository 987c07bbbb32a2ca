"""Time estimates with a range, and a cost model for jobs whose duration has not been measured yet; pure.

The costs are those of one core of a server on square8, and grow with the number of cells as they do up to the largest
board.
"""

from collections.abc import Callable
from dataclasses import dataclass
from operator import add
from statistics import median

from managers.deciders.learning.pacing import BATCH_MIN, RUN_OVERHEAD_S
from managers.jobs.progress_estimator import MatchupLengthForecast, gauntlet_opponent_roles
from managers.state.cluster_state import ClusterState
from managers.state.records.jobs import Job
from managers.state.records.tasks import TrainingTask
from ringrift_core.config.schema import Settings
from ringrift_core.game.board_types import SHAPES
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.geometry import list_cells

RANGE_SAMPLES_MIN = 3  # this many measurements are enough to give a range
FEW_SAMPLES_FACTOR = 1.5  # with fewer, the range reaches this factor beyond them
CELLS = 64  # of the board on which the costs were measured
HEURISTIC_GAME = (0.025, 1.9)  # seconds, and the power of the number of cells with which they grow
NET_GAME = (0.4, 1.3)  # of selfplay
GAUNTLET_GAME = (0.5, 1.3)  # against a player without a net
STEP = (0.15, 1.0)  # of BATCH_MIN samples
USUAL_STEPS = 2500  # of a run that makes as many as its samples allow
THREADS_POWER = 0.6  # a training run speeds up less than its core count
COMPILE_S = 90.0  # for all kernels of the first games
FASTER, SLOWER = 2.0, 3.0  # by which machines and their loads differ from the measured one
GPU_FASTER = 20.0  # how much faster a GPU may be than a core


@dataclass(frozen=True, slots=True)
class TimeEstimate:
    """Seconds until something: the likeliest number, and a range; None where they are unknown."""

    likely_s: float | None = None
    low_s: float | None = None
    high_s: float | None = None

    @classmethod
    def from_durations(cls, samples_s: list[float]) -> "TimeEstimate":
        """From how long the same thing took before."""
        if not samples_s:
            return UNKNOWN
        beyond = FEW_SAMPLES_FACTOR if len(samples_s) < RANGE_SAMPLES_MIN else 1.0
        return cls(median(samples_s), min(samples_s) / beyond, max(samples_s) * beyond)

    def followed_by(self, other: "TimeEstimate") -> "TimeEstimate":
        """The time until two consecutive things have finished."""
        return self._combine(other, add)

    def in_parallel(self, other: "TimeEstimate") -> "TimeEstimate":
        """The time until two concurrent things have both finished."""
        return self._combine(other, max)

    def minus_elapsed(self, spent_s: float) -> "TimeEstimate":
        """What is left once this many seconds have passed."""
        return self._combine(TimeEstimate(spent_s, spent_s, spent_s), lambda whole, spent: max(0.0, whole - spent))

    def _combine(self, other: "TimeEstimate", join: Callable[[float, float], float]) -> "TimeEstimate":
        pairs = ((self.likely_s, other.likely_s), (self.low_s, other.low_s), (self.high_s, other.high_s))
        return TimeEstimate(*(None if one is None or two is None else join(one, two) for one, two in pairs))


UNKNOWN = TimeEstimate()
NOW = TimeEstimate(0.0, 0.0, 0.0)


@dataclass(frozen=True, slots=True)
class FallbackDurationModel:
    """The times that the settings and the members' cores suggest."""

    state: ClusterState
    settings: Settings

    def selfplay_time(self, game: str, count: int) -> TimeEstimate:
        """Until this many games are played; unknown without cores."""
        cores = sum(it.cores for it in self.state.members.values() if not it.draining)
        if not cores:
            return UNKNOWN
        by_net = self.state.learner(game).current is not None
        each_s = scale_cost_to_board_size(game, NET_GAME if by_net else HEURISTIC_GAME)
        return self._with_uncertainty(count * each_s * max(1, len(self.settings.active_games)) / cores, by_net=by_net)

    def job_duration(self, game: str, kind: str, job: Job | None = None) -> TimeEstimate:
        """How long a training run or a gauntlet takes: this job, or the next one."""
        if kind == "training":
            return self._with_uncertainty(self._training_s(game, job))
        if kind != "gauntlet":
            return UNKNOWN
        roles = gauntlet_opponent_roles(has_champion=self.state.learner(game).champion is not None, anchors=0)
        cost = sum(it.likely * it.cost_per_game for it in map(MatchupLengthForecast.not_started, roles))
        return self._with_uncertainty(cost * scale_cost_to_board_size(game, GAUNTLET_GAME))

    def compile_time_left(self, share: float) -> TimeEstimate:
        """Until the kernels are compiled, of which this share is ready."""
        return self._with_uncertainty((1 - share) * COMPILE_S, by_net=False)

    def _training_s(self, game: str, job: Job | None) -> float:
        if job is not None and isinstance(job.task, TrainingTask):
            steps = job.task.steps * job.task.batch / BATCH_MIN
            cores = job.cores
        else:
            training = self.settings.training
            most = max((it.cores for it in self.state.members.values()), default=1)
            steps = training.bootstrap_steps or USUAL_STEPS
            cores = training.threads or (most if len(self.settings.active_games) == 1 else 1)
        return float(steps * scale_cost_to_board_size(game, STEP) / max(1, cores) ** THREADS_POWER)

    def _with_uncertainty(self, seconds: float, *, by_net: bool = True) -> TimeEstimate:
        on_gpu = by_net and any(it.gpus for it in self.state.members.values())
        low_s = seconds / (GPU_FASTER if on_gpu else FASTER)
        return TimeEstimate(RUN_OVERHEAD_S + seconds, low_s, SLOWER * (RUN_OVERHEAD_S + seconds))


def scale_cost_to_board_size(game: str, cost: tuple[float, float]) -> float:
    """A cost on a game's board, from that on square8 and the power of the number of cells with which it grows."""
    seconds, power = cost
    return float(seconds * (len(list_cells(SHAPES[ConfigKey.parse(game).board_type])) / CELLS) ** power)
