"""Trains one net with one optimiser, one step at a time, in micro-batches if memory is short.

Every loss is a mean over samples, so the gradients of micro-batches, weighted by their shares of the samples, sum to
those of the whole batch, apart from rounding. On a GPU a step is a CUDA graph, unless the host must decide something
within it: in fp16, with several ranks, and with micro-batches.

The published weights are an exponential moving average of the trained ones. Nothing here draws random numbers or reads
the clock: the same net, settings and batches give the same weights, on one thread bit for bit.
"""

import logging
from collections import OrderedDict
from collections.abc import Iterator, Mapping, Sequence
from copy import deepcopy
from dataclasses import fields
from itertools import pairwise
from math import cos, pi
from typing import Any

import numpy as np
import torch
import torch.distributed as dist
from torch import Tensor, nn
from torch.nn.parallel import DistributedDataParallel

from ringrift_core.config.hyperparameters import Hyperparameters
from ringrift_core.errors import CudaError
from ringrift_core.fallback_reports import ComputeFallback
from ringrift_core.game.batch import IntArray
from ringrift_core.game.rules import jit
from ringrift_core.nn.backends.cpu_training import CpuTrainingNet
from ringrift_core.nn.backends.gpu_transfer import tensor_device_name
from ringrift_core.nn.net import Net, NetInputs, NetOutputs
from ringrift_core.training.loading.tensors import TrainingTargets
from ringrift_core.training.losses import Losses, compute_losses
from ringrift_core.training.mixed_precision import MixedPrecision
from ringrift_core.training.muon_optimiser import Muon
from ringrift_core.training.step_graph import StepGraph

GRAD_NORM_MAX = 2.0
WARMUP_STEPS = 100
FINAL_LR_SHARE = 0.05  # share of the learning rate that is left at the last step
MUON_DECAY = 0.04  # extra weight decay: Muon's steps do not shrink with the gradient, so weights would grow without end
CONVOLUTION_DIMS = 4  # dimensions of a convolution's weight tensor
ADAMW_BETAS = (0.9, 0.99)

MicroBatch = tuple[NetInputs, TrainingTargets, float]  # inputs, targets, and their share of the batch's samples
logger = logging.getLogger(__name__)


class TrainerSettings(Hyperparameters):
    """Settings of a training run."""

    steps: int
    ema: float = 0.999  # decay of the moving average of the weights


class Trainer:
    """Trains `net`, which must be of the newest version, in place; `average` has the weights to publish."""

    def __init__(
        self,
        net: Net,
        settings: TrainerSettings,
        device: torch.device,
        *,
        bf16: bool = False,
        fp16: bool = False,
        distributed: bool = False,
        loss_weight: float = 1.0,
    ) -> None:
        """Move the net to the device and set up its optimiser.

        `distributed` needs an initialised process group. Every rank then makes each step with its part of the batch.
        """
        self._format = conv_memory_format(device)
        self.net = net.to(device).train()
        self.net.to(memory_format=self._format)
        self.average = deepcopy(self.net).eval().requires_grad_(requires_grad=False)
        self._weights: list[Tensor] = list(self.net.parameters())
        self._average_weights: list[Tensor] = list(self.average.parameters())
        self.step_number = 0
        self.learning_rate = 0.0  # the rate used in the last step
        self.lr_scale = 1.0  # factor on the learning rate while other machines help
        self.settings = settings
        self._loss_weight = loss_weight  # see `Rank.loss_weight`
        self._micro_batches = 1  # number of parts into which a batch is split

        if distributed:
            fp16 = agree_on_fp16(wanted=fp16)
        if fp16:
            dtype = torch.float16
        elif bf16:
            dtype = torch.bfloat16
        else:
            dtype = torch.float32
        self._precision = MixedPrecision(device, dtype)

        use_cpu_kernels = device.type == "cpu" and not (bf16 or fp16) and jit.COMPILED
        self._forward: nn.Module = CpuTrainingNet(self.net) if use_cpu_kernels else self.net
        self._local_forward = self._forward  # a forward pass that does not involve the other ranks
        self._distributed = distributed
        # On GPUs, the ranks must agree on the number of micro-batches before the first step.
        self._must_sync_split = distributed and device.type == "cuda"
        if distributed:
            # The buffers are constant, and have types that gloo cannot send.
            constants = [name for name, _ in self._forward.named_buffers()]
            ignore = DistributedDataParallel._set_params_and_buffers_to_ignore_for_model  # noqa: SLF001
            ignore(self._forward, constants)  # type: ignore[no-untyped-call]
            self._forward = DistributedDataParallel(self._forward, gradient_as_bucket_view=True)

        is_recordable = supports_graphs(self._weights[0]) and not (distributed or fp16)
        self._graph = StepGraph(self._weights[0].device) if is_recordable else None
        groups = parameter_groups(self.net, settings.weight_decay)
        self._optimiser = Muon(groups, recordable=is_recordable, lr=settings.learning_rate, betas=ADAMW_BETAS)

    @property
    def device_name(self) -> str:
        """The device that holds the net's parameters: "cpu" or a UUID."""
        return tensor_device_name(next(self.net.parameters()))

    def step(
        self, inputs: NetInputs, targets: TrainingTargets, starts: IntArray | None = None, *, rate: float | None = None
    ) -> Losses:
        """Make one optimiser step on a batch, and return its detached losses.

        `starts` is the batch's `sample_offsets`, which saves reading them from the GPU if the batch must be split.
        `rate` overrides the scheduled learning rate.
        """
        self.learning_rate = self.learning_rate_at(self.step_number) if rate is None else rate
        self._optimiser.set_rate(self.learning_rate)
        losses = self._step_in_graph(inputs, targets) or self._step_without_graph(inputs, targets, starts)
        self.step_number += 1
        self._update_ema()
        return losses

    def _step_in_graph(self, inputs: NetInputs, targets: TrainingTargets) -> Losses | None:
        """Update the weights through the CUDA graph. Return None if there is none, or if it has to be given up."""
        if self._graph is None:
            return None
        try:
            return Losses(*self._graph.run(self._recordable_step, inputs, targets).unbind())
        except (CudaError, torch.OutOfMemoryError) as error:
            fallback = ComputeFallback.KERNELS if isinstance(error, CudaError) else ComputeFallback.BATCH
            message = "training steps cannot run as a CUDA graph, which makes those of a small net slower: %s"
            logger.warning(message, str(error).partition("\n")[0], extra=fallback.log_extra)
        self._graph = None
        return None

    def _recordable_step(self, inputs: NetInputs, targets: TrainingTargets) -> Tensor:
        """Update the weights for a whole batch, and return its losses as one tensor."""
        self._optimiser.zero_grad()
        losses = self._accumulate_gradients(self._forward, inputs, targets, 1.0)
        self._precision.step_unless_overflow(self._optimiser, self._weights, GRAD_NORM_MAX)
        return torch.stack([getattr(losses, field.name) for field in fields(Losses)])

    def _step_without_graph(self, inputs: NetInputs, targets: TrainingTargets, starts: IntArray | None) -> Losses:
        losses = self._compute_gradients(inputs, targets, starts)
        # After an overflow in fp16, repeat the batch with a lower loss scale.
        while not self._precision.step_unless_overflow(self._optimiser, self._weights, GRAD_NORM_MAX):
            losses = self._compute_gradients(inputs, targets, starts)
        return losses

    def learning_rate_at(self, step: int) -> float:
        """The learning rate of a step."""
        return self.lr_scale * self.settings.learning_rate * warmup_cosine_factor(step, self.settings.steps)

    def flat_weights(self) -> Tensor:
        """Copy the trained weights into one CPU vector, whose order is the same on every device."""
        return torch.cat([weight.detach().flatten() for weight in self.net.parameters()]).cpu()

    @torch.no_grad()
    def load_flat_weights(self, weights: Tensor) -> None:
        """Set the trained weights and their average from a `flat_weights` vector. The optimiser keeps its moments."""
        parts = weights.split([weight.numel() for weight in self.net.parameters()])  # type: ignore[no-untyped-call]
        for trained, average, part in zip(self.net.parameters(), self.average.parameters(), parts, strict=True):
            trained.copy_(part.view(trained.shape))
            average.copy_(trained)

    def _compute_gradients(self, inputs: NetInputs, targets: TrainingTargets, starts: IntArray | None = None) -> Losses:
        """Compute the gradients of a batch, in as many parts as the memory of the GPU needs."""
        if self._must_sync_split:
            # Find the split in a local trial pass. In a real step, the other ranks would wait for a rank that runs out
            # of memory.
            self._must_sync_split = False
            self._backward_with_oom_retry(self._local_forward, inputs, targets, starts)
            micro_batch_count = torch.tensor(self._micro_batches)
            dist.all_reduce(micro_batch_count, dist.ReduceOp.MAX)
            self._micro_batches = int(micro_batch_count)
        return self._backward_with_oom_retry(self._forward, inputs, targets, starts)

    def _backward_with_oom_retry(
        self, forward: nn.Module, inputs: NetInputs, targets: TrainingTargets, starts: IntArray | None
    ) -> Losses:
        """Compute the gradients. If memory runs out, split this and all later batches into twice as many parts."""
        while True:
            self._optimiser.zero_grad()
            try:
                parts = split_micro_batches(inputs, targets, self._micro_batches, starts)
                return sum_losses([self._accumulate_gradients(forward, *part) for part in parts])
            except torch.OutOfMemoryError:
                are_ranks_waiting = self._distributed and forward is self._forward
                if are_ranks_waiting or 2 * self._micro_batches > len(inputs.counts):
                    raise
            # Free the memory outside the `except` block, because the error keeps the batch's tensors alive.
            torch.cuda.empty_cache()
            self._micro_batches *= 2
            message = "the GPU is low on memory: splitting each batch into %d parts from now on"
            logger.warning(message, self._micro_batches, extra=ComputeFallback.BATCH.log_extra)

    def _accumulate_gradients(
        self, forward: nn.Module, inputs: NetInputs, targets: TrainingTargets, share: float
    ) -> Losses:
        """Add the gradients of a micro-batch, weighted by its share, and return its weighted losses."""
        with self._precision.autocast():
            outputs = forward(inputs, auxiliary=True)
        losses = self._compute_losses(outputs, inputs, targets)
        share *= self._loss_weight
        self._precision.backward(losses.total * share)
        return scale_and_detach(losses, share)

    @torch.no_grad()
    def validation_losses(self, inputs: NetInputs, targets: TrainingTargets) -> Losses:
        """The losses of the averaged weights on a batch."""
        if self._graph is not None:
            self._graph.reset()  # it may hold most of the GPU's memory
        use_cpu_kernels = inputs.cells.device.type == "cpu" and jit.COMPILED
        forward = CpuTrainingNet(self.average) if use_cpu_kernels else self.average
        return self._compute_losses(forward(inputs, auxiliary=True), inputs, targets)

    def has_finite_weights(self) -> bool:
        """True when every weight is a finite number, in the net and in the average."""
        weights = (*self.net.parameters(), *self.average.parameters())
        return bool(torch.cat([weight.detach().flatten() for weight in weights]).isfinite().all())

    def state_dict(self) -> dict[str, Any]:
        """Return everything that a resumed run needs, in a form that does not depend on the device."""
        optimiser = self._optimiser.state_dict()
        moments = {key: dict(make_contiguous(tensors)) for key, tensors in optimiser["state"].items()}
        return {
            "step": self.step_number,
            "net": make_contiguous(self.net.state_dict()),
            "average": make_contiguous(self.average.state_dict()),
            "optimiser": {**optimiser, "state": moments},
            **self._precision.scaler_state(),
        }

    def load_state_dict(self, state: dict[str, Any]) -> None:
        """Restore a `state_dict()`. Raises KeyError, RuntimeError or ValueError if it does not fit this net."""
        if int(state["step"]) < 0:
            raise ValueError("its step is negative")
        self._precision.load_scaler_state(state)
        self.net.load_state_dict(state["net"])
        self.average.load_state_dict(state["average"])
        self._optimiser.load_state_dict(state["optimiser"])
        # The optimiser is fast only if each moment has the memory layout of its weight.
        for weight, moments in self._optimiser.state.items():
            for name, moment in moments.items():
                if moment.ndim == CONVOLUTION_DIMS == weight.ndim:
                    moments[name] = moment.contiguous(memory_format=self._format)
        self.step_number = int(state["step"])
        if self._graph is not None:
            self._graph.reset()  # it would update the former moments

    def _compute_losses(self, outputs: NetOutputs, inputs: NetInputs, targets: TrainingTargets) -> Losses:
        ownership_weight = self.settings.ownership_weight
        score_weight = self.settings.score_weight
        return compute_losses(outputs, inputs, targets, ownership_weight=ownership_weight, score_weight=score_weight)

    @torch.no_grad()
    def _update_ema(self) -> None:
        """Move the averaged weights towards the trained ones."""
        # The decay starts low and rises to `ema`, so that the initial weights fade quickly.
        decay = min(self.settings.ema, (1 + self.step_number) / (10 + self.step_number))
        torch._foreach_lerp_(self._average_weights, self._weights, 1 - decay)


def split_micro_batches(
    inputs: NetInputs, targets: TrainingTargets, count: int, starts: IntArray | None = None
) -> Iterator[MicroBatch]:
    """Split a batch into `count` parts of about the same number of samples.

    `starts` are the batch's `sample_offsets`. Without them they are read from the device, which waits for it.
    """
    if count == 1:
        yield inputs, targets, 1.0
        return
    if starts is None:
        starts = sample_offsets(inputs)

    batch_size = len(inputs.counts)
    ends = [batch_size * number // count for number in range(count + 1)]
    for first, last in pairwise(ends):
        legal, rays, members = (slice(*bounds) for bounds in starts[:, [first, last]].tolist())
        # `rays` and `member_of` index the legal ids, so they are shifted to the start of this part.
        part = NetInputs(
            cells=inputs.cells[first:last],
            globals=inputs.globals[first:last],
            counts=inputs.counts[first:last],
            ids=inputs.ids[legal],
            rays=inputs.rays[rays] - legal.start,
            member_of=inputs.member_of[members] - legal.start,
            member_cell=inputs.member_cell[members],
        )
        part_targets = TrainingTargets(
            policy=targets.policy[legal],
            value=targets.value[first:last],
            ownership=targets.ownership[first:last],
            score=targets.score[first:last],
            finish=targets.finish[first:last],
        )
        yield part, part_targets, (last - first) / batch_size


def sample_offsets(inputs: NetInputs) -> IntArray:
    """Return the offsets of a batch's samples into its legal ids, rays and members, [3, samples + 1]."""
    counts, rays, member_of = (tensor.cpu().numpy() for tensor in (inputs.counts, inputs.rays, inputs.member_of))
    ids = np.concatenate([[0], np.cumsum(counts)])
    return np.stack([ids, np.searchsorted(rays, ids), np.searchsorted(member_of, ids)])


def supports_graphs(weight: Tensor) -> bool:
    """Whether the device that holds a weight has CUDA graphs."""
    return weight.is_cuda


def agree_on_fp16(*, wanted: bool) -> bool:
    """Whether all ranks want fp16: scaled and unscaled gradients cannot be averaged."""
    unanimous = torch.tensor(int(wanted))
    dist.all_reduce(unanimous, dist.ReduceOp.MIN)
    if wanted and not unanimous:
        extra = ComputeFallback.PRECISION.log_extra
        logger.warning("another rank does not use fp16, so this rank trains in fp32", extra=extra)
    return bool(unanimous)


def conv_memory_format(device: torch.device) -> torch.memory_format:
    """Return the layout for convolution weights. On a GPU it matches the activations, which saves conversions."""
    return torch.channels_last if device.type == "cuda" else torch.contiguous_format


def make_contiguous(tensors: Mapping[str, Tensor]) -> OrderedDict[str, Tensor]:
    """The same tensors, each in the usual memory layout."""
    return OrderedDict((name, tensor.contiguous()) for name, tensor in tensors.items())


def warmup_cosine_factor(step: int, steps: int) -> float:
    """The factor on the learning rate at a step: a linear warm-up, then a cosine down to FINAL_LR_SHARE."""
    warmup = min(WARMUP_STEPS, steps // 10)
    if step < warmup:
        return (step + 1) / warmup
    progress = (step - warmup) / max(1, steps - warmup)
    return FINAL_LR_SHARE + (1 - FINAL_LR_SHARE) * (1 + cos(pi * min(1.0, progress))) / 2


def parameter_groups(net: Net, weight_decay: float) -> list[dict[str, Any]]:
    """Group the parameters for the optimiser: Muon trains the hidden layers' matrices, and biases do not decay."""
    hidden_layers = nn.ModuleList([net.stem, net.blocks, net.hidden, net.policy.out])
    matrices = dict.fromkeys(weight for weight in hidden_layers.parameters() if weight.ndim > 1)
    weights = [weight for weight in net.parameters() if weight.ndim > 1 and weight not in matrices]
    biases = [weight for weight in net.parameters() if weight.ndim <= 1]
    return [
        {"params": weights, "weight_decay": weight_decay},
        {"params": biases, "weight_decay": 0.0},
        {"params": list(matrices), "weight_decay": weight_decay + MUON_DECAY, "muon": True},
    ]


def scale_and_detach(losses: Losses, share: float) -> Losses:
    """The losses times `share`, detached from the graph."""
    return Losses(*(getattr(losses, field.name).detach() * share for field in fields(Losses)))


def sum_losses(losses: Sequence[Losses]) -> Losses:
    """The losses of a batch: the sum over its parts, each already weighted by its share."""
    if len(losses) == 1:
        return losses[0]
    return Losses(*(torch.stack([getattr(part, field.name) for part in losses]).sum() for field in fields(Losses)))
