"""KernelCall: an entry with tensors as its arguments, which runs on the device that holds them.

    call = KernelCall(encode_positions, device, geometry, states, ...)  # all arguments after `first` and `last`
    call.launch(count)

On a GPU a launch is queued on PyTorch's current stream, so a CUDA graph can record it.
"""

import struct
from collections.abc import Iterator
from itertools import starmap
from typing import Any

import numpy as np
import torch
from numba import types

from ringrift_core.cuda import driver
from ringrift_core.cuda.ptx_cache import Entry
from ringrift_core.errors import InvariantError
from ringrift_core.game.rules import jit

PARAMETER_BYTES = 8  # the space for each parameter of a kernel


class KernelCall:
    """An entry and its arguments: tensors, numbers, and named tuples of these."""

    def __init__(self, entry: Entry, device: torch.device, *arguments: object, lanes: int = driver.WARP) -> None:
        """Bind the arguments. Raises CudaError if the kernel cannot be compiled or loaded.

        `lanes` is the number of items per warp. Threads of a warp that take different branches wait for each other, so
        few items with much branching finish sooner in fewer lanes.
        """
        self._entry = entry
        self._device = device
        self._lanes = lanes
        self._tensors = arguments  # a GPU knows only their addresses, which must stay valid
        typed_arguments = list(zip(jit.ENTRIES[entry.__name__].arguments[2:], arguments, strict=True))
        if device.type == "cpu":
            self._cpu_arguments = [_to_cpu_argument(kind, value) for kind, value in typed_arguments]
            return

        self._function = driver.load_function(entry, device)
        fields = [field for kind, value in typed_arguments for field in _list_fields(kind, value)]
        self._values = np.array([0, lanes, *fields], np.int64)  # the count comes first
        self._addresses = self._values.ctypes.data + PARAMETER_BYTES * np.arange(len(self._values))

    def launch(self, count: int) -> None:
        """Run the entry for the items 0 .. count - 1."""
        if self._device.type == "cpu":
            self._entry(0, count, *self._cpu_arguments)
        elif count:
            self._values[0] = count
            warps = -(-count // self._lanes)
            driver.launch_warps(self._function, self._device, warps, self._addresses.ctypes.data)


def _to_cpu_argument(kind: Any, value: Any) -> object:  # noqa: ANN401 - numba has no types
    if isinstance(kind, types.BaseNamedTuple):
        return type(value)(*starmap(_to_cpu_argument, zip(kind.types, value, strict=True)))
    if not isinstance(kind, types.Array):
        return value
    _check_tensor(kind, value)
    array = value.numpy()
    if not kind.mutable:
        array.flags.writeable = False  # or numba would compile the entry for another type
    return jit.as_kernel_arg(array)


def _list_fields(kind: Any, value: Any) -> Iterator[int]:  # noqa: ANN401
    """Yield the parameters as which numba passes an argument, each as the bits of an int64."""
    if isinstance(kind, types.BaseNamedTuple):
        for field_kind, field in zip(kind.types, value, strict=True):
            yield from _list_fields(field_kind, field)
    elif isinstance(kind, types.Array):
        _check_tensor(kind, value)
        item_bytes = value.element_size()
        yield from (0, 0)  # no reference count, and no Python object
        yield from (value.numel(), item_bytes, value.data_ptr(), *value.shape)
        yield from (stride * item_bytes for stride in value.stride())
    elif isinstance(kind, types.Float):
        yield int.from_bytes(struct.pack("<f", value), "little")
    else:
        yield int(value)


def _check_tensor(kind: Any, tensor: torch.Tensor) -> None:  # noqa: ANN401
    """A GPU would read the wrong memory without any error."""
    if tensor.dtype != getattr(torch, str(kind.dtype)) or tensor.ndim != kind.ndim or not tensor.is_contiguous():
        raise InvariantError(f"a kernel needs a contiguous {kind}, not {tensor.dtype} {tuple(tensor.shape)}")
