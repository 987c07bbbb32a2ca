"""Stores, validates and merges the weight deltas that several machines have learned in a DiLoCo round.

The mean of n deltas is less noisy than one machine's delta, but moves the weights no further. Two measures each scale
it up by sqrt(n): a higher learning rate, and momentum from round to round (Chen and Huo 2016, blockwise model-update
filtering). The net learns less with only one of them.

Honest deltas of a trained net are mostly gradient noise: their cosine is only about 0.1 (docs/design/exchange.md).
So one round reveals only gross faults, and the direction is also tracked from round to round.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from math import hypot, sqrt
from pathlib import Path

import numpy as np
import torch
from torch import Tensor

from ringrift_core.errors import StorageError
from ringrift_core.storage import read_bounded, write_atomic
from ringrift_core.training.diloco_files import HEADER_BYTES_MAX, RoundHeader, read_round_header

# The bits of a bfloat16. Helpers return deltas, not weights, so the run's own weights are never rounded.
STORED_DTYPE = np.dtype("<i2")
# The norm of a helper's delta must lie between these multiples of the norm of the run's own delta.
LENGTH_MIN = 0.01
LENGTH_MAX = 4.0
OPPOSITION_MAX = 0.3  # limit of the cumulative sum (CUSUM) of negative cosines
NOISE_SIGMAS = 3.0  # the cosine with white noise has a standard deviation of 1 / sqrt(weights)
NOISE_ROUNDS = 4  # a helper is rejected after this many uncorrelated deltas in a row


@dataclass(frozen=True, slots=True)
class WeightDelta:
    """What one machine has learned in a round."""

    weights: Tensor  # [weights] the weights at the end of the round minus those at its start
    steps: int


class DeltaMerger:
    """Merges the rounds of one run."""

    def __init__(self) -> None:
        self.lr_scale = 1.0  # factor on the learning rate of the next round: sqrt(n) after n equally fast machines
        self._momentum = torch.zeros(())

    def merge(self, deltas: Sequence[WeightDelta]) -> Tensor:
        """Return the update to add to the round's starting weights. A single delta is returned unchanged."""
        # Average the deltas, weighted by their steps.
        steps = sum(delta.steps for delta in deltas)
        mean = torch.zeros(len(deltas[0].weights))
        for delta in deltas:
            mean.add_(delta.weights, alpha=delta.steps / steps)

        # This is the square root of the effective number of machines, sum(steps)^2 / sum(steps^2).
        self.lr_scale = steps / hypot(*(delta.steps for delta in deltas))

        # Nesterov momentum lengthens a steady update by 1 / (1 - decay), which is the same factor.
        decay = 1 - 1 / self.lr_scale
        self._momentum = decay * self._momentum + mean
        return mean + decay * self._momentum


class DeltaValidator:
    """Validates the deltas of one helper through one run."""

    def __init__(self) -> None:
        self._opposition = 0.0
        self._uncorrelated_rounds = 0

    def validate(self, delta: WeightDelta, own: WeightDelta) -> None:
        """Raise StorageError if a helper's delta is implausible, compared with this machine's `own` delta."""
        # Compare the norms, allowing for the different numbers of steps.
        weights = delta.weights.float()
        step_ratio = delta.steps / own.steps
        length = float(weights.norm())
        own_length = float(own.weights.norm())
        expected_max = max(1.0, step_ratio) * own_length
        if length > LENGTH_MAX * expected_max:
            raise StorageError("the change is far larger than the one made on this machine")
        if length <= LENGTH_MIN * min(1.0, step_ratio) * own_length:
            raise StorageError("the change is far smaller than the one made on this machine")

        cosine = float(weights @ own.weights) / (length * own_length)
        # Accumulate how much the helper's deltas oppose this machine's. At the same angle, a longer delta undoes more
        # progress, so it counts for more.
        self._opposition = max(0.0, self._opposition - cosine * max(1.0, length / expected_max))
        if self._opposition > OPPOSITION_MAX:
            raise StorageError("the change reverses the one made on this machine")

        # Detect random deltas: their cosine stays within NOISE_SIGMAS standard deviations of zero.
        is_uncorrelated = abs(cosine) * sqrt(len(weights)) < NOISE_SIGMAS
        self._uncorrelated_rounds = self._uncorrelated_rounds + 1 if is_uncorrelated else 0
        if self._uncorrelated_rounds >= NOISE_ROUNDS:
            raise StorageError(f"the last {NOISE_ROUNDS} changes cannot be distinguished from noise")


def write_weights(path: Path, header: RoundHeader, weights: Tensor) -> None:
    """Replace a file of weights atomically."""
    bits = weights.bfloat16().view(torch.int16).numpy().astype(STORED_DTYPE)
    write_atomic(path, header.model_dump_json().encode() + b"\n" + bits.tobytes())


def read_weights(path: Path, count: int) -> tuple[RoundHeader, Tensor]:
    """Read a file from another machine. Raises StorageError unless it has `count` finite weights."""
    header = read_round_header(path)
    size_bytes = count * STORED_DTYPE.itemsize
    content = read_bounded(path, HEADER_BYTES_MAX + size_bytes).partition(b"\n")[2]
    if len(content) != size_bytes:
        raise StorageError("the weights are for a different net", path=path)
    weights = torch.from_numpy(np.frombuffer(content, STORED_DTYPE).astype(np.int16)).view(torch.bfloat16)
    if not weights.isfinite().all():
        raise StorageError("some weights are NaN or infinite", path=path)
    return header, weights
