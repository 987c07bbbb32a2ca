"""Counts the jobs of this node that compute on each of its GPUs."""

from collections import Counter

from managers.jobs.job_manager import JobManager
from managers.machine.gpu_problems import GpuJobAllocation
from ringrift_core.config.schema import Settings
from ringrift_core.system.resources import usable_cores


def count_jobs_per_gpu(jobs: JobManager, settings: Settings) -> GpuJobAllocation:
    """Count the jobs that are computing on each GPU. Reads files, so call it in a thread."""
    running = tuple(jobs.running.values())
    counts = Counter(index for job in running if "device" in job.progress for index in job.gpus)  # not while starting
    slots = settings.jobs.gpu_slots_per_device
    return GpuJobAllocation(counts, None if slots == "auto" else slots, settings.node.cores or usable_cores())
