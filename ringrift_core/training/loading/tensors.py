"""Turns samples into tensors for the net, and copies them to its device."""

from dataclasses import dataclass, fields

import numpy as np
import torch
from torch import Tensor

from ringrift_core.config.net_sizes import NET_VERSION
from ringrift_core.game.batch import IntArray
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.net import NetInputs
from ringrift_core.training.loading.batch_encoder import AugmentedBatchEncoder, BatchArrays
from ringrift_core.training.loading.batch_stream import TrainingSamples
from ringrift_core.training.loading.shared_batches import BufferLayout


@dataclass(frozen=True, slots=True)
class TrainingTargets:
    """Training targets for B positions; seats are relative to the player to move."""

    policy: Tensor  # float32 [legal] over the legal decisions of all positions
    value: Tensor  # float32 [B, players] probability that the seat wins
    ownership: Tensor  # int64 [B, cells] owner at the end: 0 for nobody, else the seat + 1
    score: Tensor  # float32 [B, players, 2] final score, as in Samples.score
    finish: Tensor  # float32 [B, players, FINISH_ROUNDS] 1 if the seat wins within that many rounds


Batch = tuple[NetInputs, TrainingTargets, IntArray]  # inputs, targets, and their `sample_offsets` in host memory


class BatchTensorBuilder(AugmentedBatchEncoder):
    """Makes batches for one configuration, as tensors on a device."""

    def __init__(self, key: ConfigKey, device: torch.device, net_version: int = NET_VERSION) -> None:
        super().__init__(key, net_version)
        self._device = device

    def build_tensors(self, samples: TrainingSamples, symmetries: IntArray) -> tuple[NetInputs, TrainingTargets]:
        """Map the samples by their symmetries and return them as tensors on the device."""
        return self.to_device(self.encode(samples, symmetries))

    def to_device(self, arrays: BatchArrays) -> tuple[NetInputs, TrainingTargets]:
        """Turn the arrays of a batch into tensors on the device."""
        if self._device.type == "cpu":
            return split_inputs_targets({name: torch.from_numpy(array) for name, array in arrays.items()})
        layout = BufferLayout.for_arrays(arrays)
        block = self.allocate_buffer(layout)
        for name, view in layout.array_views(block.numpy()).items():
            view[...] = arrays[name]
        return self.copy_to_device(block, layout)

    def allocate_buffer(self, layout: BufferLayout) -> Tensor:
        """Allocate host memory for a block of arrays, pinned if the device is a GPU."""
        return torch.empty(layout.size_bytes, dtype=torch.uint8, pin_memory=self._device.type == "cuda")

    def copy_to_device(self, block: Tensor, layout: BufferLayout) -> tuple[NetInputs, TrainingTargets]:
        """Start one asynchronous copy of a filled block to the device, and return tensors that view it there.

        The copy is on the stream that computes, so the kernels of a step follow it. PyTorch reuses pinned memory only
        after the copies from it are done, so the block needs no further reference.
        """
        on_device = block.to(self._device, non_blocking=True)
        tensors = {}
        for name, span in layout.spans.items():
            dtype = torch.from_numpy(np.empty(0, span.dtype)).dtype
            tensors[name] = on_device[span.first : span.end].view(dtype).view(span.shape)
        return split_inputs_targets(tensors)


def split_inputs_targets(tensors: dict[str, Tensor]) -> tuple[NetInputs, TrainingTargets]:
    """Sort named tensors into the net's inputs and the training targets."""
    inputs = {field.name: tensors[field.name] for field in fields(NetInputs)}
    targets = {field.name: tensors[field.name] for field in fields(TrainingTargets)}
    return NetInputs(**inputs), TrainingTargets(**targets)
