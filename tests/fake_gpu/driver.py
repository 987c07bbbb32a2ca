"""SimulatedGpu, which a test creates, and Driver, through which one process at a time uses it in real time."""

import os
import time
from pathlib import Path

import numpy as np
import psutil

from tests.fake_gpu.cost_model import CARDS, CONTEXT_BYTES

FOLDER = "RINGRIFT_TEST_CARDS"  # variable with the folder that has a file for each GPU
UUID = "GPU-cccccccc-0000-0000-0000-000000000000"
QUEUE_S = 0.05  # work that a process may launch ahead of the GPU
STATE = np.dtype([("name", "U40"), ("memory_bytes", int), ("pid", int), ("used_bytes", int), ("busy_s", float)])


class SimulatedGpu:
    """A GPU whose state is in a file that all processes map."""

    def __init__(self, folder: Path, name: str, uuid: str = UUID) -> None:
        self.folder = folder
        self.name = name
        self.uuid = uuid
        folder.mkdir(parents=True, exist_ok=True)
        self.state = np.memmap(folder / uuid, STATE, "w+", shape=1)[0]
        self.state["name"] = name
        self.state["memory_bytes"] = CARDS[name].memory_bytes

    @property
    def used_bytes(self) -> int:
        """The memory of its process, which is freed when that ends."""
        return int(self.state["used_bytes"]) if _is_in_use(self.state) else 0

    @property
    def free_bytes(self) -> int:
        return int(self.state["memory_bytes"]) - self.used_bytes


class Driver:
    """A process's connection to a GPU."""

    def __init__(self, uuid: str) -> None:
        self.uuid = uuid
        self._state = np.memmap(Path(os.environ[FOLDER], uuid), STATE, "r+")[0]
        self.name = str(self._state["name"])
        self.done_at = 0.0  # when the launched work ends, in monotonic seconds

    def create_context(self) -> None:
        """Take the GPU. As in exclusive-process mode, that fails while another process has it."""
        if _is_in_use(self._state):
            raise RuntimeError("CUDA error: CUDA-capable device(s) is/are busy or unavailable")
        self._state["pid"] = os.getpid()
        self._state["used_bytes"] = CONTEXT_BYTES

    def memory(self) -> tuple[int, int]:
        """The free and the total bytes."""
        total_bytes = int(self._state["memory_bytes"])
        return total_bytes - int(self._state["used_bytes"]), total_bytes

    def reserve(self, size_bytes: int) -> bool:
        """cudaMalloc, or cudaFree for a negative size; False if too little is free."""
        if size_bytes > self.memory()[0]:
            return False
        self._state["used_bytes"] += size_bytes
        return True

    def launch(self, seconds: float) -> None:
        """Queue work; blocks only while the queue is full."""
        self.wait(self.done_at - QUEUE_S)
        self.done_at = max(self.done_at, time.monotonic()) + seconds
        self._state["busy_s"] += seconds

    def wait(self, until: float | None = None) -> None:
        """Wait until an earlier value of `done_at`, or by default for all work."""
        time.sleep(max(0.0, (self.done_at if until is None else until) - time.monotonic()))


def connect_visible() -> list[Driver]:
    """Connect to the GPUs that CUDA_VISIBLE_DEVICES names."""
    return [Driver(uuid) for uuid in os.environ.get("CUDA_VISIBLE_DEVICES", "").split(",") if uuid]


def _is_in_use(state: np.void) -> bool:
    return bool(state["pid"]) and psutil.pid_exists(int(state["pid"]))
