"""ResourceMonitor: measures disk, memory, CPU and GPUs of this node and decides whether it is fit for work."""

import shutil
import time
from collections.abc import Callable, Collection
from dataclasses import dataclass
from pathlib import Path

from managers.machine.gpu_probe import GpuProbe, GpuSnapshot
from managers.machine.gpu_problems import GpuInventory, GpuProblemDetector
from managers.machine.hardware import CpuAndBootInfo, read_cpu_and_boot_id
from managers.machine.node_folder import NodeFolder
from managers.machine.slowdowns import ConditionStartTimes, find_hardware_slowdowns, wall_time
from managers.runtime.condition import Condition, ConditionType
from managers.runtime.unschedulable_reasons import DISK_PRESSURE, MEMORY_PRESSURE, unschedulable_condition
from ringrift_core.config.schema import Settings
from ringrift_core.system.cpu_throttling import ThrottlingMeter
from ringrift_core.system.resources import CpuUtilizationMeter, usable_memory
from ringrift_core.units import GB

SLURM_CORE_BYTES = 4 * GB  # the memory per core that a Slurm node reports; Slurm enforces its own limits
MEMORY_FREE_SHARE_MIN = 0.03  # this share of the usable memory must be free to start another job
NO_GPUS = GpuSnapshot()
UNKNOWN = CpuAndBootInfo()


@dataclass(frozen=True, slots=True)
class ResourceSnapshot:
    """Free and total resources of this node, and whether it is fit for work."""

    disk_free_bytes: int
    disk_bytes: int
    memory_free_bytes: int
    memory_bytes: int
    cpu_percent: float  # the load of the cores that this node may use
    disk_floor_bytes: int
    memory_floor_bytes: int
    gpus: GpuSnapshot = NO_GPUS
    hardware: CpuAndBootInfo = UNKNOWN
    conditions: tuple[Condition, ...] = ()  # what makes the machine play less than it could

    @property
    def pressure(self) -> Condition | None:
        """The lack of disk space or memory that keeps jobs from starting here, if any."""
        matches = (condition for condition in self.conditions if condition.type is ConditionType.NODE_UNSCHEDULABLE)
        return next(matches, None)

    @property
    def is_disk_low(self) -> bool:
        """Whether the node is unfit because its disk is too full."""
        return self.pressure is not None and self.pressure.reason == DISK_PRESSURE


class ResourceMonitor:
    """Measures the machine's resources. Not for the event loop's thread, since a slow disk may block it."""

    def __init__(
        self,
        settings: Settings,
        root: Path,
        gpus: GpuProbe | None = None,
        monotonic: Callable[[], float] = time.monotonic,
    ) -> None:
        """Monitor the machine and the disk of the data folder `root`. Without a probe, no GPUs are reported."""
        self._floor_bytes = int(settings.node.disk_floor_gb * GB)
        self._slurm_memory_bytes = int(SLURM_CORE_BYTES * (settings.node.cores or 1)) if settings.uses_slurm else 0
        self._root = root
        self._gpus = gpus
        inventory = None if gpus is None else GpuInventory(NodeFolder(root).known_gpus, gpus.visible)
        self._gpu_monitor = GpuProblemDetector(inventory, monotonic)
        self._cpu = CpuUtilizationMeter()
        self._slowdown = ThrottlingMeter(monotonic)
        self._start_times = ConditionStartTimes()
        self._hardware: CpuAndBootInfo | None = None

    def measure(self, gpus_in_use: Collection[int] = ()) -> ResourceSnapshot:
        """Return the resources now; `gpus_in_use` has the indices of the GPUs on which jobs compute."""
        disk = shutil.disk_usage(self._root)
        memory = usable_memory()
        memory_floor = int(MEMORY_FREE_SHARE_MIN * memory.total_bytes)

        pressure = None
        if disk.free < self._floor_bytes:
            free_text = f"{disk.free // 10**6:,.0f} MB" if disk.free < 10 * GB else f"{disk.free / GB:.1f} GB"
            text = (
                f"only {free_text} of disk space left, but jobs need {self._floor_bytes / GB:g} GB (node.disk_floor_gb)"
            )
            pressure = unschedulable_condition(DISK_PRESSURE, text, "free some space", disk.free)
        elif memory.free_bytes < memory_floor:
            text = f"only {memory.free_bytes / GB:.1f} of {memory.total_bytes / GB:.1f} GB of memory free"
            pressure = unschedulable_condition(MEMORY_PRESSURE, text, "stop other programs", memory.free_bytes)

        gpus = NO_GPUS if self._gpus is None else self._gpus.look()
        self._hardware = self._hardware or read_cpu_and_boot_id()
        conditions = (
            *([] if pressure is None else [pressure]),
            *find_hardware_slowdowns(self._slowdown.measure(), gpus.devices),
            *self._gpu_monitor.find_conditions(gpus, gpus_in_use),
        )
        return ResourceSnapshot(
            disk_free_bytes=disk.free,
            disk_bytes=disk.total,
            memory_free_bytes=self._slurm_memory_bytes or memory.free_bytes,
            memory_bytes=self._slurm_memory_bytes or memory.total_bytes,
            cpu_percent=self._cpu.busy_percent(),
            disk_floor_bytes=self._floor_bytes,
            memory_floor_bytes=memory_floor,
            gpus=gpus,
            hardware=self._hardware,
            conditions=self._start_times.stamp_start_times(conditions, wall_time()),
        )


def explain_low_memory(settings: Settings, memory_bytes: int | None = None) -> str | None:
    """Explain why `safety.min_memory_gb` forbids this machine to compute. Return None if it does not."""
    total_bytes = usable_memory().total_bytes if memory_bytes is None else memory_bytes
    required_gb = settings.safety.min_memory_gb
    if total_bytes >= required_gb * GB or not settings.node.runs_jobs:
        return None
    return (
        f"this machine has {total_bytes / GB:.0f} GB of memory, but the profile {settings.profile} requires "
        f"{required_gb:g}: use the local profile, set safety.min_memory_gb, or set RINGRIFT_DISABLE_LOCAL_TASKS=true "
        "to coordinate without computing"
    )
