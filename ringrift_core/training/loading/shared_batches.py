"""Lays out batches as blocks of bytes, and passes them between processes through an anonymous file in memory.

The file has no name, so it vanishes with the last process that has it open, however that process exits. It needs no
space in /dev/shm, which is limited to 64 MB in many containers. It is read and written by system calls and never
mapped, so its memory counts once and not for each process.
"""

import ctypes
import errno
import json
import logging
import os
import tempfile
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property
from math import ceil, prod
from typing import Any, Self

import numpy as np
import numpy.typing as npt

from ringrift_core.errors import InvariantError

ALIGNED_BYTES = 64  # each array begins at a multiple of this
SLOT_BYTES = 1 << 34  # distance between slots in the file; only what is written takes memory
HEADER_BYTES = 4096  # space for the layout at the start of a slot
MFD_CLOEXEC = 1

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class ArraySpan:
    """The position of an array in a block."""

    dtype: str
    shape: tuple[int, ...]
    first: int  # offset in bytes

    @property
    def end(self) -> int:
        """The byte after the last one."""
        return self.first + prod(self.shape) * np.dtype(self.dtype).itemsize


@dataclass(frozen=True)
class BufferLayout:
    """The spans of all arrays, by name, one after the other."""

    spans: Mapping[str, ArraySpan]

    @classmethod
    def for_arrays(cls, arrays: Mapping[str, npt.NDArray[Any]]) -> Self:
        """A layout for these arrays."""
        return cls.from_shapes({name: (array.dtype.str, array.shape) for name, array in arrays.items()})

    @classmethod
    def from_shapes(cls, shapes: Mapping[str, tuple[str, tuple[int, ...]]]) -> Self:
        """A layout for arrays of these types and shapes."""
        spans = {}
        offset = 0
        for name, (dtype, shape) in shapes.items():
            spans[name] = ArraySpan(dtype, tuple(shape), offset)
            offset = ceil(spans[name].end / ALIGNED_BYTES) * ALIGNED_BYTES
        return cls(spans)

    @cached_property
    def size_bytes(self) -> int:
        """The size of the block."""
        return max((span.end for span in self.spans.values()), default=0)

    def array_views(self, block: npt.NDArray[np.uint8]) -> dict[str, npt.NDArray[Any]]:
        """The arrays in a block, sharing its memory."""
        return {
            name: block[span.first : span.end].view(span.dtype).reshape(span.shape) for name, span in self.spans.items()
        }

    def to_json(self) -> bytes:
        """The layout as JSON."""
        return json.dumps({name: (span.dtype, span.shape) for name, span in self.spans.items()}).encode()

    @classmethod
    def from_json(cls, content: bytes) -> Self:
        """Read the JSON that another process of the same run has written."""
        return cls.from_shapes(json.loads(content))


class SharedBatchBuffer:
    """A file with a number of slots, each for one batch."""

    def __init__(self, descriptor: int) -> None:
        self._file = descriptor

    def write(self, slot: int, arrays: Mapping[str, npt.NDArray[Any]]) -> int:
        """Write a batch. Return its size in bytes."""
        layout = BufferLayout.for_arrays(arrays)
        slot_offset = slot * SLOT_BYTES
        self._write_at(slot_offset, layout.to_json().ljust(HEADER_BYTES))
        for name, span in layout.spans.items():
            content = np.ascontiguousarray(arrays[name]).reshape(-1).view(np.uint8)
            self._write_at(slot_offset + HEADER_BYTES + span.first, content.data)
        return HEADER_BYTES + layout.size_bytes

    def read_layout(self, slot: int) -> BufferLayout:
        """The layout of the batch in a slot."""
        return BufferLayout.from_json(os.pread(self._file, HEADER_BYTES, slot * SLOT_BYTES))

    def read(self, slot: int, block: npt.NDArray[np.uint8]) -> None:
        """Fill a block of the layout's size with the arrays of the batch in a slot."""
        bytes_read = 0
        while bytes_read < len(block):  # a single call reads at most 2 GiB
            count = self._read_into(block[bytes_read:].data, slot * SLOT_BYTES + HEADER_BYTES + bytes_read)
            if count == 0:
                raise InvariantError(f"slot {slot} of the batch file ends after {bytes_read} of {len(block)} bytes")
            bytes_read += count

    def _read_into(self, buffer: memoryview, offset: int) -> int:
        if hasattr(os, "preadv"):  # saves a copy
            return os.preadv(self._file, [buffer], offset)
        content = os.pread(self._file, len(buffer), offset)
        buffer[: len(content)] = content
        return len(content)

    def _write_at(self, offset: int, content: bytes | memoryview) -> None:
        bytes_written = 0
        content = memoryview(content)
        while bytes_written < len(content):
            bytes_written += os.pwrite(self._file, content[bytes_written:], offset + bytes_written)


def create_memory_file(name: str) -> int:
    """Create an anonymous file in memory and return its descriptor. Failing that, warn and use a temporary file."""
    try:
        return _memfd_create(name)
    except OSError as error:
        logger.warning("cannot create %s in memory (%s); using a temporary file", name, error.strerror)
    with tempfile.TemporaryFile(prefix=name) as file:
        return os.dup(file.fileno())


def _memfd_create(name: str) -> int:
    if hasattr(os, "memfd_create"):  # conda's Python lacks it
        return os.memfd_create(name)
    libc = ctypes.CDLL(None, use_errno=True)
    if not hasattr(libc, "memfd_create"):  # macOS
        raise OSError(errno.ENOSYS, "this system has no memfd_create")
    descriptor: int = libc.memfd_create(name.encode(), MFD_CLOEXEC)
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return descriptor
