"""CachingAllocator: PyTorch's allocator of GPU memory, without fragmentation.

Freed memory stays with its process and is reused only on the stream that allocated it. It returns to the driver at
`empty_cache`, and when the process itself runs out.
"""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from threading import RLock

import torch

SEGMENT_BYTES = 2 << 20


@dataclass(eq=False)
class Block:
    """Memory that is in use as long as this object lives."""

    allocator: "CachingAllocator"
    stream: int
    size_bytes: int

    def __del__(self) -> None:
        self.allocator.free(self)


class CachingAllocator:
    """The memory of one process on one GPU."""

    def __init__(self, reserve: Callable[[int], bool]) -> None:
        """`reserve` is as `Driver.reserve`."""
        self._reserve = reserve
        self._lock = RLock()
        self.allocated: Counter[int] = Counter()  # bytes by stream
        self.reserved: Counter[int] = Counter()
        self.peak_bytes = 0  # reserved

    def allocate(self, stream: int, size_bytes: int) -> Block:
        """Raises torch.OutOfMemoryError."""
        with self._lock:
            needed = self.allocated[stream] + size_bytes
            if needed > self.reserved[stream] and not self._resize(stream, needed):
                self.empty_cache()
                if not self._resize(stream, needed):
                    raise torch.OutOfMemoryError(f"CUDA out of memory. Tried to allocate {size_bytes >> 20} MiB.")
            self.allocated[stream] += size_bytes
            return Block(self, stream, size_bytes)

    def free(self, block: Block) -> None:
        """Put a block into the cache of its stream."""
        with self._lock:
            self.allocated[block.stream] -= block.size_bytes

    def empty_cache(self) -> None:
        """Return unused memory to the driver."""
        with self._lock:
            for stream in self.reserved:
                self._resize(stream, self.allocated[stream])

    def _resize(self, stream: int, size_bytes: int) -> bool:
        size_bytes += -size_bytes % SEGMENT_BYTES
        if not self._reserve(size_bytes - self.reserved[stream]):
            return False
        self.reserved[stream] = size_bytes
        self.peak_bytes = max(self.peak_bytes, self.reserved.total())
        return True
