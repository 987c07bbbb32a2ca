"""GpuProbe: reads the GPUs of this machine, their memory and their load from NVML.

A machine without driver or library has no GPUs; if it does have NVIDIA hardware, `trouble` says why that cannot be used
(driver_diagnosis.py). NVML errors are reported as `trouble` and never raised. When the driver hangs, a separate thread
waits for it: the first call blocks for WAIT_S, later ones return the last snapshot at once. A GPU that is split into
slices (MIG) is listed as its slices, because a process computes on one of them.
"""

import re
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from types import ModuleType
from typing import Any

import pynvml

from managers.machine.driver_diagnosis import explain_cuda_failure, explain_unusable_gpus, explain_version_mismatch
from ringrift_core.config.environment import visible_gpus
from ringrift_core.system.cgroups import FS_ROOT

GPUS_MAX = 64  # further GPUs of a machine are ignored
WAIT_S = 3.0  # how long to wait for the driver; without persistence mode its first response takes seconds
RETRY_S = 60.0  # a driver that was missing or failed is queried again after this time
NO_DRIVER = (pynvml.NVML_ERROR_LIBRARY_NOT_FOUND, pynvml.NVML_ERROR_DRIVER_NOT_LOADED)  # a machine without GPUs
# These errors mean that a value is unknown, but the device works.
NO_VALUE = (
    pynvml.NVML_ERROR_NOT_SUPPORTED,  # for example, memory that is shared with the CPU, or the load of a slice
    pynvml.NVML_ERROR_FUNCTION_NOT_FOUND,  # the driver is old
    pynvml.NVML_ERROR_NO_PERMISSION,  # in a container that has a slice of a GPU
    pynvml.NVML_ERROR_NOT_FOUND,  # no slice with this index
)
# The thermal reasons for which a device runs slower than it could
HEAT = pynvml.nvmlClocksEventReasonSwThermalSlowdown | pynvml.nvmlClocksEventReasonHwThermalSlowdown
SLICE = re.compile("MIG-(GPU-)?[0-9a-f-]{36}(/[0-9]+/[0-9]+)?")  # whole names, as nvidia-smi -L lists them
FAILURES = (pynvml.NVMLError, OSError, ValueError)  # ValueError: a name that cannot be decoded
PROHIBITED = "its compute mode is Prohibited; `nvidia-smi -c DEFAULT` changes that"
# NVML's version may begin with the CUDA version; a first number below this is CUDA's, not the driver's.
DRIVER_MAJOR_MIN = 100


@dataclass(frozen=True, slots=True)
class Gpu:
    """A GPU, or a slice of one; values that the driver does not report are None."""

    index: int  # its position on the machine in PCI bus order, counting each slice
    name: str = ""
    uuid: str = ""  # CUDA_VISIBLE_DEVICES accepts it in place of the index
    memory_bytes: int | None = None
    memory_free_bytes: int | None = None
    busy_percent: float | None = None  # share of the last sample period in which a kernel ran
    trouble: str = ""  # why it cannot be used
    celsius: int | None = None
    slowed_by_heat: bool | None = None


@dataclass(frozen=True, slots=True)
class GpuProcess:
    """A process that computes on a GPU."""

    uuid: str  # the UUID of the GPU
    pid: int  # the process id as the driver sees it; in a container, this may be the id on the host
    name: str = ""  # "": the driver does not report it
    memory_bytes: int | None = None


@dataclass(frozen=True, slots=True)
class GpuSnapshot:
    """All GPUs that this node may use."""

    devices: tuple[Gpu, ...] = ()
    trouble: str = ""  # why the GPUs are unknown, outdated or cannot be used; "" on a machine without any
    programs: tuple[GpuProcess, ...] = ()  # only from a probe with `programs=True`

    @property
    def usable(self) -> int:
        """How many of the GPUs work."""
        return sum(not gpu.trouble for gpu in self.devices)


class GpuProbe:
    """Reads the GPUs from NVML. It is not thread-safe, and a call may block for up to WAIT_S."""

    def __init__(
        self,
        monotonic: Callable[[], float],
        *,
        visible: str | None = None,
        nvml: ModuleType = pynvml,
        wait_s: float = WAIT_S,
        root: Path = FS_ROOT,
        programs: bool = False,
    ) -> None:
        """Create a probe without querying the driver.

        `visible` is this process's CUDA_VISIBLE_DEVICES, or None if all GPUs are visible. If `programs` is set,
        snapshots also list the processes on the GPUs.
        """
        self._monotonic = monotonic
        self.visible = visible
        self._nvml = nvml
        self._wait_s = wait_s
        self._root = root
        self._with_programs = programs
        self._is_initialized = False
        now = monotonic()
        self._retry_at = now  # when a failed driver is next queried
        self._check_files_at = now  # when the driver's files are next checked
        self._cuda_problem = ""  # why jobs cannot compute although the driver responds
        self._reader: threading.Thread | None = None
        self._latest = GpuSnapshot()

    def look(self) -> GpuSnapshot:
        """Return the current GPUs. While the driver hangs, return the last known ones with the problem in `trouble`."""
        if self._reader is None or not self._reader.is_alive():
            if not self._is_initialized and self._monotonic() < self._retry_at:
                return self._latest
            # a daemon, so that it never delays an exit
            self._reader = threading.Thread(target=self._query_driver, daemon=True, name="gpu-probe")
            self._reader.start()
            self._reader.join(self._wait_s)
        if self._reader.is_alive():
            problem = "the GPU driver is not responding; check dmesg and restart the machine"
            return replace(self._latest, trouble=problem)
        return self._latest

    def _query_driver(self) -> None:
        try:
            devices = self._list_devices()
            if self._monotonic() >= self._check_files_at:
                self._cuda_problem = explain_cuda_failure(self._root)
                self._check_files_at = self._monotonic() + RETRY_S
            programs = self._list_processes(devices) if self._with_programs else ()
            self._latest = GpuSnapshot(devices, self._cuda_problem if devices else "", programs)
        except FAILURES as error:
            self._shut_down_nvml()
            self._latest = GpuSnapshot(trouble=self._explain_error(error))
            self._retry_at = self._monotonic() + RETRY_S

    def _explain_error(self, error: Exception) -> str:
        """Explain why no GPUs are available. Return "" if none are expected."""
        if self.visible is not None and not self.visible.strip():  # the user wants none
            return ""
        error_code = error.value if isinstance(error, pynvml.NVMLError) else None
        if error_code == pynvml.NVML_ERROR_LIB_RM_VERSION_MISMATCH:
            return explain_version_mismatch(self._library_version(), self._root)
        return explain_unusable_gpus(self._root) or ("" if error_code in NO_DRIVER else f"NVML: {error}")

    def _library_version(self) -> str:
        """Return the version of the installed driver, such as 550.107.02, or "" if its library does not report it."""
        try:
            major, _, rest = self._nvml.nvmlSystemGetNVMLVersion().partition(".")
        except FAILURES:
            return ""
        return rest if major.isdecimal() and int(major) < DRIVER_MAJOR_MIN else f"{major}.{rest}"

    def _list_devices(self) -> tuple[Gpu, ...]:
        if not self._is_initialized:
            self._nvml.nvmlInit()
            self._is_initialized = True
        devices: list[Gpu] = []
        for gpu_index in range(min(self._nvml.nvmlDeviceGetCount(), GPUS_MAX)):
            try:
                handle = self._nvml.nvmlDeviceGetHandleByIndex(gpu_index)
                handles = self._mig_handles(handle) or [handle]
            except FAILURES as error:
                devices.append(Gpu(len(devices), trouble=describe_nvml_error(error)))
                continue
            for device_handle in handles:
                devices.append(self._read_device(len(devices), device_handle))
        return filter_visible_gpus(tuple(devices[:GPUS_MAX]), self.visible)

    def _mig_handles(self, device: Any) -> list[Any]:  # noqa: ANN401 - the library's handles
        """Return the handles of a GPU's slices. There are none if it is not split, or they are not reported."""
        mode = query_or_none(lambda: self._nvml.nvmlDeviceGetMigMode(device))
        if mode is None or not mode[0]:  # NVML returns the current mode and the pending one
            return []
        count = query_or_none(lambda: self._nvml.nvmlDeviceGetMaxMigDeviceCount(device)) or 0
        query = self._nvml.nvmlDeviceGetMigDeviceHandleByIndex
        handles = (query_or_none(partial(query, device, index)) for index in range(count))
        return [handle for handle in handles if handle is not None]

    def _read_device(self, index: int, handle: Any) -> Gpu:  # noqa: ANN401
        gpu = Gpu(index)
        try:
            gpu = replace(gpu, name=self._nvml.nvmlDeviceGetName(handle), uuid=self._nvml.nvmlDeviceGetUUID(handle))
            memory = query_or_none(lambda: self._nvml.nvmlDeviceGetMemoryInfo(handle))
            utilization = query_or_none(lambda: self._nvml.nvmlDeviceGetUtilizationRates(handle))
            throttle_reasons = query_or_none(lambda: self._nvml.nvmlDeviceGetCurrentClocksEventReasons(handle))
            mode = self._compute_mode(handle)
        except FAILURES as error:
            return replace(gpu, trouble=describe_nvml_error(error))
        return replace(
            gpu,
            trouble=PROHIBITED if mode == pynvml.NVML_COMPUTEMODE_PROHIBITED else "",
            memory_bytes=None if memory is None else int(memory.total),
            memory_free_bytes=None if memory is None else int(memory.free),
            busy_percent=None if utilization is None else float(utilization.gpu),
            celsius=self._read_temperature(handle),
            slowed_by_heat=None if throttle_reasons is None else bool(throttle_reasons & HEAT),
        )

    def _compute_mode(self, handle: Any) -> int | None:  # noqa: ANN401
        """Return the compute mode, or None if the driver reports none, as for a slice."""
        try:
            return int(self._nvml.nvmlDeviceGetComputeMode(handle))
        except pynvml.NVMLError as error:
            if error.value not in {*NO_VALUE, pynvml.NVML_ERROR_INVALID_ARGUMENT}:
                raise
            return None

    def _read_temperature(self, handle: Any) -> int | None:  # noqa: ANN401
        """Read the temperature in Celsius. Drivers before version 570 have only the older function."""
        nvml = self._nvml
        sensor = pynvml.NVML_TEMPERATURE_GPU
        celsius: int | None = query_or_none(lambda: nvml.nvmlDeviceGetTemperatureV(handle, sensor))
        return query_or_none(lambda: nvml.nvmlDeviceGetTemperature(handle, sensor)) if celsius is None else celsius

    def _list_processes(self, devices: tuple[Gpu, ...]) -> tuple[GpuProcess, ...]:
        """List the processes that the driver reports on these devices. Slices are left out."""
        uuids = {gpu.uuid for gpu in devices}
        processes = []
        for gpu_index in range(min(self._nvml.nvmlDeviceGetCount(), GPUS_MAX)):
            try:
                handle = self._nvml.nvmlDeviceGetHandleByIndex(gpu_index)
                uuid = self._nvml.nvmlDeviceGetUUID(handle)
                running = self._nvml.nvmlDeviceGetComputeRunningProcesses(handle) if uuid in uuids else []
            except FAILURES:
                continue
            processes += [
                GpuProcess(uuid, process.pid, self._process_name(process.pid), process.usedGpuMemory)
                for process in running
            ]
        return tuple(processes)

    def _process_name(self, pid: int) -> str:
        try:
            return str(self._nvml.nvmlSystemGetProcessName(pid))
        except FAILURES:
            return ""

    def _shut_down_nvml(self) -> None:
        """Shut NVML down, so that the next call initialises it again; a replaced driver responds only then."""
        if self._is_initialized:
            self._is_initialized = False
            with suppress(*FAILURES):
                self._nvml.nvmlShutdown()


def create_gpu_probe(wait_s: float = WAIT_S) -> GpuProbe:
    """Create a probe for the GPUs that this process may use."""
    return GpuProbe(time.monotonic, visible=visible_gpus(), wait_s=wait_s)


def describe_nvml_error(error: Exception) -> str:
    """Describe why a device cannot be used. An error that concerns the whole library is raised again."""
    if isinstance(error, pynvml.NVMLError) and error.value == pynvml.NVML_ERROR_UNINITIALIZED:
        raise error
    return f"NVML: {error}"


def query_or_none(query: Callable[[], Any]) -> Any:  # noqa: ANN401 - one of the library's records
    """Run an NVML query. Return None if the device does not report the value."""
    try:
        return query()
    except pynvml.NVMLError as error:
        if error.value not in NO_VALUE:
            raise
        return None


def filter_visible_gpus(gpus: tuple[Gpu, ...], visible: str | None) -> tuple[Gpu, ...]:
    """Select the GPUs that CUDA_VISIBLE_DEVICES names, in its order; as in CUDA, an invalid name ends the list.

    Numbers are in PCI bus order, whatever CUDA_DEVICE_ORDER is, since jobs get their device by its UUID.
    """
    if visible is None:
        return gpus
    selected: list[Gpu] = []
    for name in (part.strip() for part in visible.split(",")):
        if name.isascii() and name.isdecimal():
            matches = [gpu for gpu in gpus if str(gpu.index) == name]
        else:
            matches = [gpu for gpu in gpus if name.startswith(("GPU-", "MIG-")) and gpu.uuid.startswith(name)]
            if gpus and not matches and SLICE.fullmatch(name):  # in a container some drivers list only the whole GPU
                matches = [Gpu(len(gpus) + len(selected), uuid=name)]
        if len(matches) != 1 or matches[0] in selected:
            break
        selected += matches
    return tuple(selected)
