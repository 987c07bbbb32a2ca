"""UnifiedSignalComputer: computes a few figures that show how a configuration is doing."""

from dataclasses import dataclass
from enum import StrEnum

from managers.deciders.learning.limits import CANDIDATES_STUCK
from managers.deciders.learning.measured_gains import failed_candidate_streak
from managers.deciders.learning.training_coordinator import TrainingCoordinator
from managers.state.cluster_state import ClusterState
from managers.state.records.adopted_nets import list_reigns_since_adoption
from managers.state.records.learners import Learner
from ringrift_core.config.schema import Settings
from ringrift_core.training.sample_reuse import spent_sample_budget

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
        self._passes = settings.training.passes

    def compute_signals(self, state: ClusterState, game: str, now: float) -> TrainingSignals:
        """The signals of a configuration."""
        learner = state.learner(game)
        total = learner.total_data
        needed, new_games = self._training.games_needed_and_new(learner)
        wait = self._training.wait_reason(state, game, now)
        rating = elo_with_margin(learner, learner.champion)
        current = learner.nets.get(learner.current or "")
        samples = 0 if current is None else spent_sample_budget(current.samples_total, total.rows, self._passes)
        return TrainingSignals(
            game=game,
            elo=None if rating is None else rating[0],
            elo_margin=None if rating is None else rating[1],
            elo_per_h=elo_gain_per_hour(learner),
            freshness_h=max(0.0, now - total.newest_at) / 3600 if total.newest_at else None,
            new_games=new_games,
            games_wanted=needed,
            rows_per_new_row=samples / total.rows if total.rows else 0.0,
            stuck=failed_candidate_streak(learner),
            regression=_has_regressed(learner),
            urgency=_training_urgency(learner, new_games / needed, now),
            should_train=wait is None,
            reason="enough new games" if wait is None else wait.message,
        )


def elo_with_margin(learner: Learner, sha256: str | None) -> tuple[float, float] | None:
    """A net's Elo and 95 % margin with the search that gauntlets use; None when it is not rated."""
    rating = learner.rating(sha256)
    return None if rating is None else (rating.elo, rating.margin)


def elo_gain_per_hour(learner: Learner) -> float:
    """Elo gained per hour from the first to the latest rated champion, by their latest ratings; 0 if unknown."""
    rated = [(reign.at, elo_with_margin(learner, reign.sha256)) for reign in list_reigns_since_adoption(learner)]
    points = [(at, rating[0]) for at, rating in rated if rating is not None]
    if not points:
        return 0.0
    first_at, first_elo = points[0]
    last_at, last_elo = points[-1]
    hours = (last_at - first_at) / 3600
    return (last_elo - first_elo) / hours if hours > 0 else 0.0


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
