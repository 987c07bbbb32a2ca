"""WorkloadMeter: measures the jobs of a GPU benchmark: their speed, GPU load, and memory growth across new nets."""

import asyncio
import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import accumulate, pairwise
from pathlib import Path
from statistics import median_low

from managers.jobs.gpu.allocator import cuda_device_id, describe_device_mismatch
from managers.machine.gpu_probe import Gpu
from p2p.doctor.gpu.job_runner import BenchmarkJobRunner
from p2p.doctor.gpu.monitors import GpuLoadMonitor, JobMonitor
from p2p.doctor.gpu.results import JobThroughput
from ringrift_core.system.resources import CpuUtilizationMeter

NO_GPU_MEMORY = "no job could start: the GPU has too little free memory"


@dataclass(slots=True)
class WorkloadMeter:
    """Measures the jobs that a BenchmarkJobRunner runs. All results are keyed by the GPU's UUID."""

    jobs: BenchmarkJobRunner
    load: GpuLoadMonitor
    batch: int  # samples in a training step
    decisions_per_game: float
    start_s: float  # time that the jobs were given to start computing
    limit_s: float  # time limit for one measurement
    net_changes: int = field(init=False, default=0)

    async def measure_job_throughput(self, kind: str, seconds: float) -> dict[str, JobThroughput]:
        """Measure the jobs of a kind for `seconds`, or longer if they report too rarely."""
        meter = CpuUtilizationMeter()
        meter.busy_percent()  # the first call only starts the measurement
        since = time.monotonic()
        cpu_before_s = {job: job.child.usage().cpu_s for job in self.jobs.jobs_on_gpu(kind)}
        await asyncio.sleep(seconds)
        await self.jobs.wait_until_jobs_satisfy(kind, lambda job: job.can_compute_rates(since), since + self.limit_s)
        until = time.monotonic()
        machine_busy = round(meter.busy_percent() / 100, 3)

        is_selfplay = kind == "selfplay"
        throughputs = {}
        for gpu in self.jobs.gpus():
            job = next((job for job in cpu_before_s if job.gpu_uuid == gpu.uuid), None)
            if job is None:
                throughputs[gpu.uuid] = JobThroughput(
                    limit="gpu_memory" if is_selfplay else None, trouble=NO_GPU_MEMORY
                )
                continue
            rates = job.progress_rates(since, until)
            throughputs[gpu.uuid] = JobThroughput(
                jobs=1,
                per_s=round(rates["judged"] if is_selfplay else self.batch * rates["step"], 1),
                games_per_h=round(3600 * rates["decisions"] / self.decisions_per_game) if is_selfplay else None,
                busy_share=self.load.utilization(gpu.uuid, since, until),
                cores_busy=round((job.child.usage().cpu_s - cpu_before_s[job]) / (until - since), 2),
                machine_busy_share=machine_busy,
                limit="load" if is_selfplay else None,
                search_on=job.search_on,
                fallback=job.fallback,
                trouble=describe_job_failure(gpu, job, self.start_s),
            )
        return throughputs

    async def measure_memory_growth(self, nets: Sequence[Path], changes: int) -> dict[str, int | None]:
        """Switch selfplay's net several times, and return the growth of each GPU's memory use per switch.

        Larger batches take memory too, so the count starts over while a job is still adding games.
        """
        jobs = self.jobs
        deadline = time.monotonic() + self.limit_s
        since = time.monotonic()
        counted_changes = 0
        skipped_changes = 0
        free_bytes = {gpu.uuid: [gpu.memory_free_bytes] for gpu in jobs.gpus()}
        while counted_changes < changes and jobs.running_selfplay() and await jobs.switch_selfplay_nets(nets, deadline):
            counted_changes += 1
            if any(monitor.has_batch_grown(since) for monitor in jobs.running_selfplay()):
                since = time.monotonic()
                skipped_changes += counted_changes
                counted_changes = 0
            await self.load.sample()  # the last periodic sample may predate this change, which would hide a leak
            for gpu in jobs.gpus():
                free_bytes[gpu.uuid].append(gpu.memory_free_bytes)
        self.net_changes += counted_changes
        return {uuid: memory_growth_per_net_swap(readings, skipped_changes) for uuid, readings in free_bytes.items()}


def memory_growth_per_net_swap(free_bytes: Sequence[int | None], skipped: int = 0) -> int | None:
    """Return the median growth of peak memory use per change of net, or None if there are too few readings.

    The first `skipped` changes are ignored. The median filters out one-off allocations. Using the peak filters out
    cached memory that is released at one change and allocated again later.
    """
    lowest_free_bytes = accumulate((reading for reading in free_bytes if reading is not None), min)
    drops = [before - after for before, after in pairwise(lowest_free_bytes)][skipped:]
    return median_low(drops) if len(drops) >= 2 else None


def describe_job_failure(gpu: Gpu, monitor: JobMonitor, start_s: float) -> str:
    """Why a job did not compute on the GPU that it was granted; "" if it did."""
    if monitor.ending is not None:
        return f"a job ended: {monitor.ending.error or monitor.ending.cause.value}"
    if not monitor.is_computing:
        return f"a job did not start computing within {start_s:.0f} s"
    if problem := describe_device_mismatch(cuda_device_id(gpu), monitor.device):
        return f"a job ran on the wrong device: {problem}"
    return ""
