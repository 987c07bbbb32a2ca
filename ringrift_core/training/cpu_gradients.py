"""CpuGradients: computes the losses of a batch and all gradients with our own kernels, on a CPU in fp32.

The heads and losses of a small net are hundreds of short operations in torch, which threads cannot share. Here each
thread takes its part of the batch through the whole net in one call. `Net` and `compute_losses` define the results.
"""

from dataclasses import dataclass
from math import ceil
from typing import Any

import numpy as np
import torch

from ringrift_core.nn.architecture_presets import LEAKY_SLOPE
from ringrift_core.nn.backends import weight_packing as packing
from ringrift_core.nn.backends.cpu_training import TrunkLayout
from ringrift_core.nn.backends.parameter_packer import ParameterPacker, result_heads
from ringrift_core.nn.input_features import GLOBALS
from ringrift_core.nn.kernels.arrays import Scratch
from ringrift_core.nn.kernels.float_matmul import LANES, OUTPUTS
from ringrift_core.nn.kernels.net_backprop import add_net_gradients
from ringrift_core.nn.kernels.training_arrays import FINISH, LOSS_COUNT, HeadScratch, HeadSettings, TrainingBatch
from ringrift_core.nn.kernels.trunk_backprop import GradScratch
from ringrift_core.nn.net import Net, NetInputs
from ringrift_core.system.worker_threads import map_in_threads
from ringrift_core.training.loading.tensors import TrainingTargets
from ringrift_core.training.losses import FINISH_WEIGHT, Losses


@dataclass(frozen=True, slots=True)
class ThreadMemory:
    """The arrays that one thread writes."""

    scratch: tuple[Scratch, GradScratch, HeadScratch]
    gradients: packing.Array


class CpuGradients:
    """Computes the gradients of one net, on as many threads as torch may use."""

    def __init__(self, net: Net) -> None:
        self._net = net
        self._layout = TrunkLayout(net)
        self._packer = ParameterPacker(self._layout)
        self._memories: list[ThreadMemory] = []
        ownership_plane = net.policy.out.out_features
        self._settings = HeadSettings(ownership_plane, net.arch.value_hidden_width, LEAKY_SLOPE)

        # Each loss is a mean over this many terms per sample.
        assert net.finish is not None, "a net of version 1 is converted before it is trained"
        self._finish_terms = net.finish.out_features
        self._term_counts = np.array([1, 1, net.grid.cells, net.score.out_features, self._finish_terms], np.float32)

    def compute(
        self, inputs: NetInputs, targets: TrainingTargets, *, ownership_weight: float, score_weight: float
    ) -> Losses:
        """Set the `grad` of every weight to the gradient of the batch's total loss, and return the losses."""
        sample_count = len(inputs.counts)
        term_counts = sample_count * self._term_counts
        loss_weights = np.array([1, 1, ownership_weight, score_weight, FINISH_WEIGHT], np.float32)
        batch = self._build_batch(inputs, targets, loss_weights / term_counts)
        weights = self._packer.pack_weights()

        samples_per_thread = packing.round_up(ceil(sample_count / torch.get_num_threads()), LANES)
        threads = ceil(sample_count / samples_per_thread)
        while len(self._memories) < threads:
            self._memories.append(self._allocate_thread_memory())

        def compute_share(thread: int) -> Any:  # noqa: ANN401 - an array for kernels
            memory = self._memories[thread]
            memory.gradients.fill(0)
            out = self._packer.view_gradients(memory.gradients)
            sums: Any = np.zeros(LOSS_COUNT, np.float32)
            first = thread * samples_per_thread
            end = min(first + samples_per_thread, sample_count)
            add_net_gradients(*weights, self._settings, *memory.scratch, batch, first, end, out, sums)
            return sums

        loss_sums = map_in_threads(compute_share, range(threads), threads)
        gradients = self._memories[0].gradients
        with np.errstate(all="ignore"):  # The run checks for numbers that are not finite.
            for memory in self._memories[1:threads]:
                gradients += memory.gradients
        self._packer.unpack_gradients(gradients)

        means = torch.from_numpy(np.stack(loss_sums) / term_counts).sum(0)
        return Losses(means @ torch.from_numpy(loss_weights), *means[:FINISH])

    def _build_batch(self, inputs: NetInputs, targets: TrainingTargets, scales: packing.Array) -> TrainingBatch:
        """Convert a batch for the kernels. They check no bounds, so targets of the wrong size raise ValueError here."""
        net = self._net
        count = len(inputs.counts)
        offsets = np.zeros(count + 1, np.int64)
        np.cumsum(inputs.counts.numpy(), out=offsets[1:])
        arrays = {
            "cells": inputs.cells.numpy().reshape(count, -1),
            "features": net.stem.encode_globals(inputs.globals).numpy(),
            "offsets": offsets,
            "ids": inputs.ids.numpy(),
            "first_member": np.searchsorted(inputs.member_of.numpy(), offsets),
            "member_of": inputs.member_of.numpy(),
            "member_cell": inputs.member_cell.numpy(),
            "policy": targets.policy.numpy().reshape(offsets[-1]),
            "value": targets.value.numpy().reshape(count, net.key.players),
            "ownership": targets.ownership.numpy().reshape(count, net.grid.cells),
            "score": targets.score.numpy().reshape(count, net.score.out_features),
            "finish": targets.finish.numpy().reshape(count, self._finish_terms),
            "scales": scales,
        }
        contiguous: dict[str, Any] = {name: np.ascontiguousarray(array) for name, array in arrays.items()}
        return TrainingBatch(**contiguous)

    def _allocate_thread_memory(self) -> ThreadMemory:
        net = self._net
        channels = packing.padded_channels(net)
        planes_size = LANES * packing.round_up(net.policy.out.out_features + net.ownership.out_features, OUTPUTS)
        summary_size = LANES * packing.round_up(2 * channels + GLOBALS, LANES)
        hidden_size = LANES * packing.round_up(net.arch.value_hidden_width, LANES)
        results_size = LANES * packing.round_up(sum(head.out_features for head in result_heads(net)), OUTPUTS)
        shapes: dict[str, tuple[int, ...]] = {
            "steps": (2 * net.arch.blocks + 1, net.grid.cells, channels * LANES),
            "shift": (LANES, channels),
            "planes_grad": (net.grid.cells + 1, planes_size),
            **dict.fromkeys(("summary", "summary_grad"), (summary_size,)),
            **dict.fromkeys(("hidden", "hidden_grad"), (hidden_size,)),
            **dict.fromkeys(("results", "results_grad"), (results_size,)),
            "buffer": (max(summary_size, hidden_size, len(net.policy.place_of)),),
            "one_hot": (net.ownership.out_features,),
        }
        arrays: dict[str, Any] = {name: packing.aligned_zeros(*shape) for name, shape in shapes.items()}
        scratch = (packing.allocate_scratch(net, planes_size), self._layout.gradient_scratch(), HeadScratch(**arrays))
        return ThreadMemory(scratch, self._packer.allocate_gradients())
