"""Reads the curve of a training run from its metrics file; without torch, so that a running node can do it."""

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from math import isfinite
from pathlib import Path

from ringrift_core.storage import read_bounded
from ringrift_core.training.run_files.run_folder import METRICS_BYTES_MAX, METRICS_FILE

NON_LOSS_FIELDS = frozenset({"step", "at", "rows_per_s", "learning_rate", "epoch"})  # numbers that are not losses


@dataclass(frozen=True, slots=True)
class LoggedLosses:
    """The mean losses since the point before; those of the validation at the end are named `validation_...`."""

    step: int
    at: float | None  # unix seconds
    loss: Mapping[str, float]
    rows_per_s: float | None
    learning_rate: float | None = None


def read_loss_curve(folder: Path, points_max: int, *, with_validation: bool = True) -> tuple[LoggedLosses, ...]:
    """The points of a run, thinned out evenly, always with the last one; StorageError if the file is missing."""
    points = tuple(_parse_points(read_bounded(folder / METRICS_FILE, METRICS_BYTES_MAX)))
    if not with_validation:
        points = tuple(point for point in points if "validation_total" not in point.loss)
    every = -(-len(points) // points_max) or 1
    return tuple(reversed(points[::-1][::every]))


def _parse_points(content: bytes) -> Iterator[LoggedLosses]:
    for line in content.splitlines():
        try:
            entry = json.loads(line)
        except (ValueError, RecursionError):  # half a line of a writer that is running or was killed
            continue
        if not isinstance(entry, dict) or type(entry.get("step")) is not int:
            continue
        prefix = "validation_" if entry.get("kind") == "validation" else ""
        numbers = {name: float(it) for name, it in entry.items() if type(it) in {int, float} and isfinite(it)}
        loss = {f"{prefix}{name}": value for name, value in numbers.items() if name not in NON_LOSS_FIELDS}
        speed = numbers.get("rows_per_s")
        rate = numbers.get("learning_rate")
        yield LoggedLosses(entry["step"], numbers.get("at"), loss, speed, rate)
