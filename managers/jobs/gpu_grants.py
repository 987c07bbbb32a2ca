"""GpuGrants: grants this node's GPUs to its jobs, and checks that their nets really compute there.

A job gets a device when it starts: among the working ones with a free slot (`jobs.gpu_slots_per_device`) and enough
free memory, the one with the fewest jobs. If there is none, the job computes on its cores. A training run with large
batches gets several devices, each of which computes a part of every batch.

Training, gauntlets, parts and canaries take priority over selfplay: they ignore the slots that selfplay has, so they
may share a device with it. Ending selfplay for them would lose the games in flight and cost a minute to restart.
Sharing slows both down until the selfplay job ends, and then selfplay does not get the slot again. Free memory is still
required.

A device on which a job failed gets no jobs for REST_S, so the next attempt computes elsewhere or on cores.
"""

import logging
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from managers.deciders.gpu_slots import slots_per_device
from managers.runtime.gpu_probe import Gpu
from managers.runtime.live_settings import LiveSettings
from managers.state.line import one_line
from managers.state.ports import Report
from ringrift_core.capacity import usable_cores

CPU = "cpu"  # the device that a job reports when its net computes on cores
CARD = "GPU-"  # prefix of the UUID of a whole card; that of a slice begins with MIG-
GIB = 1 << 30
NEEDED_BYTES = {"training": 3 * GIB}  # that must be free on a device; CUDA itself takes 0.5 GB
JUDGE_BYTES = GIB  # the same for all other kinds, which only evaluate positions
REST_S = 300.0  # without jobs, for a device on which one failed
DEVICE_MAX = 100  # characters of a device's name

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class GpuGrant:
    """A device that was granted to a job."""

    gpus: tuple[Gpu, ...]
    kind: str  # of the job
    settled: bool = False  # it has computed, so the driver's figure of free memory includes its use


class GpuGrants:
    """The devices of one node and the jobs that have them."""

    def __init__(
        self,
        slots: Callable[[int], int],
        monotonic: Callable[[], float] = time.monotonic,
        devices: Callable[[], tuple[Gpu, ...]] = tuple,
    ) -> None:
        """`slots(devices)` jobs share each of this many devices; `devices` returns them as last probed."""
        self.devices = devices
        self._slots = slots
        self._grants: dict[str, GpuGrant] = {}
        self._monotonic = monotonic
        self._paused_until: dict[int, float] = {}  # device -> monotonic seconds

    @classmethod
    def of(cls, settings: LiveSettings, devices: Callable[[], tuple[Gpu, ...]]) -> "GpuGrants":
        """The grants of a node with these settings on this machine."""
        cores = settings.local.node.cores or usable_cores()
        return cls(lambda count: slots_per_device(cores, count, settings.for_own_jobs), devices=devices)

    def take(self, job: str, kind: str, count: int = 1) -> tuple[Gpu, ...]:
        """Grant a job up to `count` devices; none: it computes on its cores."""
        slots = self._slots(len(self.devices()))
        fitting = [gpu for gpu in self.devices() if self._fits(gpu, kind, slots)]
        fitting.sort(key=lambda it: (len(self._on(it)), -(it.memory_free_bytes or 0)))
        if count > 1 and not all(name_of(gpu).startswith(CARD) for gpu in fitting):
            count = 1  # slices of a card cannot train together
        chosen = tuple(fitting[:count])
        if chosen:
            self._grants[job] = GpuGrant(chosen, kind)
        return chosen

    def check_report(self, job: str, report: Report) -> None:
        """Check a job's report: logs a device that was not granted, and rests one on which the job has failed."""
        grant = self._grants.get(job)
        if device := device_in(report):
            if grant is not None:
                grant.settled = True
            if trouble := device_trouble("" if grant is None else names_of(grant.gpus), device):
                logger.warning("job %s: %s", job, trouble)
        elif report.get("event") == "device_failed" and grant is not None:
            self._paused_until |= dict.fromkeys((gpu.index for gpu in grant.gpus), self._monotonic() + REST_S)

    def give_back(self, job: str) -> None:
        """Free the device of a job that has ended, if it had one."""
        self._grants.pop(job, None)

    def _fits(self, gpu: Gpu, kind: str, slots: int) -> bool:
        on_it = self._on(gpu)
        counted = [it for it in on_it if kind == "selfplay" or it.kind != "selfplay"]
        rests = self._monotonic() < self._paused_until.get(gpu.index, 0.0)
        if gpu.trouble or rests or len(counted) >= slots:
            return False
        promised = sum(needed_bytes(it.kind) for it in on_it if not it.settled)
        return gpu.memory_free_bytes is None or gpu.memory_free_bytes - promised >= needed_bytes(kind)

    def _on(self, gpu: Gpu) -> list[GpuGrant]:
        return [it for it in self._grants.values() if gpu.index in {one.index for one in it.gpus}]


def needed_bytes(kind: str) -> int:
    """Free memory that a device must have for a job of a kind."""
    return NEEDED_BYTES.get(kind, JUDGE_BYTES)


def name_of(gpu: Gpu) -> str:
    """The name of a device in CUDA_VISIBLE_DEVICES: its UUID, or its number if the driver gives none."""
    return gpu.uuid or str(gpu.index)


def names_of(gpus: Iterable[Gpu]) -> str:
    """The value of CUDA_VISIBLE_DEVICES for a job that was granted these devices."""
    return ",".join(map(name_of, gpus))


def device_in(report: Report) -> str:
    """The device on which a job's net has computed, if this is the report about it; else ""."""
    return one_line(str(report.get("device")), DEVICE_MAX) if report.get("event") == "device" else ""


def device_trouble(granted: str, device: str) -> str:
    """Why a job computes elsewhere than on the device that it was granted, and what to do; "" when it does not.

    `granted` has the UUID of that device, or several, "" if there is none. `device` is the one that the job reports, ""
    before its net has computed.
    """
    if not device or device in (granted or CPU).split(","):
        return ""
    if not granted:
        return f"it is running on {device}, which it was not granted; check what changed CUDA_VISIBLE_DEVICES"
    if device == CPU:
        return (
            f"it was granted {granted} but is running on CPU cores: install a CUDA build of PyTorch that supports "
            "this machine's driver; `python -c 'import torch; torch.cuda.init()'` shows what is missing"
        )
    # CUDA may give a slice the UUID of its card
    return f"it was granted {granted} but is running on {device}" if granted.startswith(CARD) else ""
