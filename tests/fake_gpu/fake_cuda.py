"""FakeCuda: the functions of `torch.cuda`, on simulated GPUs."""

# ruff: noqa: N802 - the library's names

import itertools
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from types import SimpleNamespace

import torch

from tests.fake_gpu.allocator import Block, CachingAllocator
from tests.fake_gpu.cost_model import CARDS
from tests.fake_gpu.driver import Driver

STREAM_POOL = 32  # PyTorch hands out its streams in turn


class Context:
    """A process's CUDA context on one GPU."""

    def __init__(self, driver: Driver, index: int) -> None:
        driver.create_context()
        self.driver, self.device = driver, torch.device("cuda", index)
        self.allocator = CachingAllocator(driver.reserve)
        self.pool = itertools.cycle(range(1, STREAM_POOL + 1))
        self.thread = threading.local()

    @property
    def stream_id(self) -> int:
        """This thread's current stream; 0 is the default stream."""
        return getattr(self.thread, "stream_id", 0)

    def allocate(self, size_bytes: int) -> Block:
        """Memory on the current stream."""
        return self.allocator.allocate(self.stream_id, size_bytes)


@dataclass(frozen=True)
class Stream:
    """Streams differ only in their caches: all passes of a process run in the order of their launch."""

    context: Context
    stream_id: int

    def wait_stream(self, _other: "Stream") -> None:
        pass

    def synchronize(self) -> None:
        self.context.driver.wait()


class Event:
    """A position in the queue of a process."""

    def __init__(self, cuda: "FakeCuda") -> None:
        self._cuda = cuda
        self._position: tuple[Driver, float] | None = None

    def record(self, stream: Stream | None = None) -> None:
        driver = (stream or self._cuda.current_stream()).context.driver
        self._position = driver, driver.done_at

    def synchronize(self) -> None:
        if self._position is not None:
            Driver.wait(*self._position)


class FakeCuda:
    """Each method with the name of a function of `torch.cuda` replaces that function."""

    def __init__(self, drivers: list[Driver]) -> None:
        self._drivers = drivers
        self._current = 0
        self._lock = threading.Lock()
        self.contexts: dict[int, Context] = {}

    def context(self, device=None) -> Context:
        """The context on a GPU, created at its first use."""
        index = self._index(device)
        with self._lock:
            if index not in self.contexts:
                self.contexts[index] = Context(self._drivers[index], index)
        return self.contexts[index]

    def _index(self, device) -> int:
        index = device if device is None or isinstance(device, int) else torch.device(device).index
        return self._current if index is None else index

    def is_available(self):
        return True

    def is_bf16_supported(self):
        return True  # as in PyTorch, also where it is emulated

    def device_count(self):
        return len(self._drivers)

    def current_device(self):
        return self._current

    def set_device(self, device):
        self._current = self._index(device)

    def get_device_properties(self, device=None):
        driver = self._drivers[self._index(device)]
        (major, minor), total = CARDS[driver.name].capability, driver.memory()[1]
        uuid = driver.uuid.removeprefix("GPU-")
        return SimpleNamespace(name=driver.name, uuid=uuid, major=major, minor=minor, total_memory=total)

    def synchronize(self, device=None):
        self.context(device).driver.wait()

    def current_stream(self, device=None):
        return Stream(self.context(device), self.context(device).stream_id)

    def Stream(self, device=None):
        return Stream(self.context(device), next(self.context(device).pool))

    def Event(self, *, blocking=False):
        return Event(self)

    @contextmanager
    def stream(self, stream) -> Iterator[None]:
        previous, stream.context.thread.stream_id = stream.context.stream_id, stream.stream_id
        try:
            yield
        finally:
            stream.context.thread.stream_id = previous

    def empty_cache(self):
        for context in self.contexts.values():
            context.allocator.empty_cache()

    def mem_get_info(self, device=None):
        return self.context(device).driver.memory()

    def memory_allocated(self, device=None):
        return self.context(device).allocator.allocated.total()

    def memory_reserved(self, device=None):
        return self.context(device).allocator.reserved.total()

    def max_memory_reserved(self, device=None):
        return self.context(device).allocator.peak_bytes
