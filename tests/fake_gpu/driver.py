"""Driver: a process's connection to a simulated GPU. It does not import torch, so a job connects as it starts."""

import os
import threading
import time
from multiprocessing.connection import Client
from pathlib import Path
from typing import Any

from tests.fake_gpu.device import QUEUE_DEPTH

FOLDER = "RINGRIFT_TEST_CARDS"  # variable with the folder that has a link to each GPU's socket


class Driver:
    """Thread-safe: each thread has its own connection. The GPU drops the context when the last one closes."""

    def __init__(self, uuid: str, kind: str) -> None:
        self.uuid, self._kind = uuid, kind
        self._address = str(Path(os.environ[FOLDER], uuid).readlink())
        self._thread = threading.local()
        self._lock = threading.Lock()
        self.launched = 0  # passes
        self.name: str = self.call("name")

    def call(self, request: str, *arguments: object) -> Any:
        """Send a request and wait for the response."""
        self._send(request, *arguments)
        return self._thread.connection.recv()

    def launch(self, seconds: float, host_s: float = 0.0, *, backward: bool = False) -> None:
        """Queue a pass whose kernels take the core `host_s` to launch; blocks only while the queue is full."""
        with self._lock:
            self._send("launch", seconds, host_s, backward)
            self.launched += 1
        if self.launched - self._thread.finished > QUEUE_DEPTH:
            self.wait(self.launched - QUEUE_DEPTH)

    def wait(self, passes: int | None = None) -> None:
        """Wait until the first `passes` of this process are done; by default all."""
        passes = self.launched if passes is None else passes
        self.call("wait", passes)
        self._thread.finished = passes

    def clock(self) -> float:
        """The simulated time of this process."""
        return float(self.call("clock"))

    def sleep(self, seconds: float) -> None:
        """Sleep for simulated seconds."""
        self.call("sleep", seconds)

    def compute(self, seconds: float) -> None:
        """Charge modelled time for work on this process's core."""
        self._send("compute", seconds)

    def _send(self, request: str, *arguments: object) -> None:
        if not hasattr(self._thread, "connection"):
            self._thread.connection, self._thread.finished = Client(self._address), 0
            self._send("connect", os.getpid(), threading.get_native_id(), self._kind)
        self._thread.connection.send((request, time.process_time(), *arguments))


def connect_visible(kind: str) -> list[Driver]:
    """Connect to the GPUs that CUDA_VISIBLE_DEVICES names."""
    return [Driver(uuid, kind) for uuid in os.environ.get("CUDA_VISIBLE_DEVICES", "").split(",") if uuid]
