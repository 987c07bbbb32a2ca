"""GpuMonitor: notices GPUs that are missing, that cannot be used, or that are idle although they have jobs.

Each message gives the cause, its figure and the remedy.
"""

import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime

from managers.runtime.condition import Condition
from managers.runtime.condition_type import ConditionType
from managers.runtime.gpu_probe import Gpu, GpuSnapshot
from managers.runtime.known_gpus import GpuInventory, describe_missing_gpus

PERIOD_S = 300.0  # over which the load of a GPU is averaged: games and training runs begin and end within minutes
IDLE_SHARE = 0.3  # of the time in which a GPU with jobs computes: below it, most of the GPU is wasted


@dataclass(frozen=True, slots=True)
class GpuUse:
    """How the jobs of this node use its GPUs."""

    jobs: Mapping[int, int] = field(default_factory=dict)  # by index of the GPU: jobs whose nets have computed there
    slots: int | None = None  # jobs that may share a GPU, by the settings; None: one per core
    cores: int = 1  # of the node


NO_USE = GpuUse()


@dataclass(slots=True)
class _LoadWindow:
    """The load of a GPU since some time, and its average over the period before."""

    began: float
    percents: list[float] = field(default_factory=list)
    before: float | None = None  # percent


class GpuMonitor:
    """Looks at the GPUs of this machine again and again."""

    def __init__(
        self,
        known: GpuInventory | None = None,
        monotonic: Callable[[], float] = time.monotonic,
        clock: Callable[[], float] = lambda: datetime.now(UTC).timestamp(),
    ) -> None:
        """`known` are the GPUs that the machine had before; None: nothing is remembered."""
        self._known = known
        self._monotonic = monotonic
        self._clock = clock
        self._periods: dict[int, _LoadWindow] = {}

    def find_conditions(self, gpus: GpuSnapshot, use: GpuUse = NO_USE) -> Iterator[Condition]:
        """What is wrong now."""
        if gpus.trouble:
            yield Condition(type=ConditionType.GPU_DEGRADED, message=gpus.trouble)
            return
        broken = [gpu for gpu in gpus.devices if gpu.trouble]
        for gpu in broken:
            text = f"GPU {gpu.index} cannot be used ({gpu.trouble}); check dmesg and restart the machine"
            yield Condition(type=ConditionType.GPU_DEGRADED, message=text, value=gpu.index)
        if self._known is not None and not broken:
            gone = self._known.find_missing(gpus.devices, self._clock())
            if gone:
                yield Condition(type=ConditionType.GPU_DEGRADED, message=describe_missing_gpus(gone), value=len(gone))
        loads = {gpu.index: self._average_load(gpu, use.jobs.get(gpu.index, 0)) for gpu in gpus.devices}
        idle = {index: load for index, load in loads.items() if load is not None and load < 100 * IDLE_SHARE}
        if idle:
            yield Condition(
                type=ConditionType.GPU_DEGRADED,
                message=describe_idle_gpus(idle, use, len(loads)),
                value=min(idle.values()) / 100,
            )

    def _average_load(self, gpu: Gpu, jobs: int) -> float | None:
        """How busy a GPU was in the last whole period, in percent; None if it had no job, or its load is unknown."""
        if not jobs or gpu.trouble or gpu.busy_percent is None:
            self._periods.pop(gpu.index, None)
            return None
        now = self._monotonic()
        period = self._periods.setdefault(gpu.index, _LoadWindow(now))
        period.percents.append(gpu.busy_percent)
        if now - period.began >= PERIOD_S:
            average = sum(period.percents) / len(period.percents)
            self._periods[gpu.index] = period = _LoadWindow(now, before=average)
        return period.before


def describe_idle_gpus(idle: Mapping[int, float], use: GpuUse, gpus: int) -> str:
    """The text about GPUs that idle although they have jobs; `idle` has their load by index, `gpus` counts all."""
    jobs = max(use.jobs[index] for index in idle)
    low, high = f"{min(idle.values()):.0f}", f"{max(idle.values()):.0f}"
    percent = low if low == high else f"{low} to {high}"
    which = f"GPU {next(iter(idle))} was" if len(idle) == 1 else f"{len(idle)} GPUs were"
    whose = "1 job" if jobs == 1 else f"{jobs} jobs"
    had = f"{which} busy for only {percent} % of the last 5 minutes with {whose}{' each' if len(idle) > 1 else ''}"
    if use.slots is not None and use.slots < use.cores // gpus:
        return f"{had}; let more jobs share it: set jobs.gpu_slots_per_device to auto (it is {use.slots})"
    return f"{had}; use a larger net (`ringrift net new`), or find the cause with `ringrift-p2p doctor --gpu`"
