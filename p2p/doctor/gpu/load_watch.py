"""GpuLoadMonitor: samples the load and the heat of all GPUs while jobs compute on them."""

import asyncio
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from statistics import fmean

from managers.machine.gpu_probe import Gpu, GpuSnapshot
from p2p.doctor.gpu.measured import ThermalStats

SAMPLE_S = 0.25  # between two samples; a driver averages over at least 0.17 s


@dataclass(frozen=True, slots=True)
class GpuReading:
    """A GPU at a moment, in monotonic seconds."""

    at: float
    gpu: Gpu


class GpuLoadMonitor:
    """Looks at the GPUs until it is cancelled."""

    def __init__(self, probe: Callable[[], GpuSnapshot]) -> None:
        """`probe` may block."""
        self._probe = probe
        self._samples: list[GpuReading] = []

    async def run(self) -> None:
        """Sample until cancelled."""
        while True:
            found = await asyncio.to_thread(self._probe)
            now = time.monotonic()
            self._samples += [GpuReading(now, gpu) for gpu in found.devices]
            await asyncio.sleep(SAMPLE_S)

    def latest_reading(self, gpu: Gpu) -> Gpu:
        """A GPU as it was last sampled."""
        return next((sample.gpu for sample in reversed(self._samples) if sample.gpu.uuid == gpu.uuid), gpu)

    def utilization(self, uuid: str, since: float, until: float) -> float | None:
        """The share of a time span in which a GPU computed; None if its driver does not report that."""
        return mean_utilization(it.gpu for it in self._samples if it.gpu.uuid == uuid and since <= it.at <= until)

    def thermal_stats(self, uuid: str) -> ThermalStats:
        """How hot a GPU became, and for how long that slowed it down."""
        mine = [it.gpu for it in self._samples if it.gpu.uuid == uuid]
        slowed = sum(bool(it.slowed_by_heat) for it in mine) / max(1, len(mine))
        degrees = [it.celsius for it in mine if it.celsius is not None]
        return ThermalStats(celsius=max(degrees, default=None), slowed_share=round(slowed, 3))


def mean_utilization(gpus: Iterable[Gpu]) -> float | None:
    """The mean load as a share; None if no sample has it."""
    known = [it.busy_percent for it in gpus if it.busy_percent is not None]
    return round(fmean(known) / 100, 3) if known else None
