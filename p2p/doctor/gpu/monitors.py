"""Monitors a GPU benchmark while it runs: the progress of each job, and the load and heat of each GPU."""

import asyncio
import time
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from statistics import fmean

from managers.machine.gpu_probe import Gpu, GpuSnapshot
from managers.state.ports import JobExit, JobMessage, JobProcess
from p2p.doctor.gpu.results import ThermalStats
from ringrift_core.fallback_reports import ComputeFallback

COUNTS: Mapping[str, tuple[str, ...]] = {"selfplay": ("judged", "decisions"), "training": ("step",)}
SAMPLE_S = 0.25  # sampling interval; a driver averages over at least 0.17 s


@dataclass(slots=True, eq=False)
class JobMonitor:
    """One job on one GPU; `read_reports` runs until the job has ended."""

    kind: str
    child: JobProcess
    gpu_uuid: str = ""  # of the GPU that it was given
    device: str = ""  # the device on which the job's net has run
    search_on: str = ""
    fallback: str = ""  # its warning that it does without CUDA kernels or graphs
    ending: JobExit | None = None
    reports: list[tuple[float, JobMessage]] = field(default_factory=list)  # monotonic seconds and progress
    last: JobMessage = field(default_factory=dict)
    net_changes: int = 0  # net switches after which the job has reported progress
    _nets_loaded: int = 0

    async def read_reports(self) -> None:
        """Read the job's reports until it ends."""
        async for report in self.child.reports():
            self.last = report
            match report:
                case {"event": "device", "device": device}:
                    self.device = str(device)
                case {"fallback": ComputeFallback.KERNELS, "warning": warning}:
                    self.fallback = str(warning)
                case {"event": "net"}:
                    self._nets_loaded += 1
                case {"event": "progress"}:
                    self.reports.append((time.monotonic(), report))
                    self.search_on = str(report.get("search_on", ""))
                    self.net_changes = self._nets_loaded
        self.ending = await self.child.wait()

    @property
    def is_computing(self) -> bool:
        """Whether its net has computed and its speed can be measured."""
        return bool(self.device and self.reports)

    def has_batch_grown(self, since: float) -> bool:
        """Whether the job's batches may have reached a new size after the time `since`."""
        slots = [read_report_counter(report, "slots") for _, report in self.reports]
        reports_before = sum(reported_at < since for reported_at, _ in self.reports)
        # Batches grow only after the report that announces it, so the last report before `since` counts as new.
        earlier_slots = slots[:reports_before][:-1]
        return not earlier_slots or max(slots) > max(earlier_slots)

    def can_compute_rates(self, since: float) -> bool:
        """Whether the job has reported at least twice after the time `since`."""
        return len(self.reports) >= 2 and self.reports[-2][0] >= since

    def progress_rates(self, since: float, until: float) -> dict[str, float]:
        """Return each counter's increase per second in a time span, or 0 if it has fewer than two reports."""
        reports = [(reported_at, report) for reported_at, report in self.reports if since <= reported_at <= until]
        if len(reports) < 2:
            return dict.fromkeys(COUNTS[self.kind], 0.0)
        first_at, first = reports[0]
        last_at, last = reports[-1]
        return {
            name: (read_report_counter(last, name) - read_report_counter(first, name)) / (last_at - first_at)
            for name in COUNTS[self.kind]
        }


def read_report_counter(report: JobMessage, name: str) -> float:
    """Return a counter from a job's report, or 0 if it is missing."""
    value = report.get(name)
    return float(value) if isinstance(value, int | float) else 0.0


@dataclass(frozen=True, slots=True)
class GpuReading:
    """A GPU at a moment, in monotonic seconds."""

    at: float
    gpu: Gpu


class GpuLoadMonitor:
    """Samples the load and the heat of all GPUs while jobs compute on them."""

    def __init__(self, probe: Callable[[], GpuSnapshot]) -> None:
        """Sample the GPUs with `probe`, which runs in a thread and may block."""
        self._probe = probe
        self._samples: list[GpuReading] = []
        self._probe_lock = asyncio.Lock()

    async def run(self) -> None:
        """Sample until cancelled."""
        while True:
            await self.sample()
            await asyncio.sleep(SAMPLE_S)

    async def sample(self) -> None:
        """Read all GPUs now."""
        async with self._probe_lock:
            snapshot = await asyncio.to_thread(self._probe)
            now = time.monotonic()
            self._samples += [GpuReading(now, gpu) for gpu in snapshot.devices]

    def latest_reading(self, gpu: Gpu) -> Gpu:
        """A GPU as it was last sampled."""
        return next((sample.gpu for sample in reversed(self._samples) if sample.gpu.uuid == gpu.uuid), gpu)

    def utilization(self, uuid: str, since: float, until: float) -> float | None:
        """The share of a time span in which a GPU computed; None if its driver does not report that."""
        return mean_utilization(
            sample.gpu for sample in self._samples if sample.gpu.uuid == uuid and since <= sample.at <= until
        )

    def thermal_stats(self, uuid: str) -> ThermalStats:
        """How hot a GPU became, and for how long that slowed it down."""
        readings = [sample.gpu for sample in self._samples if sample.gpu.uuid == uuid]
        slowed_share = sum(bool(gpu.slowed_by_heat) for gpu in readings) / max(1, len(readings))
        degrees = [gpu.celsius for gpu in readings if gpu.celsius is not None]
        return ThermalStats(celsius=max(degrees, default=None), slowed_share=round(slowed_share, 3))


def mean_utilization(gpus: Iterable[Gpu]) -> float | None:
    """The mean load as a share; None if no sample has it."""
    percentages = [gpu.busy_percent for gpu in gpus if gpu.busy_percent is not None]
    return round(fmean(percentages) / 100, 3) if percentages else None
