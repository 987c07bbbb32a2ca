"""Writes the loss curves of a training run: as one JSON object per line, and for TensorBoard."""

import json
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from torch.utils.tensorboard import SummaryWriter

from ringrift_core.storage import exists, read_bounded, translate_write_errors, write_atomic
from ringrift_core.training.run_files.run_folder import METRICS_BYTES_MAX, METRICS_FILE


class MetricsWriter:
    """Writes the metrics file in a run's folder; a resumed run continues it from the last saved state."""

    def __init__(self, folder: Path, step: int) -> None:
        """Remove the lines after `step`, because a resumed run makes these steps again."""
        self._path = folder / METRICS_FILE
        if exists(self._path):
            write_atomic(self._path, b"".join(lines_up_to_step(read_bounded(self._path, METRICS_BYTES_MAX), step)))
        with translate_write_errors(self._path):
            self._tensorboard = SummaryWriter(str(folder / "tensorboard"), purge_step=step + 1)

    def write(self, step: int, kind: str, values: Mapping[str, float], at: float | None = None) -> None:
        """Add a line; `kind` is the data that the values were measured on, such as train or validation.

        `at` is in Unix seconds. Leave it out for values that do not depend on when they are measured.
        """
        time_field = {} if at is None else {"at": round(at, 1)}
        numbers = {name: round(value, 12 if name == "learning_rate" else 6) for name, value in values.items()}
        line = json.dumps({"step": step, "kind": kind, **time_field, **numbers})
        with translate_write_errors(self._path):
            with self._path.open("a", encoding="utf-8") as file:
                file.write(line + "\n")
            for name, value in values.items():
                self._tensorboard.add_scalar(f"{kind}/{name}", value, step)
            self._tensorboard.flush()

    def close(self) -> None:
        """Close the files."""
        with translate_write_errors(self._path):
            self._tensorboard.close()


def lines_up_to_step(content: bytes, step: int) -> list[bytes]:
    """Return the complete lines of a metrics file up to `step`. A killed writer may have left half a line.

    The validation at `step` itself is left out: it follows the saved state, so the run repeats it.
    """
    lines = []
    for line in content.splitlines(keepends=True):
        with suppress(ValueError, TypeError, KeyError, RecursionError):
            entry = json.loads(line)
            is_repeated = entry["step"] > step or (entry["step"] == step and entry.get("kind") == "validation")
            if not is_repeated and line.endswith(b"\n"):
                lines.append(line)
    return lines
