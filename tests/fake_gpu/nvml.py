"""SimulatedNvml: simulated GPUs as NVML shows them."""

# ruff: noqa: N802 - the library's names

from types import SimpleNamespace

import pynvml

from tests.fake_gpu.cost_model import CARDS
from tests.fake_gpu.device import LoadMeter
from tests.fake_gpu.simulated_gpu import SimulatedGpu
from tests.unit.managers.fake_nvml import FakeGpu, FakeNvml


class SimulatedNvml(FakeNvml):
    """A test can add programs and errors to `cards`."""

    def __init__(self, *gpus: SimulatedGpu) -> None:
        super().__init__(*(FakeGpu(name=gpu.name, uuid=gpu.uuid) for gpu in gpus))
        self._devices = {gpu.uuid: gpu.device for gpu in gpus}
        self._loads = {gpu.uuid: LoadMeter(gpu.device) for gpu in gpus}

    def nvmlDeviceGetMemoryInfo(self, handle: FakeGpu) -> SimpleNamespace:
        device = self._devices[handle.uuid]
        handle.total, handle.free = device.memory_bytes, device.free_bytes
        return super().nvmlDeviceGetMemoryInfo(handle)

    def nvmlDeviceGetUtilizationRates(self, handle: FakeGpu) -> SimpleNamespace:
        handle.busy = self._loads[handle.uuid].read_percent()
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
