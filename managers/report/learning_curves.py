"""LearningCurves: all training runs of a game, placed on the axes samples, time and cost. Pure."""

from managers.rental.spending_history import SpendingHistory
from managers.state.cluster_state import ClusterState
from managers.state.record import StateRecord
from managers.state.run_history import LossSample, RunRecord, RunSummary, rebuild_history


class LossPoint(LossSample):
    """Training losses within a run; the time is interpolated between its start and its end."""

    samples: int
    at: float
    dollars: float | None


class TrainingRunRow(RunSummary):
    """A finished training run."""

    dollars: float | None  # spent on rented machines until its end, for all games; null: none, or unknown
    curve: tuple[LossPoint, ...]


class LearningCurves(StateRecord):
    """The training runs of a game, oldest first; those of a long history are thinned out."""

    game: str
    runs: tuple[TrainingRunRow, ...]


def build_learning_curves(state: ClusterState, game: str, spending: SpendingHistory) -> LearningCurves:
    """May read all finished jobs, so call it in a thread."""
    history = state.learner(game).history or rebuild_history(state.jobs.finished.values(), game)
    return LearningCurves(game=game, runs=tuple(_build_run_row(run, spending) for run in history))


def _build_run_row(run: RunRecord, spending: SpendingHistory) -> TrainingRunRow:
    points = []
    for sample in run.curve:
        steps_left = run.steps - sample.step
        at = run.ended_at - (run.ended_at - run.started_at) * steps_left / max(1, run.steps)
        samples = run.samples - steps_left * run.batch
        points.append(LossPoint(**dict(sample), samples=samples, at=at, dollars=spending.dollars_at(at)))
    return TrainingRunRow(
        **run.model_dump(exclude={"curve"}), dollars=spending.dollars_at(run.ended_at), curve=tuple(points)
    )
