"""Exports learning curves to CSV and TensorBoard."""

import csv
import io
from collections.abc import Iterator, Mapping
from datetime import UTC, datetime

from managers.report.learning.training_curves import LearningCurves, LossPoint, TrainingRunRow
from managers.state.records.run_history import LOSSES

CSV_COLUMNS = (
    "run", "step", "samples", "time", "dollars", *(f"train_{name}" for name in LOSSES), "learning_rate",
    *(f"validation_{name}" for name in LOSSES), "elo", "elo_margin", "games", "job", "version", "sha256", "arch",
    "batch",
)  # fmt: skip
# These columns come last, because programs may read the others by position.
LAST_COLUMNS = ("vs_bundled", "elo_scale", "elo_bound", "old_scale_elo", "core_hours")
Scalars = tuple[int, float, Mapping[str, object]]  # TensorBoard's step, unix seconds, values by tag


def encode_csv(curves: LearningCurves) -> bytes:
    """Encode the curves with one row per point. The last row of a run also has its validation losses and its Elo."""
    rows = [row for run in curves.runs for row in _list_csv_rows(run)]
    text = io.StringIO()
    used_columns = (name for row in rows for name in row if name not in LAST_COLUMNS)
    columns = list(dict.fromkeys([*CSV_COLUMNS, *used_columns, *LAST_COLUMNS]))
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
        core_hours=run.core_hours,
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
    """Encode the curves as a TensorBoard event file. The step counts samples, unless a tag names another unit."""
    from tensorboard.compat.proto.event_pb2 import Event  # noqa: PLC0415 - a late import saves memory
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
    if run.core_hours is not None and run.elo is not None:
        yield round(60 * run.core_hours), run.ended_at, {"elo/by_core_minutes": run.elo}


def _get_losses(point: LossPoint) -> dict[str, float]:
    return {name: getattr(point, name) for name in LOSSES}


def _prefix_keys(prefix: str, values: Mapping[str, object]) -> dict[str, object]:
    return {f"{prefix}{name}": value for name, value in values.items()}
