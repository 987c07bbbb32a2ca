"""CudaRunner: plays on a GPU. Games, searches and the net's inputs stay there; Python only moves lists of slots.

Three kinds of stream work side by side. The default one reads and writes the arrays, and never waits for the others.
Each call of the game kernel gets an idle stream, where its slowest game delays nothing. The batches of a net have
streams with priority (net_batches.py).

With the CPU as its device, all of this runs without a GPU, one step after the other.
"""

from typing import Any

import numpy as np
import numpy.typing as npt
import torch
from torch import Tensor

from ringrift_core.cuda.kernel_call import KernelCall
from ringrift_core.game.batch import IntArray
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.autotune.inference_settings import load_net_into_evaluator
from ringrift_core.nn.net_evaluator import NetEvaluator
from ringrift_core.search.evaluator import Evaluator
from ringrift_core.selfplay.slots.games import SlotGames
from ringrift_core.selfplay.slots.kernels import game_arrays as ga
from ringrift_core.selfplay.slots.memory import Array, Index
from ringrift_core.selfplay.slots.net_batches import NetBatch, count_batch_max
from ringrift_core.selfplay.slots.runner import SlotRunner
from ringrift_core.selfplay.slots.settings import SelfplaySettings

GAME_STREAMS = 26  # with the others, fewer than the 32 queues that a GPU has for a process
BATCHES_PER_NET = 2  # one is encoded while the net computes the other
LANES = 8  # games per warp
STEPS = 4  # a game that finds more evaluations in its cache continues in the next call, or its warp would wait for it
RETURNED_SHARE = 0.25
BATCH_MIN = 64


class TorchMemory:
    """Holds tensors on a device."""

    def __init__(self, device: torch.device) -> None:
        self._device = device

    def zeros(self, shape: tuple[int, ...], dtype: npt.DTypeLike) -> Tensor:
        """Allocate a tensor."""
        empty = torch.empty(shape, dtype=getattr(torch, np.dtype(dtype).name), device=self._device)
        _as_indexable(empty).zero_()
        return empty

    def upload(self, values: Array) -> Tensor:
        """Return a tensor with these values."""
        return torch.from_numpy(np.array(values)).to(self._device, non_blocking=True)

    def read(self, array: Tensor, index: Index) -> Array:
        """Return a copy of a part of a tensor."""
        return _as_indexable(array)[self._upload_index(index)].to("cpu", copy=True).view(array.dtype).numpy()

    def write(self, array: Tensor, index: Index, values: npt.ArrayLike) -> None:
        """Set a part of a tensor."""
        typed_values = np.asarray(values).astype(str(array.dtype).removeprefix("torch."))
        _as_indexable(array)[self._upload_index(index)] = _as_indexable(self.upload(typed_values))

    def _upload_index(self, index: Index) -> Index:
        if isinstance(index, tuple):
            return tuple(map(self._upload_index, index))
        return self.upload(index) if isinstance(index, np.ndarray) else index


def _as_indexable(tensor: Tensor) -> Tensor:
    """PyTorch has few operations for uint16."""
    return tensor.view(torch.int16) if tensor.dtype == torch.uint16 else tensor


class GameStream:
    """A stream for calls of the game kernel, with the list of slots that it reads."""

    def __init__(self, games: SlotGames, device: torch.device) -> None:
        module: Any = torch.get_device_module(device)
        self.stream = module.Stream()
        self.done = module.Event()
        self.slots = games.memory.zeros((len(games.arrays.status),), np.int64)
        self.arrays = games.arrays
        arguments = self.slots, games.geometry, games.arrays, *games.searches.arguments
        self.call = KernelCall(games.searches.entry, device, *arguments, lanes=LANES)


class CudaRunner(SlotRunner):
    """Runs the slots on the device of their evaluators, which must be NetEvaluators."""

    DEVICE = "cuda"

    def __init__(self, key: ConfigKey, settings: SelfplaySettings, slots: int, device: torch.device) -> None:
        """Allocate the slots. Raises CudaError if the kernel cannot be loaded."""
        super().__init__(SlotGames(TorchMemory(device), key, settings, slots, None, STEPS), RETURNED_SHARE)
        self._device = device
        self._module: Any = torch.get_device_module(device)
        self._batches: dict[int, list[NetBatch]] = {}  # by the id of an evaluator; the next to be used comes first
        self._pending: list[NetBatch] = []  # batches whose slots are READY
        self._next_slot = 0  # where the next batch begins, so that all slots get their turn
        self.bind_kernel()

    def bind_kernel(self) -> None:
        """Prepare the calls of the game kernel, with the present arrays. No kernel may be running."""
        self._streams = [GameStream(self.games, self._device) for _ in range(GAME_STREAMS)]

    def evaluate(self, evaluator: Evaluator, slots: IntArray) -> IntArray:
        """Queue the largest batch that these slots fill."""
        assert isinstance(evaluator, NetEvaluator)
        batch = self._take_batch(evaluator)
        count = min(batch.size_max, max(BATCH_MIN, 1 << len(slots).bit_length() - 1))
        slots = np.roll(slots, -np.searchsorted(slots, self._next_slot))[:count]
        self._next_slot = slots[-1] + 1
        batch.evaluate(slots)
        self._pending.append(batch)
        return slots

    def wait(self) -> None:
        """Wait until the GPU is idle, and free the batches, which hold their nets."""
        super().wait()
        self._module.synchronize(self._device)
        self._batches.clear()
        self._pending.clear()

    def recover_from_overflow(self, evaluator: Evaluator) -> None:
        """Switch from fp16 to fp32, or raise InvalidArgumentError."""
        if not (isinstance(evaluator, NetEvaluator) and evaluator.fall_back_from_fp16()):
            super().recover_from_overflow(evaluator)

    def _take_batch(self, evaluator: NetEvaluator) -> NetBatch:
        if id(evaluator) in self._batches and not self._batches[id(evaluator)][0].runs_current_net():
            self.wait()
        if id(evaluator) not in self._batches:
            if evaluator.tuned_dtype == torch.float32 and self._device.type == "cuda":
                # The tuner's batches wait for the CPU, so it can take fp32 for a small net. These batches do not.
                evaluator.tuned_dtype = torch.float16
                load_net_into_evaluator(evaluator, evaluator.net)
            size_max = count_batch_max(evaluator.net, len(self.status))
            self._batches[id(evaluator)] = [NetBatch(self.games, evaluator, size_max) for _ in range(BATCHES_PER_NET)]
        batches = self._batches[id(evaluator)]
        batches.append(batches.pop(0))
        while not batches[-1].done.query():
            self._pause()
        return batches[-1]

    def _launch(self, slots: IntArray) -> bool:
        index = next((i for i, stream in enumerate(self._streams) if stream.done.query()), None)
        if index is None:
            return False
        if self._streams[index].arrays is not self.games.arrays:  # the records have grown
            self.bind_kernel()
        stream = self._streams[index]

        stream.slots[: len(slots)].copy_(torch.from_numpy(slots), non_blocking=True)
        self.games.arrays.status.index_fill_(0, stream.slots[: len(slots)], ga.RUNNING)
        stream.stream.wait_stream(self._module.current_stream())
        for batch in self._pending:
            batch.done.wait(stream.stream)
        self._pending.clear()
        with self._module.stream(stream.stream):
            stream.call.launch(len(slots))
            stream.done.record()
        return True
