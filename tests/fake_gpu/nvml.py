"""SimulatedNvml: simulated GPUs as NVML shows them."""

# ruff: noqa: N802 - the library's names

from collections import deque
from types import SimpleNamespace

import pynvml

from tests.fake_gpu.cost_model import CARDS
from tests.fake_gpu.simulated_gpu import SimulatedGpu
from tests.unit.managers.fake_nvml import FakeGpu, FakeNvml

SAMPLE_S = 1 / 6  # the shortest period over which NVML measures utilisation


class SimulatedNvml(FakeNvml):
    """A test can add programs and errors to `cards`."""

    def __init__(self, *gpus: SimulatedGpu) -> None:
        super().__init__(*(FakeGpu(name=gpu.name, uuid=gpu.uuid) for gpu in gpus))
        self._devices = {gpu.uuid: gpu.device for gpu in gpus}
        self._samples = {gpu.uuid: deque([(-SAMPLE_S, 0.0)]) for gpu in gpus}

    def nvmlDeviceGetMemoryInfo(self, handle: FakeGpu) -> SimpleNamespace:
        device = self._devices[handle.uuid]
        handle.total, handle.free = device.memory_bytes, device.free_bytes
        return super().nvmlDeviceGetMemoryInfo(handle)

    def nvmlDeviceGetUtilizationRates(self, handle: FakeGpu) -> SimpleNamespace:
        device, samples = self._devices[handle.uuid], self._samples[handle.uuid]
        now, busy_s = device.now, device.busy_s
        samples.append((now, busy_s))
        while now - samples[1][0] >= SAMPLE_S:
            samples.popleft()
        handle.busy = min(100, round(100 * (busy_s - samples[0][1]) / (now - samples[0][0])))
        return super().nvmlDeviceGetUtilizationRates(handle)

    def nvmlDeviceGetComputeRunningProcesses(self, handle: FakeGpu) -> list[SimpleNamespace]:
        contexts = tuple(self._devices[handle.uuid].contexts)
        running = [SimpleNamespace(pid=process.pid, usedGpuMemory=process.memory_bytes) for process in contexts]
        return running + super().nvmlDeviceGetComputeRunningProcesses(handle)

    def nvmlDeviceGetComputeMode(self, handle: FakeGpu) -> int:
        exclusive = self._devices[self._card(handle, "nvmlDeviceGetComputeMode").uuid].exclusive
        return int(pynvml.NVML_COMPUTEMODE_EXCLUSIVE_PROCESS if exclusive else pynvml.NVML_COMPUTEMODE_DEFAULT)

    def nvmlDeviceGetCudaComputeCapability(self, handle: FakeGpu) -> tuple[int, int]:
        return CARDS[self._card(handle, "nvmlDeviceGetCudaComputeCapability").name].capability
