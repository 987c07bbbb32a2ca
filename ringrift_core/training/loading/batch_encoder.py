"""AugmentedBatchEncoder: turns samples into the arrays of a batch, mapping each by a random symmetry of the board.

Every symmetry preserves the legal decisions. On hex8, eight of the twelve can change which border markers a claim
takes, but the variety gains more than that error costs. Version 1 keeps to the exact four, so that the runs of earlier
releases resume unchanged. Nothing here imports torch, which takes more memory than everything else in a loader process.
"""

from collections.abc import Mapping
from typing import Any

import numpy as np
import numpy.typing as npt

from ringrift_core.config.net_sizes import NET_VERSION
from ringrift_core.game import GameBatch
from ringrift_core.game.batch import IntArray, RaggedIds
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.position_encoder import PositionEncoder
from ringrift_core.search.evaluator import Positions
from ringrift_core.training.loading.batch_stream import TrainingSamples, philox_key

# This bit marks the random counters used for symmetries, which keeps them apart from those of the sample stream.
SYMMETRIES = 1 << 63

BatchArrays = Mapping[str, npt.NDArray[Any]]


class AugmentedBatchEncoder:
    """Makes the arrays of batches for one configuration."""

    def __init__(self, key: ConfigKey, net_version: int = NET_VERSION) -> None:
        self.net_version = net_version
        start = GameBatch.start(key, 1)
        self._board = start.board
        self._variant = start.variant
        board = start.board
        self._symmetries = np.array(board.exact_symmetries if net_version == 1 else range(len(board.symmetries)))
        self._encoder = PositionEncoder(board, net_version)

    def draw_symmetries(self, count: int, rng: np.random.Generator) -> IntArray:
        """Draw a random symmetry of the board for each sample, [samples]."""
        symmetries: IntArray = self._symmetries[rng.integers(len(self._symmetries), size=count)]
        return symmetries

    def draw_step_symmetries(self, count: int, seed: int, step: int) -> IntArray:
        """Draw the symmetries of the whole batch at a step, [samples]. A resumed run draws the same ones."""
        rng = np.random.Generator(np.random.Philox(key=philox_key(seed, SYMMETRIES | step)))
        return self.draw_symmetries(count, rng)

    def encode(self, samples: TrainingSamples, symmetries: IntArray) -> BatchArrays:
        """Map the samples by their symmetries. Return the fields of `NetInputs` and `TrainingTargets` as arrays."""
        batch = GameBatch(self._board, self._variant, samples.states)
        mapped_states = batch.mapped(symmetries).states.copy()  # kernels accept writable arrays only
        legal = RaggedIds(batch.map_ids(symmetries, samples.legal), samples.legal.offsets)
        positions = Positions(self._board, self._variant.players, mapped_states, np.arange(len(samples)), legal)

        # Of the targets, only ownership has to move: the policy follows the order of the legal ids.
        ownership = np.zeros_like(samples.ownership)
        np.put_along_axis(ownership, self._board.symmetries[symmetries].astype(np.int64), samples.ownership, axis=1)
        return {
            **self._encoder.encode(positions),
            "policy": samples.policy,
            "value": samples.value,
            "ownership": ownership.astype(np.int64),
            "score": samples.score,
            "finish": samples.finish,
        }


def sample_offsets(arrays: BatchArrays) -> IntArray:
    """Return the offsets of a batch's samples into its legal ids, rays and members, [3, samples + 1].

    With them, a batch can be split without reading anything back from the device.
    """
    ids = np.concatenate([[0], np.cumsum(arrays["counts"])])
    return np.stack([ids, np.searchsorted(arrays["rays"], ids), np.searchsorted(arrays["member_of"], ids)])
