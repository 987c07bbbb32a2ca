"""Saves and loads the state of a training run, so that a resumed run gives the same result as an uninterrupted one."""

import io
from dataclasses import asdict, astuple, dataclass
from pathlib import Path
from typing import Any

import torch

from ringrift_core.errors import StorageError
from ringrift_core.nn.formats.checkpoint import CHECKPOINT_BYTES_MAX, parse_torch_file
from ringrift_core.storage import fsync_folder, read_bounded, write_atomic
from ringrift_core.training.loading.batch_stream import StreamCursor

FORMAT = "ringrift.train-state/1"
STATE_BYTES_MAX = 4 * CHECKPOINT_BYTES_MAX  # weights, their average and two moments


@dataclass(frozen=True, slots=True)
class TrainState:
    """The state of a run after a step."""

    run: str  # digest of its `run.json`, which names spec, parent and window
    cursor: StreamCursor
    trainer: dict[str, Any]  # the result of Trainer.state_dict


def write_train_state(path: Path, state: TrainState) -> None:
    """Replace the state file atomically."""
    content = io.BytesIO()
    torch.save({"format": FORMAT, "run": state.run, "cursor": asdict(state.cursor), "trainer": state.trainer}, content)
    write_atomic(path, content.getvalue())
    fsync_folder(path.parent)


def read_train_state(path: Path) -> TrainState:
    """Read a state file. Raises StorageError if it is damaged or not a state file."""
    stored = parse_torch_file(path, read_bounded(path, STATE_BYTES_MAX), FORMAT)
    try:
        state = TrainState(str(stored["run"]), StreamCursor(**stored["cursor"]), dict(stored["trainer"]))
    except KeyError, TypeError, ValueError:
        raise StorageError("not a training state file", path=path) from None
    if any(type(number) is not int or number < 0 for number in astuple(state.cursor)):
        raise StorageError("not a training state file: its saved position in the training data is invalid", path=path)
    return state
