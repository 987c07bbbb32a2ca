"""NetEvaluator: evaluates positions with a net, on a CPU or a GPU.

It encodes the search's states as raw fields (int8 per cell), legal ids and the cells of lines and regions. It
gets back one logit per legal id and one win probability per seat, from one of three backends: our own kernels
(backends/cpu_net.py), PyTorch on a CPU, or a GPU (backends/gpu_net.py).
"""

import gc
import logging
from copy import deepcopy
from dataclasses import dataclass, field, replace
from typing import Any

import numpy as np
import numpy.typing as npt
import torch

from ringrift_core.errors import InvalidArgumentError
from ringrift_core.fallback_reports import ComputeFallback
from ringrift_core.game.batch import RaggedIds
from ringrift_core.game.board import Board
from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.rules import jit
from ringrift_core.nn.autotune.speed_measurement import PRECISION_NAMES
from ringrift_core.nn.backends import cuda_devices, gpu_net
from ringrift_core.nn.backends.cpu_net import CpuNet
from ringrift_core.nn.backends.gpu_transfer import CPU, tensor_device_name
from ringrift_core.nn.net import Net, NetInputs, TrunkFn
from ringrift_core.nn.position_encoder import PositionEncoder
from ringrift_core.search.evaluator import Evaluation, Positions

BATCH_MIN = 32  # batches of this size are not halved: a device without memory for them is of no use

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class EvaluationCounters:
    """Counts of evaluated positions and transferred bytes since an evaluator was created."""

    batches: int = 0
    positions: int = 0
    legal: int = 0
    to_device_bytes: int = 0
    from_device_bytes: int = 0


@dataclass(slots=True)
class NetEvaluator:
    """Evaluates positions with a copy of a net in the given precision, `batch` positions at a time.

    When the device has too little memory for a batch, `batch` is halved and stays so. When tuning has chosen fp16 and
    a batch overflows, that batch and all later ones of this net are computed in fp32.
    """

    net: Net
    device: torch.device = field(default_factory=lambda: torch.device("cpu"))
    dtype: torch.dtype = torch.float32
    batch: int = 256
    compiled: bool = False  # whether torch.compile is used; on a GPU only
    may_compile: bool = False  # whether a job may measure if compiling is faster (autotune/compilation.py)
    traffic: EvaluationCounters = field(default_factory=EvaluationCounters)
    tuned_dtype: torch.dtype | None = None  # the fastest type, if measured; `dtype` may have to be more precise
    threads: int = 1  # that divide a batch on a CPU
    computed_on: str = field(init=False, default="")  # device of the first evaluation: "cpu" or the UUID of a GPU
    _encoder: PositionEncoder = field(init=False)
    _gpu_backend: "gpu_net.GpuNet | None" = field(init=False, default=None)
    _cpu_net: CpuNet | None = field(init=False, default=None)

    def __post_init__(self) -> None:
        self._encoder = PositionEncoder(Board.of(self.net.key.board_type), self.net.arch.version)
        self._build_backend()

    def _build_backend(self) -> None:
        if self.device.type != CPU:
            self._ensure_gpu_net()
            return
        self.net = deepcopy(self.net).to(self.device, self.float_type).freeze()
        use_own_kernels = self.float_type == torch.float32 and jit.COMPILED
        self._cpu_net = (
            CpuNet(self.net, int8=self.dtype == torch.int8, threads=self.threads) if use_own_kernels else None
        )

    def _ensure_gpu_net(self) -> "gpu_net.GpuNet":
        if self._gpu_backend is None:
            self._gpu_backend = gpu_net.GpuNet(self.net, self.device, self.dtype, compiled=self.compiled)
        return self._gpu_backend

    @property
    def precision(self) -> str:
        """The name of `dtype`: int8, bf16, fp16 or fp32."""
        return PRECISION_NAMES[self.dtype]

    @property
    def compile_failed(self) -> bool:
        """Whether the net runs uncompiled despite `compiled`."""
        return getattr(self._gpu_backend, "compile_failed", False)

    @property
    def float_type(self) -> torch.dtype:
        """The type in which PyTorch computes; int8 exists only in the convolutions of our own kernels."""
        return self.dtype if self.dtype.is_floating_point else torch.float32

    def evaluate(self, positions: Positions) -> Evaluation:
        """Evaluate the positions. Raises InvalidArgumentError if the net is for another game."""
        key = self.net.key
        if (positions.board.board_type, positions.players) != (key.board_type, key.players):
            raise InvalidArgumentError(
                f"a net for {key} cannot evaluate {positions.board.board_type} with {positions.players} players"
            )
        parts = self._evaluate_in_batches(positions)
        if not parts:
            return Evaluation(np.zeros(0, np.float32), np.zeros((0, key.players), np.float32))
        if len(parts) == 1:
            return parts[0]
        logits = np.concatenate([part.logits for part in parts])
        values = np.concatenate([part.values for part in parts])
        return Evaluation(logits, values)

    def enable_compilation(self) -> None:
        """Use a compiled net from now on; the next call of `evaluate` compiles it."""
        self.compiled = True
        self._gpu_backend = None

    def load_weights(self, net: Net, dtype: torch.dtype) -> None:
        """Switch to another net. Raises InvalidArgumentError unless it has the same game, size and version.

        On a GPU the weights are copied into the existing tensors, unless the type changes.
        """
        if (net.key, net.arch) != (self.net.key, self.net.arch):
            raise InvalidArgumentError(
                f"cannot load a {net.arch.name} net for {net.key} into a {self.net.arch.name} net for {self.net.key}"
                f" (net versions {net.arch.version} and {self.net.arch.version})"
            )
        if dtype != self.dtype:
            self.release_gpu_memory()
        self.net = net
        self.dtype = dtype
        if self.device.type == CPU:
            self._build_backend()
        elif self._gpu_backend is not None and hasattr(self._gpu_backend, "load_weights"):
            self._gpu_backend.load_weights(net)
        else:
            self._gpu_backend = None

    def release_gpu_memory(self) -> None:
        """Return the net's GPU memory to the driver; a later evaluation makes a new, uncompiled copy there."""
        if self.device.type == CPU:
            return
        self._gpu_backend = None
        if self.compiled:
            self.compiled = False
            gc.collect()  # a compiled trunk is part of reference cycles
        cuda_devices.release_memory()

    def get_device_net(self) -> tuple[Net, TrunkFn]:
        """Return the copy of the net that computes on the device, and the function that runs its trunk."""
        if self.device.type == CPU:
            return self.net, self.net.trunk
        backend = self._ensure_gpu_net()
        return backend.net, backend.trunk

    def fall_back_from_fp16(self) -> bool:
        """After an overflow, switch to fp32 if tuning has chosen fp16. Return whether it has."""
        if self.dtype != torch.float16 or self.tuned_dtype is None:
            return False
        extra = ComputeFallback.PRECISION.log_extra
        logger.warning("this net for %s overflows in fp16: falling back to fp32", self.net.key, extra=extra)
        self.load_weights(self.net, torch.float32)
        return True

    def encode(self, positions: Positions) -> dict[str, npt.NDArray[Any]]:
        """Encode positions as one array per field of `NetInputs`."""
        return self._encoder.encode(positions)

    def _evaluate_in_batches(self, positions: Positions) -> list[Evaluation]:
        """Evaluate one batch after the other; after an out-of-memory error, start again with smaller batches."""
        while True:
            try:
                return [self._evaluate_batch(part) for part in split_positions(positions, self.batch)]
            except torch.OutOfMemoryError:
                if self.batch <= BATCH_MIN:
                    raise
            # This follows the `except` block, because the exception keeps the tensors of the batch in memory.
            cuda_devices.release_memory()
            self.batch //= 2
            message = "the GPU is low on memory: evaluating %d positions at a time from now on"
            logger.warning(message, self.batch, extra=ComputeFallback.BATCH.log_extra)

    def _evaluate_batch(self, positions: Positions) -> Evaluation:
        arrays = self.encode(positions)
        logits, win = self.run_net(arrays)

        self.traffic.to_device_bytes += sum(array.nbytes for array in arrays.values())
        self.traffic.batches += 1
        self.traffic.positions += len(positions)
        self.traffic.legal += len(logits)
        self.traffic.from_device_bytes += logits.nbytes + win.nbytes

        # The net counts seats from the mover, but an Evaluation starts with seat 1.
        mover = positions.states[positions.rows, at.PLAYER].astype(np.int64) - 1
        relative_seats = (np.arange(positions.players) - mover[:, None]) % positions.players
        return Evaluation(logits, np.take_along_axis(win, relative_seats, 1))

    def run_net(self, arrays: dict[str, npt.NDArray[Any]]) -> gpu_net.NetResult:
        """Return logits [legal] and win probabilities [k, players], with seats relative to the mover."""
        if self.device.type != CPU:
            return self._compute_on_gpu(arrays)
        inputs = NetInputs.of(arrays)
        with torch.inference_mode():
            backend = self._cpu_net
            outputs = self.net(inputs) if backend is None or len(inputs.counts) < backend.batch_min else backend(inputs)
            self.computed_on = self.computed_on or tensor_device_name(outputs.logits)
            return outputs.logits.numpy(), torch.softmax(outputs.win, 1).numpy()

    def _compute_on_gpu(self, arrays: dict[str, npt.NDArray[Any]]) -> gpu_net.NetResult:
        outputs = self._ensure_gpu_net()(arrays)
        # Check every batch for overflow. The net has no normalisation layers to bound its activations, so the earlier
        # check on sample positions is not enough.
        if self.dtype == torch.float16 and not all_finite(*outputs) and self.fall_back_from_fp16():
            outputs = self._ensure_gpu_net()(arrays)
        self.computed_on = self._ensure_gpu_net().computed_on
        return outputs


def all_finite(*arrays: npt.NDArray[Any]) -> bool:
    """Whether the arrays are free of infinities and NaNs."""
    return all(np.isfinite(array).all() for array in arrays)


def split_positions(positions: Positions, batch: int) -> list[Positions]:
    """Split positions into parts of at most `batch`."""
    if len(positions) <= batch:
        return [positions] if len(positions) else []
    parts = []
    for first in range(0, len(positions), batch):
        last = min(first + batch, len(positions))
        offsets = positions.legal.offsets[first : last + 1]
        legal = RaggedIds(positions.legal.ids[offsets[0] : offsets[-1]], offsets - offsets[0])
        parts.append(replace(positions, rows=positions.rows[first:last], legal=legal))
    return parts
