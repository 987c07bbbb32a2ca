"""NVML as it answers on machines of all kinds: the functions of `pynvml` that are used, with its own error classes."""

# ruff: noqa: N802 - the library's names

from collections.abc import Callable
from dataclasses import dataclass, field
from types import SimpleNamespace

import pynvml


@dataclass
class FakeGpu:
    """A card; an error in place of an answer is raised by the function of that name."""

    name: str = "NVIDIA H100 80GB HBM3"
    uuid: str = "GPU-00000000-0000-0000-0000-000000000000"
    total: int = 85_520_809_984
    free: int = 85_000_000_000
    busy: int = 0
    errors: dict[str, int] = field(default_factory=dict)  # function -> NVML_ERROR_*
    celsius: int | None = None  # None: it does not tell, nor why it is slow
    slow_for: int = 0  # nvmlClocksEventReason*
    has_new_driver: bool = True  # that knows nvmlDeviceGetTemperatureV
    slices: "list[FakeGpu] | None" = None  # of a card in MIG mode
    programs: dict[int, tuple[str, int]] = field(default_factory=dict)  # process id -> name and bytes of memory
    compute_mode: int = pynvml.NVML_COMPUTEMODE_DEFAULT


class FakeNvml:
    """The library; what is asked before `nvmlInit` or after `nvmlShutdown` is an error, as with the real one."""

    def __init__(self, *cards: FakeGpu, init_error: int | None = None) -> None:
        self.cards = list(cards)
        self.init_error = init_error
        self.before: Callable[[], None] = lambda: None  # called in every function: hangs, fails
        self.inits = 0
        self.open = 0
        self.version = "12.550.107.02"  # of the library

    def nvmlInit(self) -> None:
        self.before()
        self.inits += 1
        if self.init_error is not None:
            raise pynvml.NVMLError(self.init_error)
        self.open += 1

    def nvmlShutdown(self) -> None:
        self._check()
        self.open -= 1

    def nvmlSystemGetNVMLVersion(self) -> str:
        return self.version  # the library tells it before `nvmlInit`, too

    def nvmlSystemGetProcessName(self, pid: int) -> str:
        self._check()
        names = [card.programs[pid][0] for card in self.cards if pid in card.programs]
        if not names:
            raise pynvml.NVMLError(pynvml.NVML_ERROR_NOT_FOUND)
        return names[0]

    def nvmlDeviceGetComputeRunningProcesses(self, handle: FakeGpu) -> list[SimpleNamespace]:
        running = self._card(handle, "nvmlDeviceGetComputeRunningProcesses").programs.items()
        return [SimpleNamespace(pid=pid, usedGpuMemory=used) for pid, (_, used) in running]

    def nvmlDeviceGetCount(self) -> int:
        self._check()
        return len(self.cards)

    def nvmlDeviceGetHandleByIndex(self, index: int) -> FakeGpu:
        self._check()
        if not 0 <= index < len(self.cards):
            raise pynvml.NVMLError(pynvml.NVML_ERROR_INVALID_ARGUMENT)
        return self._card(self.cards[index], "nvmlDeviceGetHandleByIndex")

    def nvmlDeviceGetName(self, handle: FakeGpu) -> str:
        return self._card(handle, "nvmlDeviceGetName").name

    def nvmlDeviceGetUUID(self, handle: FakeGpu) -> str:
        return self._card(handle, "nvmlDeviceGetUUID").uuid

    def nvmlDeviceGetMemoryInfo(self, handle: FakeGpu) -> SimpleNamespace:
        card = self._card(handle, "nvmlDeviceGetMemoryInfo")
        return SimpleNamespace(total=card.total, free=card.free, used=card.total - card.free)

    def nvmlDeviceGetUtilizationRates(self, handle: FakeGpu) -> SimpleNamespace:
        return SimpleNamespace(gpu=self._card(handle, "nvmlDeviceGetUtilizationRates").busy, memory=0)

    def nvmlDeviceGetTemperatureV(self, handle: FakeGpu, sensor: int) -> int:
        if not self._card(handle, "nvmlDeviceGetTemperatureV").has_new_driver:
            raise pynvml.NVMLError(pynvml.NVML_ERROR_FUNCTION_NOT_FOUND)
        return self.nvmlDeviceGetTemperature(handle, sensor)

    def nvmlDeviceGetTemperature(self, handle: FakeGpu, sensor: int) -> int:
        assert sensor == pynvml.NVML_TEMPERATURE_GPU
        return self._heat(handle, "nvmlDeviceGetTemperature", handle.celsius)

    def nvmlDeviceGetCurrentClocksEventReasons(self, handle: FakeGpu) -> int:
        return self._heat(handle, "nvmlDeviceGetCurrentClocksEventReasons", handle.slow_for)

    def _heat(self, handle: FakeGpu, function: str, value: int | None) -> int:
        if self._card(handle, function).celsius is None or value is None:
            raise pynvml.NVMLError(pynvml.NVML_ERROR_NOT_SUPPORTED)
        return value

    def nvmlDeviceGetComputeMode(self, handle: FakeGpu) -> int:
        return self._card(handle, "nvmlDeviceGetComputeMode").compute_mode

    def nvmlDeviceGetMigMode(self, device: FakeGpu) -> list[int]:
        if self._card(device, "nvmlDeviceGetMigMode").slices is None:
            raise pynvml.NVMLError(pynvml.NVML_ERROR_NOT_SUPPORTED)
        return [1, 1]

    def nvmlDeviceGetMaxMigDeviceCount(self, device: FakeGpu) -> int:
        return 7 if self._card(device, "nvmlDeviceGetMaxMigDeviceCount").slices else 0

    def nvmlDeviceGetMigDeviceHandleByIndex(self, device: FakeGpu, index: int) -> FakeGpu:
        slices = self._card(device, "nvmlDeviceGetMigDeviceHandleByIndex").slices or []
        if index >= len(slices):
            raise pynvml.NVMLError(pynvml.NVML_ERROR_NOT_FOUND)
        return slices[index]

    def _card(self, card: FakeGpu, function: str) -> FakeGpu:
        self._check()
        if function in card.errors:
            raise pynvml.NVMLError(card.errors[function])
        return card

    def _check(self) -> None:
        self.before()
        if not self.open:
            raise pynvml.NVMLError(pynvml.NVML_ERROR_UNINITIALIZED)
