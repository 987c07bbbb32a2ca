"""Batches as blocks of bytes, which reach a GPU in one copy, and the name of the device that holds a tensor."""

from collections.abc import Mapping
from typing import Any

import numpy.typing as npt
import torch
from torch import Tensor

from ringrift_core.nn.backends import cuda_devices

CPU = "cpu"
ALIGNED_BYTES = 64  # each tensor of a block begins at a multiple of this


def pack_arrays(arrays: Mapping[str, npt.NDArray[Any]], *, pinned: bool) -> Tensor:
    """Copy all arrays into one block of bytes, so that a single transfer moves them."""
    size_bytes = sum(aligned_size_bytes(array) for array in arrays.values())
    block = torch.empty(size_bytes, dtype=torch.uint8, pin_memory=pinned)
    for name, view in unpack_tensors(block, arrays).items():
        view.copy_(torch.from_numpy(arrays[name]))
    return block


def unpack_tensors(block: Tensor, arrays: Mapping[str, npt.NDArray[Any]]) -> dict[str, Tensor]:
    """Return a view into a block made by `pack_arrays` for each of `arrays`. The block may be on any device."""
    tensors = {}
    first = 0
    for name, array in arrays.items():
        part = block[first : first + array.nbytes]
        tensors[name] = part.view(torch.from_numpy(array).dtype).view(array.shape)
        first += aligned_size_bytes(array)
    return tensors


def aligned_size_bytes(array: npt.NDArray[Any]) -> int:
    """Bytes that an array takes in a block."""
    return -(-array.nbytes // ALIGNED_BYTES) * ALIGNED_BYTES


def tensor_device_name(tensor: Tensor) -> str:
    """The device of a tensor: "cpu" or the UUID of a GPU."""
    return CPU if tensor.device.type == CPU else cuda_devices.gpu_uuid(tensor.device)
