"""LearningCurves: a game's training runs over samples, time and cost, and their export to CSV and TensorBoard."""

import csv
import io
from collections.abc import Iterator, Mapping
from datetime import UTC, datetime

from managers.rental.spending_history import SpendingHistory
from managers.state.cluster_state import ClusterState
from managers.state.records.base import StateRecord
from managers.state.records.ladder_ratings import LadderRating
from managers.state.records.run_history import LOSSES, LossSample, RunRecord, RunSummary, rebuild_history
from ringrift_core.evaluation.ratings.estimates import BundledNetResult, EloBound, EloScale

CSV_COLUMNS = (
    "run", "step", "samples", "time", "dollars", *(f"train_{name}" for name in LOSSES), "learning_rate",
    *(f"validation_{name}" for name in LOSSES), "elo", "elo_margin", "games", "job", "version", "sha256", "arch",
    "batch",
)  # fmt: skip
LADDER_COLUMNS = ("vs_bundled", "elo_scale", "elo_bound", "old_scale_elo")  # last, so that no released column moves
Scalars = tuple[int, float, Mapping[str, object]]  # TensorBoard's step, unix seconds, values by tag


class LossPoint(LossSample):
    """Training losses within a run; the time is interpolated between its start and its end."""

    samples: int
    at: float
    dollars: float | None


class TrainingRunRow(RunSummary):
    """A finished training run."""

    dollars: float | None  # spent on rented machines until its end, for all games; null: none, or unknown
    curve: tuple[LossPoint, ...]
    vs_bundled: BundledNetResult | None = None
    elo_scale: EloScale = "old"  # the same for all runs of a game; nodes of 0.4.0 send none
    elo_bound: EloBound | None = None
    old_scale_elo: float | None = None  # set once the game is rated on the ladder


class LearningCurves(StateRecord):
    """The training runs of a game, oldest first; those of a long history are thinned out."""

    game: str
    runs: tuple[TrainingRunRow, ...]


def build_learning_curves(state: ClusterState, game: str, spending: SpendingHistory) -> LearningCurves:
    """Build the learning curves of a game. It may read all finished jobs, so call it in a thread."""
    learner = state.learner(game)
    history = learner.history or rebuild_history(state.jobs.finished.values(), game)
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


def encode_csv(curves: LearningCurves) -> bytes:
    """Encode the curves with one row per point. The last row of a run also has its validation losses and its Elo."""
    rows = [row for run in curves.runs for row in _list_csv_rows(run)]
    text = io.StringIO()
    used_columns = (name for row in rows for name in row if name not in LADDER_COLUMNS)
    columns = list(dict.fromkeys([*CSV_COLUMNS, *used_columns, *LADDER_COLUMNS]))
    writer = csv.DictWriter(text, columns)
    writer.writeheader()
    writer.writerows(rows)
    return text.getvalue().encode()


def _list_csv_rows(run: TrainingRunRow) -> Iterator[dict[str, object]]:
    by_step = {
        point.step: {
            **_axis_columns(point.samples, point.at, point.dollars),
            **_prefix_keys("train_", _get_losses(point)),
            "learning_rate": point.learning_rate,
        }
        for point in run.curve
    }
    last_row = by_step.setdefault(run.steps, _axis_columns(run.samples, run.ended_at, run.dollars))
    last_row.update(
        _prefix_keys("validation_", run.validation),
        elo=run.elo,
        elo_margin=run.elo_margin,
        vs_bundled=None if run.vs_bundled is None else run.vs_bundled.share,
        elo_scale=None if run.elo is None else run.elo_scale,
        elo_bound=run.elo_bound,
        old_scale_elo=run.old_scale_elo,
    )

    run_columns = run.model_dump(include={"games", "job", "version", "sha256", "arch", "batch"})
    for step, values in by_step.items():
        yield {"run": run.number, "step": step, **values, **run_columns, **_prefix_keys("hp_", run.hyperparameters)}


def _axis_columns(samples: int, at: float, dollars: float | None) -> dict[str, object]:
    time = datetime.fromtimestamp(at, UTC).isoformat(timespec="seconds")
    return {"samples": samples, "time": time, "dollars": dollars}


def tensorboard_filename(game: str) -> str:
    """Name the export of a game. TensorBoard reads only files with `tfevents` in their name."""
    return f"events.out.tfevents.{game}"


def encode_tensorboard(curves: LearningCurves) -> bytes:
    """Encode the curves as a TensorBoard event file. The step counts samples, except in `elo/by_cents`."""
    from tensorboard.compat.proto.event_pb2 import Event  # noqa: PLC0415 - most nodes never need its memory
    from tensorboard.summary.writer.record_writer import RecordWriter  # noqa: PLC0415

    content = io.BytesIO()
    writer = RecordWriter(content)
    started_at = curves.runs[0].started_at if curves.runs else 0
    writer.write(Event(wall_time=started_at, file_version="brain.Event:2").SerializeToString())
    for run in curves.runs:
        for step, at, scalars in _tensorboard_scalars(run):
            values = [
                {"tag": tag, "simple_value": value} for tag, value in scalars.items() if isinstance(value, int | float)
            ]
            writer.write(Event(step=step, wall_time=at, summary={"value": values}).SerializeToString())
    return content.getvalue()


def _tensorboard_scalars(run: TrainingRunRow) -> Iterator[Scalars]:
    for point in run.curve:
        values = {**_get_losses(point), "learning_rate": point.learning_rate}
        yield point.samples, point.at, _prefix_keys("train/", values)

    results = {"elo/by_samples": run.elo, "elo/margin": run.elo_margin, "cost/dollars": run.dollars, "games": run.games}
    if run.vs_bundled is not None:
        results["win_rate/vs_bundled"] = run.vs_bundled.share
    settings = _prefix_keys("hyperparameters/", {**run.hyperparameters, "batch": run.batch, "steps": run.steps})
    yield run.samples, run.ended_at, {**_prefix_keys("validation/", run.validation), **results, **settings}
    if run.dollars is not None and run.elo is not None:
        yield round(100 * run.dollars), run.ended_at, {"elo/by_cents": run.elo}


def _get_losses(point: LossPoint) -> dict[str, float]:
    return {name: getattr(point, name) for name in LOSSES}


def _prefix_keys(prefix: str, values: Mapping[str, object]) -> dict[str, object]:
    return {f"{prefix}{name}": value for name, value in values.items()}
