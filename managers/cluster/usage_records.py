"""The records in which a node reports how well machines are used. Clients import them too."""

from enum import StrEnum
from typing import Annotated

from pydantic import Field

from managers.state.records.base import StateRecord, Time
from ringrift_core.units import MINUTE_S

RESOURCES = ("cpu", "memory", "disk", "gpu")
POINTS_MAX = 360  # a chart has at most this many points
Percent = Annotated[int, Field(ge=0, le=100)] | None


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
    TRAINING_BEHIND = "training_behind"  # training runs had no capacity for all new samples
    TRAINING_STALLED = "training_stalled"  # no training run finished in time


class GpuEfficiency(StateRecord):
    """What became of the GPU time of rented machines recently; a machine without a known GPU counts as one."""

    period_s: float  # the length of the measured period
    gpu_hours: float  # the GPU time that was paid for in the period
    share: float  # the share that reached training, 0 to 1
    wasted: dict[str, float]  # the rest by WasteCause, the largest first
    bottleneck: str | None  # the main cause; None unless the share is below TARGET_SHARE
    needs_attention: bool  # the share is low, machines are still rented, and a normal start does not explain it


class MachineUsage(StateRecord):
    """Use of a machine in percent; null: not measured. `gpu` is the mean load of its working GPUs."""

    cpu: Percent = None
    memory: Percent = None
    disk: Percent = None
    gpu: Percent = None


class UsageSample(MachineUsage):
    """The mean use around a time."""

    at: Time


class UsageSeries(StateRecord):
    """Use over time, the oldest sample first; periods without measurements have no samples."""

    samples: Annotated[tuple[UsageSample, ...], Field(max_length=POINTS_MAX + 1)] = ()
    step_s: Annotated[int, Field(ge=1, le=10**10)] = MINUTE_S
