"""SimulatedNvml: simulated GPUs as NVML shows them."""

# ruff: noqa: N802 - the library's names

import time
from types import SimpleNamespace

from tests.fake_gpu.cost_model import CARDS
from tests.fake_gpu.driver import SimulatedGpu
from tests.unit.managers.fake_nvml import FakeGpu, FakeNvml


class SimulatedNvml(FakeNvml):
    """A test can add programs and errors to `cards`."""

    def __init__(self, *gpus: SimulatedGpu) -> None:
        super().__init__(*(FakeGpu(name=gpu.name, uuid=gpu.uuid) for gpu in gpus))
        self._gpus = {gpu.uuid: gpu for gpu in gpus}
        self._readings = {gpu.uuid: (time.monotonic(), 0.0) for gpu in gpus}  # the time and the busy seconds

    def nvmlDeviceGetMemoryInfo(self, handle: FakeGpu) -> SimpleNamespace:
        gpu = self._gpus[handle.uuid]
        handle.total, handle.free = int(gpu.state["memory_bytes"]), gpu.free_bytes
        return super().nvmlDeviceGetMemoryInfo(handle)

    def nvmlDeviceGetUtilizationRates(self, handle: FakeGpu) -> SimpleNamespace:
        """The load since the previous reading."""
        read_at, earlier_busy_s = self._readings[handle.uuid]
        now, busy_s = self._readings[handle.uuid] = time.monotonic(), float(self._gpus[handle.uuid].state["busy_s"])
        handle.busy = min(100, round(100 * (busy_s - earlier_busy_s) / (now - read_at)))
        return super().nvmlDeviceGetUtilizationRates(handle)

    def nvmlDeviceGetCudaComputeCapability(self, handle: FakeGpu) -> tuple[int, int]:
        return CARDS[self._card(handle, "nvmlDeviceGetCudaComputeCapability").name].capability
