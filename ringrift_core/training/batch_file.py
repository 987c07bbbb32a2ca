"""SharedBatchBuffer: passes batches between processes through a file in memory.

The file has no name, so it vanishes with the last process that has it open, however that process exits. It needs no
room in /dev/shm, which is limited to 64 MB in many containers. It is read and written by system calls and never mapped,
so its memory counts once and not for each process.
"""

import os
from collections.abc import Mapping
from typing import Any

import numpy as np
import numpy.typing as npt

from ringrift_core.errors import InvariantError
from ringrift_core.training.block_layout import BufferLayout

SLOT_BYTES = 1 << 34  # from one slot to the next; only what is written takes memory
HEADER_BYTES = 4096  # for the layout, before the arrays


class SharedBatchBuffer:
    """A file with a number of slots, each for one batch."""

    def __init__(self, descriptor: int) -> None:
        self._file = descriptor

    def write(self, slot: int, arrays: Mapping[str, npt.NDArray[Any]]) -> int:
        """Write a batch; returns its size in bytes."""
        layout, first = BufferLayout.from_arrays(arrays), slot * SLOT_BYTES
        self._write_at(first, layout.to_json().ljust(HEADER_BYTES))
        for name, place in layout.spans.items():
            content = np.ascontiguousarray(arrays[name]).reshape(-1).view(np.uint8)
            self._write_at(first + HEADER_BYTES + place.first, content.data)
        return HEADER_BYTES + layout.size_bytes

    def read_layout(self, slot: int) -> BufferLayout:
        """The layout of the batch in a slot."""
        return BufferLayout.from_json(os.pread(self._file, HEADER_BYTES, slot * SLOT_BYTES))

    def read(self, slot: int, block: npt.NDArray[np.uint8]) -> None:
        """Fill a block of the layout's size with the arrays of the batch in a slot."""
        done = 0
        while done < len(block):  # a single call reads at most 2 GiB
            count = self._read_into(block[done:].data, slot * SLOT_BYTES + HEADER_BYTES + done)
            if count == 0:
                raise InvariantError(f"slot {slot} of the batch file ends after {done} of {len(block)} bytes")
            done += count

    def _read_into(self, buffer: memoryview, offset: int) -> int:
        if hasattr(os, "preadv"):  # saves a copy
            return os.preadv(self._file, [buffer], offset)
        content = os.pread(self._file, len(buffer), offset)
        buffer[: len(content)] = content
        return len(content)

    def _write_at(self, first: int, content: bytes | memoryview) -> None:
        done, content = 0, memoryview(content)
        while done < len(content):
            done += os.pwrite(self._file, content[done:], first + done)
