"""Reads the curve of a training run from its metrics file; without torch, so that a running node can do it."""

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from math import ceil, isfinite
from pathlib import Path

from ringrift_core.storage import read_bounded
from ringrift_core.training.run_files.run_folder import METRICS_BYTES_MAX, METRICS_FILE

NON_LOSS_FIELDS = frozenset({"step", "at", "rows_per_s", "learning_rate", "epoch"})  # numbers that are not losses


@dataclass(frozen=True, slots=True)
class LoggedLosses:
    """The mean losses since the previous point. Losses of the final validation are named `validation_...`."""

    step: int
    at: float | None  # unix seconds
    loss: Mapping[str, float]
    rows_per_s: float | None
    learning_rate: float | None = None


def read_loss_curve(folder: Path, points_max: int, *, with_validation: bool = True) -> tuple[LoggedLosses, ...]:
    """Read at most `points_max` evenly spaced points of a run's curve, always including the last.

    Raises StorageError if the metrics file is missing.
    """
    points = tuple(_parse_points(read_bounded(folder / METRICS_FILE, METRICS_BYTES_MAX)))
    if not with_validation:
        points = tuple(point for point in points if "validation_total" not in point.loss)
    stride = max(1, ceil(len(points) / points_max))
    return tuple(reversed(points[::-stride]))


def _parse_points(content: bytes) -> Iterator[LoggedLosses]:
    for line in content.splitlines():
        try:
            entry = json.loads(line)
        except ValueError, RecursionError:  # half a line of a writer that is running or was killed
            continue
        if not isinstance(entry, dict) or type(entry.get("step")) is not int:
            continue
        prefix = "validation_" if entry.get("kind") == "validation" else ""
        numbers = {
            name: float(value) for name, value in entry.items() if type(value) in {int, float} and isfinite(value)
        }
        loss = {f"{prefix}{name}": value for name, value in numbers.items() if name not in NON_LOSS_FIELDS}
        speed = numbers.get("rows_per_s")
        rate = numbers.get("learning_rate")
        yield LoggedLosses(entry["step"], numbers.get("at"), loss, speed, rate)
