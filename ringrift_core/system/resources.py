"""Finds out how many cores and how much memory this process may use: all of the machine, or less inside a limit.

No other module queries the system for them. Limits come from the process's CPU affinity and its control groups; the
smallest one applies. They may change while a process runs, so nothing is cached here.
"""

import os
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from threading import Lock

import psutil

from ringrift_core.system.cgroups import FS_ROOT, read_cgroups, read_kernel_file

BUSY_CPU_TIMES = ("user", "nice", "system", "irq", "softirq", "steal")  # kinds of CPU time in which a CPU is busy
SAMPLE_INTERVAL_MIN_S = 0.1  # shortest time between two samples; the system counts in hundredths of a second


@dataclass(frozen=True, slots=True)
class UsableMemory:
    """Memory that this process may use."""

    total_bytes: int
    free_bytes: int  # including what the kernel can reclaim, such as file caches
    limited: bool = False  # a control group allows less than the machine has


def usable_cores(root: Path = FS_ROOT) -> int:
    """The number of cores for computing: whole ones only, so 2 where the quota is 2.5, and at least 1.

    The fraction is left to the node itself. One more busy process would use up the quota before its period ends, and
    the kernel then suspends all processes, including the one that sends heartbeats, until the next period begins.
    """
    groups = read_cgroups(root)
    limits = [limit for group in groups for limit in (group.cpus, group.quota_cores) if limit is not None]
    return max(1, int(min([len(_allowed_cpus()), *limits])))


def machine_cores() -> int:
    """The number of cores of the whole machine, whatever this process may use."""
    return os.cpu_count() or 1  # noqa: TID251 - the one place


def usable_memory(root: Path = FS_ROOT) -> UsableMemory:
    """Total and free memory: each is the smallest value among the machine and the control groups of this process."""
    machine = psutil.virtual_memory()  # noqa: TID251 - the one place
    total = machine.total
    free = machine.available
    for group in read_cgroups(root):
        if group.memory_bytes is not None:
            total = min(total, group.memory_bytes)
            free = min(free, max(0, group.memory_bytes - group.memory_used_bytes))
    return UsableMemory(total, free, limited=total < machine.total)


def oom_kill_count(root: Path = FS_ROOT) -> int:
    """How many processes the kernel has ended because memory ran out; 0 on systems that do not count them.

    Only those in the control group of this process count, or all of the machine where no group counts them.
    """
    group_kills = next((group.oom_kills for group in read_cgroups(root) if group.oom_kills is not None), None)
    if group_kills is not None:
        return group_kills
    lines = read_kernel_file(root / "proc/vmstat").splitlines()
    return next((int(line.split()[1]) for line in lines if line.startswith("oom_kill ")), 0)


class CpuUtilizationMeter:
    """Measures how busy the usable cores are, from one call to the next.

    Keeps its sample itself, so calls may come from any thread; psutil.cpu_percent keeps one for each thread.
    """

    def __init__(self, clock: Callable[[], float] = time.monotonic, root: Path = FS_ROOT) -> None:
        self._clock = clock
        self._root = root
        self._lock = Lock()
        self._sample: tuple[float, float] | None = None  # time, and the CPU seconds used by then
        self._percent = 0.0

    def busy_percent(self) -> float:
        """Share of the usable CPU time that was used since the last call, 0 to 100; 0 for the first call."""
        with self._lock:
            now = self._clock()
            used_s, cores = self._read_cpu_usage()
            if self._sample is not None:
                previous_at, previous_used_s = self._sample
                elapsed_s = now - previous_at
                if elapsed_s < SAMPLE_INTERVAL_MIN_S:
                    return self._percent
                percent = 100 * (used_s - previous_used_s) / (elapsed_s * cores)
                self._percent = min(100.0, max(0.0, percent))
            self._sample = (now, used_s)
            return self._percent

    def _read_cpu_usage(self) -> tuple[float, float]:
        """CPU seconds used so far, and the number of cores they are spread over.

        Both are those of the group with the tightest quota; without a quota, those of the allowed CPUs.
        """
        cpus = _allowed_cpus()
        groups = read_cgroups(self._root)
        quota = min((group.quota_cores for group in groups if group.quota_cores), default=float("inf"))
        # Prefer the limited group's own counter, but version 1 may count in another hierarchy.
        limited_first = sorted(groups, key=lambda group: group.quota_cores != quota)
        used_s = next((group.cpu_used_s for group in limited_first if group.cpu_used_s is not None), None)
        if quota < len(cpus) and used_s is not None:
            return used_s, quota

        times = psutil.cpu_times(percpu=True)
        allowed_times = [cpu for number, cpu in enumerate(times) if number in cpus] or times
        return sum(getattr(cpu, kind, 0.0) for cpu in allowed_times for kind in BUSY_CPU_TIMES), len(allowed_times)


def _allowed_cpus() -> set[int]:
    if hasattr(os, "sched_getaffinity"):  # not on every system
        return os.sched_getaffinity(0)  # noqa: TID251 - the one place
    return set(range(os.cpu_count() or 1))  # noqa: TID251 - the one place
