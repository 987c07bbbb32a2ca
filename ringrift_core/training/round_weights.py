"""Stores and merges what several machines have learned from the same weights, each with its own batches.

The mean of n changes is less noisy than one machine's, but not longer. A higher learning rate makes it sqrt(n) times as
long, and so does momentum from round to round (Chen and Huo 2016, blockwise model-update filtering). Either of them
alone learns less.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from math import hypot
from pathlib import Path

import numpy as np
import torch
from torch import Tensor

from ringrift_core.errors import StorageError
from ringrift_core.storage import read_bounded, write_atomic
from ringrift_core.training.round_files import HEADER_BYTES_MAX, RoundHeader, read_round_header

STORED_DTYPE = np.dtype(
    "<i2"
)  # the bits of a bfloat16; helpers return only changes, so the run's weights are never rounded


@dataclass(frozen=True, slots=True)
class WeightDelta:
    """What one machine has learned in a round."""

    weights: Tensor  # [weights] at its end minus those at its start
    steps: int


class DeltaMerger:
    """Merges the rounds of one run."""

    def __init__(self) -> None:
        self.lr_scale = 1.0  # factor on the learning rate of the next round: sqrt(n) after n equally fast machines
        self._momentum = torch.zeros(())

    def merge(self, deltas: Sequence[WeightDelta]) -> Tensor:
        """What to add to the weights from which a round began; a single change is returned as it is."""
        steps = sum(it.steps for it in deltas)
        mean = torch.zeros(len(deltas[0].weights))
        for delta in deltas:
            mean.add_(delta.weights, alpha=delta.steps / steps)
        self.lr_scale = steps / hypot(*(it.steps for it in deltas))
        decay = 1 - 1 / self.lr_scale
        self._momentum = decay * self._momentum + mean
        return mean + decay * self._momentum


def write_weights(path: Path, header: RoundHeader, weights: Tensor) -> None:
    """Replace a file of weights atomically."""
    bits = weights.bfloat16().view(torch.int16).numpy().astype(STORED_DTYPE)
    write_atomic(path, header.model_dump_json().encode() + b"\n" + bits.tobytes())


def read_weights(path: Path, count: int) -> tuple[RoundHeader, Tensor]:
    """Read a file from another machine; StorageError unless it has `count` finite weights."""
    header, size_bytes = read_round_header(path), count * STORED_DTYPE.itemsize
    content = read_bounded(path, HEADER_BYTES_MAX + size_bytes).partition(b"\n")[2]
    if len(content) != size_bytes:
        raise StorageError(f"{path}: the weights are for a different net")
    weights = torch.from_numpy(np.frombuffer(content, STORED_DTYPE).astype(np.int16)).view(torch.bfloat16)
    if not weights.isfinite().all():
        raise StorageError(f"{path}: some weights are NaN or infinite")
    return header, weights
