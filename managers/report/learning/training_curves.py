"""LearningCurves: a game's training runs over samples, time and cost."""

from managers.audit.valid_ratings import with_valid_ratings
from managers.rental.spending_history import SpendingHistory
from managers.state.cluster_state import ClusterState
from managers.state.records.base import StateRecord
from managers.state.records.ladder_ratings import LadderRating
from managers.state.records.run_history import LossSample, RunRecord, RunSummary
from ringrift_core.evaluation.ratings.estimates import BundledNetResult, EloBound, EloScale


class LossPoint(LossSample):
    """Training losses within a run; the time is interpolated between its start and its end."""

    samples: int
    at: float
    dollars: float | None


class TrainingRunRow(RunSummary):
    """A finished training run."""

    # The total spent on rented machines for all games by the end of the run; None if nothing or unknown.
    dollars: float | None
    curve: tuple[LossPoint, ...]
    vs_bundled: BundledNetResult | None = None
    elo_scale: EloScale = "old"  # the same for all runs of a game
    elo_bound: EloBound | None = None
    old_scale_elo: float | None = None  # set once the game is rated on the ladder


class LearningCurves(StateRecord):
    """The training runs of a game, oldest first; those of a long history are thinned out."""

    game: str
    runs: tuple[TrainingRunRow, ...]


def build_learning_curves(state: ClusterState, game: str, spending: SpendingHistory) -> LearningCurves:
    """Build the learning curves of a game. It may read all finished jobs, so call it in a thread."""
    learner = with_valid_ratings(state).learner(game)
    history = learner.history
    runs = [_build_run_row(run, spending) for run in history]
    if learner.elo_scale == "ladder":
        runs = [_move_to_ladder(run, learner.ladder_ratings.get(run.sha256)) for run in runs]
    return LearningCurves(game=game, runs=tuple(runs))


def _move_to_ladder(run: TrainingRunRow, rating: LadderRating | None) -> TrainingRunRow:
    """Replace a run's Elo on the old scale by its ladder rating, because the two scales must not share a curve."""
    changes: dict[str, object] = {"elo_scale": "ladder", "old_scale_elo": run.elo, "elo": None, "elo_margin": None}
    if rating is not None:
        changes.update(elo=rating.elo, elo_margin=rating.margin, elo_bound=rating.bound, vs_bundled=rating.vs_bundled)
    return run.model_copy(update=changes)


def _build_run_row(run: RunRecord, spending: SpendingHistory) -> TrainingRunRow:
    points = []
    for sample in run.curve:
        # A run records only its start and end, so the time of a step is interpolated.
        steps_left = run.steps - sample.step
        at = run.ended_at - (run.ended_at - run.started_at) * steps_left / max(1, run.steps)
        samples = run.samples - steps_left * run.batch
        points.append(LossPoint(**dict(sample), samples=samples, at=at, dollars=spending.dollars_at(at)))
    dollars = spending.dollars_at(run.ended_at)
    return TrainingRunRow(**run.model_dump(exclude={"curve"}), dollars=dollars, curve=tuple(points))
