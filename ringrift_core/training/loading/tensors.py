"""BatchTensorBuilder: turns samples into batches of tensors, mapping each sample by a symmetry of the board.

A GPU builds its own batches, many per launch. It pads their lists, so that all batches have the same shapes and a CUDA
graph can take them (kernels/batches.py). A CPU runs the same kernel, without padding.

Every symmetry preserves the legal decisions. On hex8, eight of the twelve can change which border markers a claim
takes, but the variety gains more than that error costs.
"""

import logging
from collections.abc import Iterator
from dataclasses import dataclass, fields
from functools import partial
from typing import Any

import numpy as np
import torch
from torch import Tensor

from ringrift_core.config.net_sizes import NET_VERSION
from ringrift_core.cuda.kernel_call import KernelCall
from ringrift_core.errors import CudaError
from ringrift_core.fallback_reports import ComputeFallback
from ringrift_core.game.batch import IntArray
from ringrift_core.game.board import Board
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules import jit
from ringrift_core.game.rules.observation import GLOBAL_FIELDS
from ringrift_core.game.state_vector import scratch_length
from ringrift_core.nn.input_features import CELL_INPUTS
from ringrift_core.nn.net import NetInputs
from ringrift_core.nn.tactics.kernels.features import SCRATCH_ROWS
from ringrift_core.training.kernels import batches as kernels
from ringrift_core.training.loading.batch_stream import TrainingSamples, philox_key

HOST = torch.device("cpu")
# This bit marks the random counters used for symmetries, which keeps them apart from those of the sample stream.
SYMMETRIES = 1 << 63
GPU_SCRATCH_BYTES = 256 << 20  # for 38,000 workers on the smallest board, and 4,000 on the largest
GPU_LANES = 16  # workers per warp; they branch a lot
# Padded lists begin with this many slots per sample. Members are rare, but one sample may have hundreds.
SLOTS_MIN = 16
LIST_OF_FIELD = {
    "ids": kernels.IDS,
    "policy": kernels.IDS,
    "rays": kernels.RAYS,
    "member_of": kernels.MEMBERS,
    "member_cell": kernels.MEMBERS,
}

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class TrainingTargets:
    """Training targets for B positions; seats are relative to the player to move."""

    policy: Tensor  # float32 [legal] over the legal decisions of all positions; PADDING for an id that is not one
    value: Tensor  # float32 [B, players] probability that the seat wins
    ownership: Tensor  # int64 [B, cells] owner at the end: 0 for nobody, else the seat + 1
    score: Tensor  # float32 [B, players, 2] final score, as in Samples.score
    finish: Tensor  # float32 [B, players, FINISH_ROUNDS] 1 if the seat wins within that many rounds


# Inputs, targets and the batch's `BatchPlan.starts`, with which it can be split without waiting for the device.
Batch = tuple[NetInputs, TrainingTargets, IntArray]


@dataclass(frozen=True, slots=True)
class BatchPlan:
    """Says what some batches consist of; in host memory."""

    samples: TrainingSamples
    draws: IntArray  # [batches, batch] indices into `samples`
    symmetries: IntArray  # [batches, batch]
    starts: IntArray  # [batches, 3, batch + 1] the offsets of a batch's samples into its legal ids, rays and members


class BatchTensorBuilder:
    """Makes batches for one configuration, as tensors on a device.

    `plan_batches` never uses a GPU, and nor does `build_arrays` unless `builds_on_gpu`.
    """

    def __init__(self, key: ConfigKey, device: torch.device) -> None:
        board = Board.of(key.board_type)
        self._board = board
        self._device = device
        self._fields = len(CELL_INPUTS[NET_VERSION].fields)
        self._slots = np.zeros(kernels.LISTS, np.int64)  # the lengths of the padded lists
        self._is_checked = False
        self.builds_on_gpu = torch.zeros(1).to(device).is_cuda
        self.pads = self.builds_on_gpu

    def draw_symmetries(self, count: int, rng: np.random.Generator) -> IntArray:
        """Draw a random symmetry of the board for each sample, [samples]."""
        symmetries: IntArray = rng.integers(len(self._board.symmetries), size=count)
        return symmetries

    def draw_step_symmetries(self, count: int, seed: int, step: int) -> IntArray:
        """Draw the symmetries of the whole batch at a step, [samples]. A resumed run draws the same ones."""
        rng = np.random.Generator(np.random.Philox(key=philox_key(seed, SYMMETRIES | step)))
        return self.draw_symmetries(count, rng)

    def build_tensors(self, samples: TrainingSamples, symmetries: IntArray) -> tuple[NetInputs, TrainingTargets]:
        """Return all samples as one batch, each mapped by its symmetry. The CPU builds it."""
        plan = self.plan_batches(samples, np.arange(len(samples))[None], symmetries[None])
        inputs, targets, _ = next(self.split_batches(plan, self._run_kernel(plan, HOST)))
        return inputs, targets

    def plan_batches(self, samples: TrainingSamples, draws: IntArray, symmetries: IntArray) -> BatchPlan:
        """Lay out the batches whose samples and symmetries are given as [batches, batch]."""
        counts = np.empty((kernels.LISTS, draws.size), np.int64)
        scratch = np.zeros(scratch_length(self._board), np.int16)
        legal = samples.legal
        arrays: list[Any] = [
            self._board.flat,
            samples.states,
            legal.offsets,
            legal.ids,
            draws.flatten(),
            scratch,
            counts,
        ]
        kernels.count_batch_slots(*map(jit.as_kernel_arg, arrays))

        batch_count, batch_size = draws.shape
        starts = np.zeros((batch_count, kernels.LISTS, batch_size + 1), np.int64)
        starts[:, :, 1:] = counts.reshape(kernels.LISTS, batch_count, batch_size).cumsum(2).swapaxes(0, 1)
        if self.pads:
            starts += self._spread_padding(starts[:, :, -1], batch_size)
        return BatchPlan(samples, draws, symmetries, starts)

    def _spread_padding(self, lengths: IntArray, batch_size: int) -> IntArray:
        """Return how much padding precedes each sample, given the lengths [batches, 3] of the unpadded lists.

        All samples get an equal share, and at least one slot. Sums over a single sample's padding would be slow.
        """
        # A longer list needs a new graph. Powers of two that never shrink make that rare.
        needed = np.maximum(lengths.max(0) + batch_size, SLOTS_MIN * batch_size)
        self._slots = np.maximum(self._slots, [1 << (int(length) - 1).bit_length() for length in needed])
        spare = self._slots - lengths
        padding: IntArray = spare[:, :, None] * np.arange(batch_size + 1) // batch_size
        return padding

    def build_arrays(self, plan: BatchPlan) -> dict[str, Tensor]:
        """Build the planned batches, for `split_batches`. If the GPU cannot, the CPU builds them from now on."""
        if self.builds_on_gpu:
            try:
                arrays = self._run_kernel(plan, self._device)
                self._check_first_batch(plan, arrays)
            except (CudaError, torch.OutOfMemoryError) as error:
                reason = str(error).partition("\n")[0]
                message = "the GPU cannot build its batches, so the CPU builds them, which is slower: %s"
                logger.warning(message, reason, extra=ComputeFallback.KERNELS.log_extra)
                self.builds_on_gpu = False
            else:
                return arrays
        return self._run_kernel(plan, HOST)

    def _check_first_batch(self, plan: BatchPlan, arrays: dict[str, Tensor]) -> None:
        """Raise CudaError if the first batch that this builder has built on the GPU differs from the CPU's."""
        if self._is_checked:
            return
        first_plan = BatchPlan(plan.samples, plan.draws[:1], plan.symmetries[:1], plan.starts[:1])
        for name, expected in self._run_kernel(first_plan, HOST).items():
            if not torch.equal(arrays[name][:1].cpu(), expected):
                raise CudaError(f"the field `{name}` of its first batch differs from the CPU's")
        self._is_checked = True

    def split_batches(self, plan: BatchPlan, arrays: dict[str, Tensor]) -> Iterator[Batch]:
        """Yield the batches in the result of `build_arrays`, on the device."""
        # Each operation on a tensor may have to wait for the GIL, so a GPU's own batches get as few as possible.
        for number, starts in enumerate(plan.starts):
            batch = {name: array[number] for name, array in arrays.items()}
            if not self.pads:
                batch |= {name: batch[name][: starts[which, -1]] for name, which in LIST_OF_FIELD.items()}
            if not batch["ids"].is_cuda:
                batch = {name: tensor.to(self._device) for name, tensor in batch.items()}
            inputs = NetInputs(**{field.name: batch[field.name] for field in fields(NetInputs)})
            targets = TrainingTargets(**{field.name: batch[field.name] for field in fields(TrainingTargets)})
            yield inputs, targets, starts

    def _run_kernel(self, plan: BatchPlan, device: torch.device) -> dict[str, Tensor]:
        """Build all fields of inputs and targets on a device, each as [batches, ...]."""

        def upload(array: Any) -> Tensor:  # noqa: ANN401 - any array
            return torch.from_numpy(array).to(device)

        samples = plan.samples
        sources = (samples.states, samples.legal.offsets, samples.legal.ids, samples.policy, samples.ownership)
        draws = upload(plan.draws.flatten())
        starts = upload(plan.starts)
        scratch = self._allocate_scratch(plan, device)
        out = self._allocate_batches(plan, device)
        arguments = (
            upload(self._board.flat.copy()),
            kernels.SampleArrays(*map(upload, sources)),
            draws,
            upload(plan.symmetries.flatten()),
            starts,
            scratch,
            out,
        )
        # PyTorch reuses freed memory only for later work on the same stream, so the arguments need not outlive this.
        KernelCall(kernels.write_batches, device, *arguments, lanes=GPU_LANES).launch(len(scratch.images))

        by_batch = plan.draws.shape
        arrays = out._asdict() | {
            "cells": out.cells.view(*by_batch, self._fields, -1),
            "globals": out.globals.view(*by_batch, -1),
            "ownership": out.ownership.view(*by_batch, -1),
            "counts": starts[:, kernels.IDS].diff(),
        }
        for name in ("value", "score", "finish"):
            arrays[name] = upload(getattr(samples, name))[draws.view(by_batch)]
        return arrays

    def _allocate_batches(self, plan: BatchPlan, device: torch.device) -> kernels.BatchArrays:
        empty = partial(torch.empty, device=device)
        batch_count = len(plan.draws)
        sample_count = plan.draws.size
        ids, rays, members = plan.starts[:, :, -1].max(0).tolist()
        return kernels.BatchArrays(
            cells=empty(sample_count, self._fields * self._board.cell_count, dtype=torch.int8),
            globals=empty(sample_count, len(GLOBAL_FIELDS), dtype=torch.int16),
            ownership=empty(sample_count, self._board.cell_count, dtype=torch.int64),
            ids=empty(batch_count, ids, dtype=torch.int32),
            policy=empty(batch_count, ids, dtype=torch.float32),
            rays=empty(batch_count, rays, dtype=torch.int64),
            member_of=empty(batch_count, members, dtype=torch.int64),
            member_cell=empty(batch_count, members, dtype=torch.int64),
        )

    def _allocate_scratch(self, plan: BatchPlan, device: torch.device) -> kernels.WorkerScratch:
        """Allocate the scratch memory of one worker on a CPU, and of as many as fit GPU_SCRATCH_BYTES on a GPU."""
        board = self._board
        one_worker = kernels.WorkerScratch(
            images=torch.zeros(1, plan.samples.states.shape[1], dtype=torch.int16),
            rules=torch.zeros(1, scratch_length(board), dtype=torch.int16),
            views=torch.zeros(1, len(board.directions), board.cell_count + 1, dtype=torch.int64),
            tactics=torch.zeros(1, SCRATCH_ROWS, board.cell_count + 1, dtype=torch.int64),
        )
        if device == HOST:
            return one_worker
        workers = min(plan.draws.size, GPU_SCRATCH_BYTES // sum(row.nbytes for row in one_worker))
        return kernels.WorkerScratch(*(row.new_zeros((workers, *row.shape[1:]), device=device) for row in one_worker))
