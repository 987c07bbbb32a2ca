"""Classifies what the GPUs of a rented machine are doing at one moment, from its jobs and its heartbeat. Pure."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum

from managers.cluster.machine_records import GpuReport
from managers.cluster.sightings import NodeReport
from managers.runtime.gpu_monitor import IDLE_SHARE
from managers.state.jobs import Job, JobStatus
from managers.state.members import Member


class WasteCause(StrEnum):
    """Why paid GPU time did not reach training."""

    STARTING = "starting"  # the machine is rented, and its node is not running yet
    SILENT = "silent"
    DRAINING = "draining"
    IDLE = "idle"  # it has no job
    DOWNLOADING = "downloading"  # its jobs are waiting for nets or games
    GPU_UNUSED = "gpu_unused"  # its jobs are running, but not on the GPU, or hardly
    UNCOUNTED = "uncounted"  # its games were not counted in time
    RETRACTED = "retracted"  # its results were withdrawn
    TRAINING_BEHIND = "training_behind"  # training runs had no room for all new samples
    TRAINING_STALLED = "training_stalled"  # no training run finished in time


@dataclass(frozen=True, slots=True)
class UsefulWork:
    """What a running job computes."""

    selfplay_game: str | None  # None: training or evaluation
    games_per_s: float = 0.0  # of selfplay, as the job reports it


def classify_gpu_time(
    member: Member, jobs: Sequence[Job], report: NodeReport | None
) -> Iterator[tuple[WasteCause | UsefulWork, float]]:
    """Split the time of a responsive machine into shares that add up to 1; its `jobs` share it by their cores."""
    if report is None or report.session != member.session:
        yield WasteCause.STARTING, 1.0
        return
    progress = {(running.job, running.fence): running.word for running in report.jobs}
    started = [job for job in jobs if job.status is JobStatus.RUNNING and (job.id, job.fence) in progress]
    if not started:
        is_downloading = any((job.id, job.fence) in progress for job in jobs)
        yield (
            WasteCause.DRAINING if member.draining else WasteCause.DOWNLOADING if is_downloading else WasteCause.IDLE,
            1.0,
        )
        return
    used, cores = _gpu_utilization(member, report), sum(job.cores for job in started)
    yield WasteCause.GPU_UNUSED, 1.0 - used
    for job in started:
        gauge = progress[job.id, job.fence].gauge
        games_per_s = 0.0 if gauge is None else gauge.per_s or 0.0
        yield (
            UsefulWork(job.game, games_per_s) if job.kind == "selfplay" else UsefulWork(None),
            used * job.cores / cores,
        )


def _gpu_utilization(member: Member, report: NodeReport) -> float:
    """The share of a machine's GPUs that its jobs use; 1 for a machine that has none, or does not report them."""
    if report.gpus is None:
        return 1.0
    devices = report.gpus.devices
    if not devices:
        has_broken_driver = report.machine is not None and any(found.kind == "gpu" for found in report.machine.lacks)
        return 0.0 if member.gpus or has_broken_driver else 1.0
    return sum(map(_device_utilization, devices)) / len(devices)


def _device_utilization(device: GpuReport) -> float:
    """A GPU always waits for its jobs at times, so its load matters only when it is mostly idle."""
    if device.trouble or not device.jobs:
        return 0.0
    load = 1.0 if device.busy_percent is None else max(0.0, device.busy_percent / 100)
    return load if load < IDLE_SHARE else 1.0
