"""UnifiedSignalComputer: computes a few figures that show how a configuration is doing."""

from dataclasses import dataclass
from enum import StrEnum

from managers.deciders.learning.game_samples import trace_lineage
from managers.deciders.learning.limits import CANDIDATES_STUCK
from managers.deciders.learning.measured_gains import elo_gain_per_hour, elo_with_margin, failed_candidate_streak
from managers.deciders.learning.recipe import current_plan
from managers.deciders.scheduling.training_coordinator import TrainingCoordinator
from managers.state.cluster_state import ClusterState
from managers.state.records.learners import Learner
from ringrift_core.config.schema import Settings

STALE_H = 24.0  # age of the newest games at which selfplay seems to have stopped
REGRESSION_ELO = 35.0  # a champion so far below its predecessor, beyond both margins, has regressed


class TrainingUrgency(StrEnum):
    """How much a configuration needs the next training."""

    NONE = "none"
    LOW = "low"
    NORMAL = "normal"
    HIGH = "high"
    CRITICAL = "critical"


@dataclass(frozen=True, slots=True)
class TrainingSignals:
    """The figures of one configuration."""

    game: str
    elo: float | None  # of the champion
    elo_margin: float | None  # half-width of the 95 % interval
    elo_per_h: float
    freshness_h: float | None  # age of the newest games
    new_games: int
    games_wanted: int
    rows_per_new_row: float  # how often training has drawn each sample, on average
    stuck: int  # candidates in a row that did not pass
    regression: bool
    urgency: TrainingUrgency
    should_train: bool
    reason: str


class UnifiedSignalComputer:
    """Computes signals from the state; pure."""

    def __init__(self, settings: Settings) -> None:
        self._training = TrainingCoordinator(settings)
        self._settings = settings

    def compute_signals(self, state: ClusterState, game: str, now: float) -> TrainingSignals:
        """The signals of a configuration."""
        learner = state.learner(game)
        total = learner.total_data
        needed = current_plan(state, self._settings, game).run_games.value
        new_games = learner.untrained_data.games
        wait = self._training.wait_reason(state, game, now)
        rating = elo_with_margin(learner, learner.champion)
        return TrainingSignals(
            game=game,
            elo=None if rating is None else rating[0],
            elo_margin=None if rating is None else rating[1],
            elo_per_h=elo_gain_per_hour(learner),
            freshness_h=max(0.0, now - total.newest_at) / 3600 if total.newest_at else None,
            new_games=new_games,
            games_wanted=needed,
            rows_per_new_row=trace_lineage(learner).own_draws / total.rows if total.rows else 0.0,
            stuck=failed_candidate_streak(learner),
            regression=_has_regressed(learner),
            urgency=_training_urgency(learner, new_games / needed, now),
            should_train=wait is None,
            reason="enough new games" if wait is None else wait.message,
        )


def _has_regressed(learner: Learner) -> bool:
    latest = learner.rating(learner.champion)
    before = learner.rating(learner.rollback_target)
    if latest is None or before is None or latest.bound == "lower" or before.bound == "upper":
        return False
    return latest.elo + latest.margin + REGRESSION_ELO < before.elo - before.margin


def _training_urgency(learner: Learner, new_games_share: float, now: float) -> TrainingUrgency:
    newest = learner.total_data.newest_at
    if newest and (now - newest) / 3600 > STALE_H:
        return TrainingUrgency.CRITICAL
    if _has_regressed(learner) or failed_candidate_streak(learner) >= CANDIDATES_STUCK:
        return TrainingUrgency.HIGH
    if new_games_share >= 1.0:
        return TrainingUrgency.NORMAL
    return TrainingUrgency.LOW if new_games_share >= 0.5 else TrainingUrgency.NONE
