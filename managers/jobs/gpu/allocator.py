"""GpuAllocator: grants each of this node's GPUs to one job at a time, and checks that its net really computes there.

The leader decides how many GPUs a job gets. The node chooses the devices, and avoids those that have failed.
"""

import logging
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from math import inf

from managers.deciders.scheduling.job_resources import job_devices_max
from managers.jobs.gpu.one_gpu_limit import OneGpuLimit, has_crashed_or_hung
from managers.machine.gpu_probe import Gpu
from managers.state.ports import JobExit, JobMessage
from managers.state.printable_line import one_line
from managers.state.records.tasks import Task
from ringrift_core.backoff import backoff_s
from ringrift_core.units import GIB

CPU = "cpu"  # the device that a job reports when its net computes on cores
WHOLE_GPU_PREFIX = "GPU-"  # prefix of the UUID of a whole GPU; that of a slice begins with MIG-
DEVICE_CHARS_MAX = 100  # longest device name that is kept
POLL_S = 0.25  # polling interval of a job that waits for a GPU
FREE_BYTES_MIN = 3 * GIB  # enough to train any net, if need be by splitting its batches
PROBE_S = 10.0  # delay until a probe shows the memory of an ended process as free
COOLDOWN_S = 300.0  # how long a GPU is avoided after a failure; doubles until a training run succeeds there
COOLDOWN_MAX_S = 3600.0
FAILED = "failed in a recent job: see the node's log, and run `ringrift doctor --gpu`"
NO_CUDA = "cannot be used by PyTorch: install a CUDA build that supports this machine's driver"

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class _GpuState:
    """What this node has done with one GPU. Times are monotonic seconds."""

    job: str = ""  # the job that has it
    released_at: float = -inf
    failures: int = 0  # since a training run last succeeded on it
    avoided_until: float = -inf
    failure: str = ""  # why it is avoided


class GpuAllocator:
    """The GPUs of one node and the jobs that have them."""

    def __init__(
        self, devices: Callable[[], tuple[Gpu, ...]] = tuple, monotonic: Callable[[], float] = time.monotonic
    ) -> None:
        """Create an allocator without grants. `devices()` returns the GPUs as last probed."""
        self.devices = devices
        self._monotonic = monotonic
        self._grants: dict[str, tuple[Gpu, ...]] = {}  # by job
        self._states: dict[int, _GpuState] = {}  # by index
        self._failed_groups: set[str] = set()  # jobs on several GPUs that have reported a GPU error
        self._one_gpu = OneGpuLimit()

    @property
    def usable_gpu_count(self) -> int:
        """How many GPUs jobs can use, now or after the present ones."""
        return sum(not self._unusable_reason(gpu) for gpu in self.devices())

    @property
    def free_gpus(self) -> list[Gpu]:
        """The usable GPUs that no job has."""
        return [gpu for gpu in self.devices() if not self._state(gpu).job and not self._unusable_reason(gpu)]

    @property
    def problem(self) -> str:
        """Why the first unusable GPU cannot be used, and what to do; "" if all are usable."""
        return next(
            (f"GPU {gpu.index} {reason}" for gpu in self.devices() if (reason := self._unusable_reason(gpu))), ""
        )

    @property
    def unavailable_reason(self) -> str:
        """Why a job has found no GPU here, and what to do."""
        if not self.devices():
            return "the driver lists no GPU: run `ringrift doctor`"
        return self.problem or "other jobs are using all GPUs"

    def granted_gpus(self, job: str) -> tuple[Gpu, ...]:
        """Return the GPUs that a job has."""
        return self._grants.get(job, ())

    def try_allocate(self, job: str, count: int = 1) -> tuple[Gpu, ...]:
        """Grant a job `count` GPUs, or none if too few are free. It gets one if several cannot train together."""
        are_whole = all(cuda_device_id(gpu).startswith(WHOLE_GPU_PREFIX) for gpu in self.devices())
        if not are_whole or self._one_gpu.is_active(self._monotonic()):
            count = 1
        gpus = tuple(self.free_gpus[:count])
        if len(gpus) < count:
            return ()

        self._grants[job] = gpus
        for gpu in gpus:
            self._state(gpu).job = job
            logger.info("job %s was assigned GPU %d (%s, %s)", job, gpu.index, gpu.name, cuda_device_id(gpu))
        return gpus

    def release(self, job: str) -> None:
        """Free the GPUs of a job whose processes have ended, if it had any."""
        self._failed_groups.discard(job)
        for state in map(self._state, self._grants.pop(job, ())):
            state.job = ""
            state.released_at = self._monotonic()

    def check_device_report(self, job: str, report: JobMessage) -> None:
        """Learn from a job's report. Logs an unexpected device, and avoids a GPU on which the job cannot compute."""
        gpus = self.granted_gpus(job)
        event = report.get("event")
        device = reported_device(report)
        if warning := describe_device_mismatch(cuda_visible_devices(gpus), device):
            logger.warning("job %s: %s", job, warning)

        if event == "device_failed" and len(gpus) > 1:  # it does not show which GPU is at fault, if any
            self._failed_groups.add(job)
        elif event == "done" and len(gpus) > 1:
            self._one_gpu.failures = 0

        for state in map(self._state, gpus):
            if device == CPU:
                self._avoid(state, NO_CUDA, COOLDOWN_MAX_S)
            elif event == "device_failed" and len(gpus) == 1:
                self._avoid(state, FAILED, backoff_s(COOLDOWN_S, state.failures, COOLDOWN_MAX_S))
            elif event == "done" and "candidate" in report:
                state.failures = 0

    def limit_if_ranks_failed(self, job: str, job_exit: JobExit) -> bool:
        """Limit runs to one GPU if this job had several and ended with a GPU error, a crash or a hang.

        Returns whether it did. Call this before `release`.
        """
        has_failed = job in self._failed_groups or has_crashed_or_hung(job_exit)
        if len(self.granted_gpus(job)) <= 1 or not has_failed:
            return False
        self._one_gpu.record_failure(self._monotonic())
        self._one_gpu.error = job_exit.error
        return True

    def one_gpu_report(self, task: Task) -> JobMessage | None:
        """Return a `fallback` report if this task could use several GPUs but is limited to one now."""
        is_limited = job_devices_max(task) > 1 and self._one_gpu.is_active(self._monotonic())
        return self._one_gpu.fallback_report() if is_limited else None

    def _state(self, gpu: Gpu) -> _GpuState:
        return self._states.setdefault(gpu.index, _GpuState())

    def _avoid(self, state: _GpuState, failure: str, seconds: float) -> None:
        state.failures += 1
        state.failure = failure
        state.avoided_until = self._monotonic() + seconds

    def _unusable_reason(self, gpu: Gpu) -> str:
        """Return why no job can use a GPU, with advice, or ""."""
        state = self._state(gpu)
        now = self._monotonic()
        if gpu.trouble:
            return f"cannot be used ({gpu.trouble}): check dmesg and restart the machine"
        if now < state.avoided_until:
            return state.failure
        if (gpu.memory_bytes or inf) < FREE_BYTES_MIN:
            return f"has less than the {FREE_BYTES_MIN // GIB} GiB of memory that jobs need"
        is_idle = not state.job and now - state.released_at >= PROBE_S
        if is_idle and gpu.memory_free_bytes is not None and gpu.memory_free_bytes < FREE_BYTES_MIN:
            return (
                f"has less than {FREE_BYTES_MIN // GIB} GiB of free memory: stop other programs that use it "
                "(nvidia-smi lists them)"
            )
        return ""


def cuda_device_id(gpu: Gpu) -> str:
    """Return the name of a device in CUDA_VISIBLE_DEVICES: its UUID, or its number if the driver gives none."""
    return gpu.uuid or str(gpu.index)


def cuda_visible_devices(gpus: Iterable[Gpu]) -> str:
    """Return the value of CUDA_VISIBLE_DEVICES for a job that was granted these devices."""
    return ",".join(map(cuda_device_id, gpus))


def reported_device(report: JobMessage) -> str:
    """Return the device that a `device` report names, or "" for any other report."""
    return one_line(str(report.get("device")), DEVICE_CHARS_MAX) if report.get("event") == "device" else ""


def describe_device_mismatch(granted: str, device: str) -> str:
    """Return a warning with advice if a job is not computing on the device that it was granted, else "".

    `granted` lists the granted UUIDs, and is empty for a job on cores. `device` is what the job has reported, and is
    empty until its net has computed.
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
    # CUDA may report a MIG slice under the UUID of its whole GPU, so only whole GPUs are compared.
    return f"it was granted {granted} but is running on {device}" if granted.startswith(WHOLE_GPU_PREFIX) else ""
