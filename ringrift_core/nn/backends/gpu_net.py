"""GpuNet: runs a net on a GPU.

`NetEvaluator` looks the class up in this module at each use, so a test on a machine without a GPU can replace it: by a
class with the same constructor, `__call__` and `computed_on`. `load_weights` and `compile_failed` are optional in such
a class.

It creates no CUDA stream. PyTorch reuses freed GPU memory only on the stream that allocated it, so each further stream
would hold a cache of its own.

A copy is asynchronous only from or to pinned memory. PyTorch reuses a pinned block only after the copies from it are
done, so a sent block needs no further reference. A result may be read only after the stream has finished its copy.
"""

from collections.abc import Mapping
from copy import deepcopy
from typing import Any

import numpy as np
import numpy.typing as npt
import torch
from torch import Tensor

from ringrift_core.nn.backends.compiled_trunk import CompiledTrunk
from ringrift_core.nn.backends.gpu_transfer import pack_arrays, tensor_device_name, unpack_tensors
from ringrift_core.nn.net import Net, NetInputs, TrunkFn

NetResult = tuple[npt.NDArray[np.float32], npt.NDArray[np.float32]]


class GpuNet:
    """A copy of a net on a GPU; each batch takes one copy to the GPU and one wait."""

    def __init__(self, net: Net, device: torch.device, dtype: torch.dtype, *, compiled: bool = False) -> None:
        """Copy a net to a GPU. With `compiled`, the first call can take minutes (compiled_trunk.py)."""
        self.computed_on = ""  # UUID of the GPU that held the first result
        self._device = device
        self._pinned = device.type == "cuda"
        self._module: Any = torch.get_device_module(device)
        # Use the memory format of the inputs, or each convolution would convert its weights.
        self.net: Net = deepcopy(net).to(device, dtype).freeze().to(memory_format=torch.channels_last)
        self._trunk = CompiledTrunk(self.net) if compiled else None
        self.trunk: TrunkFn = self._trunk or self.net.trunk
        self._stream = self._module.current_stream(device)
        self._fetched = self._module.Event(blocking=True)  # the waiting thread sleeps and leaves its core to others

    @property
    def compile_failed(self) -> bool:
        """Whether the net runs uncompiled because the compiler failed."""
        return self._trunk is not None and self._trunk.failed

    def load_weights(self, net: Net) -> None:
        """Copy in the weights of a net of the same game and size; a compiled trunk reads the same tensors."""
        with self._module.stream(self._stream):
            self.net.load_state_dict(net.state_dict())
            self.net.freeze()

    def __call__(self, arrays: Mapping[str, npt.NDArray[Any]]) -> NetResult:
        """Evaluate the arrays of `PositionEncoder.encode`.

        Returns logits [legal] and win probabilities [k, players], with seats relative to the mover. Raises
        torch.OutOfMemoryError when the batch does not fit into the GPU's memory.
        """
        with torch.inference_mode(), self._module.stream(self._stream):
            outputs = self.net(self._copy_to_gpu(arrays), trunk=self.trunk)
            result = outputs.logits, torch.softmax(outputs.win, 1)
            self.computed_on = self.computed_on or tensor_device_name(result[0])
            return self._copy_to_host(*result)

    def _copy_to_gpu(self, arrays: Mapping[str, npt.NDArray[Any]]) -> NetInputs:
        block = pack_arrays(arrays, pinned=self._pinned).to(self._device, non_blocking=True)
        return NetInputs(**unpack_tensors(block, arrays))

    def _copy_to_host(self, logits: Tensor, win: Tensor) -> NetResult:
        copies = [torch.empty(tensor.shape, dtype=tensor.dtype, pin_memory=self._pinned) for tensor in (logits, win)]
        for target, source in zip(copies, (logits, win), strict=True):
            target.copy_(source, non_blocking=True)
        self._fetched.record(self._stream)
        self._fetched.synchronize()
        return copies[0].numpy(), copies[1].numpy()
