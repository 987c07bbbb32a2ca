"""GpuAllocator: grants this node's GPUs to its jobs, and checks that their nets really compute there.

A process gets a GPU when it starts: among those that admit it (memory_ledger.py), preferably one without a
training run, then the one with the fewest processes. A run with large batches gets several. Training and matches ignore
the slots that selfplay has, and selfplay is preempted if they lack memory (selfplay_pool.py).
"""

import asyncio
import logging
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from math import inf

from managers.deciders.scheduling.job_resources import GPU_WAIT_S, job_devices_max, jobs_per_gpu_max
from managers.jobs.gpu.memory_ledger import (
    COOLDOWN_S,
    GpuGrant,
    GpuLedger,
    estimate_training_bytes,
    required_gpu_bytes,
)
from managers.jobs.gpu.one_gpu_limit import OneGpuLimit, has_crashed_or_hung
from managers.jobs.memory_budget import MemoryBudget, gpu_selfplay_budget
from managers.machine.gpu_probe import Gpu
from managers.runtime.live_settings import LiveSettings
from managers.state.ports import JobExit, JobMessage
from managers.state.printable_line import one_line
from managers.state.records.tasks import Task, TrainingTask, effective_task
from ringrift_core.config.schema import Settings
from ringrift_core.jobs.runtime.lifecycle import OUT_OF_MEMORY_EVENT
from ringrift_core.system.resources import usable_cores

CPU = "cpu"  # the device that a job reports when its net computes on cores
WHOLE_GPU_PREFIX = "GPU-"  # prefix of the UUID of a whole GPU; that of a slice begins with MIG-
DEVICE_CHARS_MAX = 100  # longest device name that is kept
POLL_S = 0.25  # polling interval of a process that waits for a GPU
PREEMPTION_S = 60.0  # how long preempted selfplay may take to exit

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class HostShare:
    """The part of a machine's cores and memory that belongs to the one selfplay process of a GPU."""

    threads: int
    memory: MemoryBudget


class GpuAllocator:
    """The GPUs of one node and the processes that have them."""

    def __init__(
        self,
        slots: Callable[[int], int],
        monotonic: Callable[[], float] = time.monotonic,
        devices: Callable[[], tuple[Gpu, ...]] = tuple,
        host_share: Callable[[], HostShare | None] = lambda: None,
    ) -> None:
        """Create an allocator without grants.

        `devices()` returns the GPUs as last probed. `slots(n)` is how many jobs may share each of n GPUs.

        If `host_share()` returns a share, each GPU gets one preemptible selfplay process, and the rest waits. If it
        returns None, selfplay takes every slot that has memory, and the rest runs on cores.
        """
        self.devices = devices
        self.host_share = host_share
        self._slots = slots
        self._monotonic = monotonic
        self._grants: dict[str, GpuGrant] = {}
        self._ledgers: dict[int, GpuLedger] = {}  # by index
        self._crowded_out = ""  # the latest run that ran out of memory beside selfplay
        self._refused_at = inf  # since when runs have found no GPU
        self._one_gpu = OneGpuLimit()

    @classmethod
    def of(
        cls,
        settings: LiveSettings | Settings,
        devices: Callable[[], tuple[Gpu, ...]],
        host_bytes: Callable[[], int | None] = lambda: None,
    ) -> "GpuAllocator":
        """Create the allocator for a node's settings. `host_bytes()` returns the machine's memory, if known."""
        live = settings if isinstance(settings, LiveSettings) else LiveSettings(settings)
        cores = live.local.node.cores or usable_cores()

        def host_share() -> HostShare | None:
            if live.local.uses_slurm or live.for_own_jobs.jobs.gpu_slots_per_device != "auto":
                return None
            count = max(1, len(devices()))
            return HostShare(max(1, cores // count), gpu_selfplay_budget(host_bytes() or 0, count, live.for_own_jobs))

        def slots(count: int) -> int:
            return jobs_per_gpu_max(cores, count, live.for_own_jobs)

        return cls(slots, devices=devices, host_share=host_share)

    @property
    def usable_gpu_count(self) -> int:
        """How many GPUs every kind of job can use, training included."""
        return sum(not ledger.cannot_train_reason(self._monotonic()) for ledger in self._refresh_ledgers())

    @property
    def unavailable_reason(self) -> str:
        """Why a job has found no GPU here, and what to do."""
        if self.usable_gpu_count:
            return "no GPU is available: other jobs are using them, or have recently failed on them"
        now = self._monotonic()
        reasons = (f"GPU {ledger.gpu.index} {ledger.cannot_train_reason(now)}" for ledger in self._refresh_ledgers())
        return next(reasons, "the driver lists no GPU: run `ringrift doctor`")

    @property
    def should_spill_to_cpu(self) -> bool:
        """Whether selfplay that gets no GPU should run on cores instead of waiting for one."""
        now = self._monotonic()
        return self.host_share() is None or not any(
            ledger.has_cuda and (ledger.preemptible_grants or (ledger.is_healthy(now) and ledger.is_recently_used(now)))
            for ledger in self._refresh_ledgers()
        )

    def must_wait_for_gpu(self, task: Task) -> bool:
        """Return whether a job that has found no GPU should wait for one instead of running on cores."""
        now = self._monotonic()
        ledgers = self._refresh_ledgers()
        if task.kind == "trial":
            return task.needs_gpu
        if not isinstance(task, TrainingTask):  # a gauntlet takes turns with the runs on an exclusive GPU
            return task.kind == "gauntlet" and any(ledger.gpu.exclusive and ledger.grants for ledger in ledgers)
        if task.sized_for is not None:
            return task.sized_for == "gpu"
        # The leader never replaces a run without `sized_for` by a smaller one for CPUs, so limit the wait.
        return any(ledger.has_cuda for ledger in ledgers) and now - self._refused_at < GPU_WAIT_S

    def get(self, job: str) -> GpuGrant | None:
        """Return the grant of a process, if it has one."""
        return self._grants.get(job)

    def granted_gpus(self, job: str) -> tuple[Gpu, ...]:
        """Return the GPUs that a process has."""
        return self._grants[job].gpus if job in self._grants else ()

    def games_bytes_max(self, job: str) -> int | None:
        """Return the GPU memory for the games of a preemptible selfplay process that has a grant; None if unknown."""
        processes = self._slots(len(self.devices())) if self.host_share() is None else 1
        return self._ledgers[self._grants[job].gpus[0].index].games_bytes_max(processes)

    def try_allocate(self, job: str, kind: str, count: int = 1, *, preemptible: bool = True) -> tuple[Gpu, ...]:
        """Grant a process up to `count` GPUs, without preempting others. Only selfplay can be `preemptible`."""
        now = self._monotonic()
        ledgers = self._refresh_ledgers()
        slots = self._slots(len(ledgers))
        preemptible = preemptible and kind == "selfplay"
        candidates = [ledger for ledger in ledgers if ledger.can_admit(kind, slots, now)]
        if preemptible and self.host_share() is not None:
            candidates = [ledger for ledger in candidates if not ledger.preemptible_grants]

        def penalties(ledger: GpuLedger) -> tuple[float, ...]:
            lacks_memory = ledger.free_bytes() < required_gpu_bytes(kind)
            return ledger.is_training, lacks_memory, len(ledger.grants), -(ledger.gpu.memory_free_bytes or 0)

        if count > 1 and not all(cuda_device_id(ledger.gpu).startswith(WHOLE_GPU_PREFIX) for ledger in candidates):
            count = 1  # slices of a GPU cannot train together
        if self._one_gpu.is_active(now):
            count = 1
        chosen_ledgers = sorted(candidates, key=penalties)[:count]
        gpus = tuple(ledger.gpu for ledger in chosen_ledgers)
        grant = GpuGrant(gpus, kind, preemptible, is_exclusive=job == self._crowded_out)
        for ledger, gpu in zip(chosen_ledgers, gpus, strict=True):
            ledger.grants[job] = grant
            self._grants[job] = grant
            logger.info("job %s was assigned GPU %d (%s, %s)", job, gpu.index, gpu.name, cuda_device_id(gpu))
        return grant.gpus

    async def acquire(
        self, job: str, task: Task, parent_size: str | None = None, devices: int | None = None
    ) -> tuple[Gpu, ...]:
        """Grant a job its GPUs, and wait until preempted selfplay has freed their memory.

        Returns no GPUs if they lack capacity.

        `parent_size` is that of the net from which a run continues. Call `release` even after a cancellation.
        `devices` overrides the number of GPUs that the task can use.
        """
        process_task = effective_task(task)
        gpus = self.try_allocate(job, process_task.kind, devices or job_devices_max(task), preemptible=False)
        ledgers = [self._ledgers[gpu.index] for gpu in gpus]
        if isinstance(process_task, TrainingTask):
            for ledger in ledgers:
                ledger.reserve_training_memory(estimate_training_bytes(process_task, parent_size, len(gpus)))

        if gpus and not await self._wait_for_preemption(job, process_task.kind, ledgers):
            self.release(job)
            gpus = ()
        if task.kind == "training" and not gpus:
            self._refused_at = min(self._refused_at, self._monotonic())
        return gpus

    def check_device_report(self, job: str, report: JobMessage) -> None:
        """Update a job's grant from a report. Logs an unexpected device, and starts a cooldown if a GPU has failed."""
        grant = self._grants.get(job)
        event = report.get("event")
        device = reported_device(report)
        granted_devices = "" if grant is None else cuda_visible_devices(grant.gpus)
        if warning := describe_device_mismatch(granted_devices, device):
            logger.warning("job %s: %s", job, warning)
        if grant is None:
            return

        grant.out_of_memory |= event == OUT_OF_MEMORY_EVENT
        if event == "device_failed":
            self._record_device_failure(job, grant)
        elif event == "done" and len(grant.gpus) > 1:
            self._one_gpu.failures = 0

        for ledger in (self._ledgers[gpu.index] for gpu in grant.gpus):
            if device:
                grant.settled_at = self._monotonic()
                grant.on_gpu = device != CPU
                ledger.has_cuda = any(other.on_gpu for other in ledger.grants.values())
            elif event == "done" and grant.kind == "training":
                ledger.training_cooldown_s = COOLDOWN_S
                self._refused_at = inf

    def _record_device_failure(self, job: str, grant: GpuGrant) -> None:
        """React to a GPU error by its likely cause: selfplay's memory, the use of several GPUs, or the GPU."""
        ledgers = [self._ledgers[gpu.index] for gpu in grant.gpus]
        is_beside_selfplay = any(other is not grant for ledger in ledgers for other in ledger.preemptible_grants)
        if grant.out_of_memory and is_beside_selfplay:
            # This is not the GPU's fault. A run then gets the GPU to itself.
            if grant.kind == "training":
                self._crowded_out = job
        elif len(ledgers) > 1:
            grant.have_ranks_failed = True
            self._one_gpu.record_failure(self._monotonic())
        else:
            ledgers[0].record_failure(grant.kind, self._monotonic())

    def limit_if_ranks_failed(self, job: str, job_exit: JobExit) -> bool:
        """Limit runs to one GPU if this job had several and ended with a GPU error, a crash or a hang.

        Returns whether it did. Call this before `release`.
        """
        grant = self._grants.get(job)
        if grant is None or len(grant.gpus) == 1:
            return False
        if not grant.have_ranks_failed and not has_crashed_or_hung(job_exit):
            return False
        self._one_gpu.record_failure(self._monotonic())
        self._one_gpu.error = job_exit.error
        return True

    def one_gpu_report(self, task: Task) -> JobMessage | None:
        """Return a `fallback` report if this task could use several GPUs but is limited to one now."""
        is_limited = job_devices_max(task) > 1 and self._one_gpu.is_active(self._monotonic())
        return self._one_gpu.fallback_report() if is_limited else None

    def release(self, job: str) -> None:
        """Free the GPUs of a process that has ended, if it had any."""
        self._grants.pop(job, None)
        for ledger in self._ledgers.values():
            if ledger.grants.pop(job, None) is not None:
                ledger.released_at = self._monotonic()

    async def _wait_for_preemption(self, job: str, kind: str, ledgers: list[GpuLedger]) -> bool:
        """Preempt selfplay on these GPUs as needed, and return whether the job then fits on all of them."""
        for _ in range(round(PREEMPTION_S / POLL_S)):
            self._refresh_ledgers()
            ready = [ledger.preempt_selfplay(job, self._monotonic()) for ledger in ledgers]
            if all(ready):
                break
            await asyncio.sleep(POLL_S)

        fits = True
        for ledger in ledgers:
            lacks_memory = ledger.free_bytes(job) < required_gpu_bytes(kind)
            is_alone = len(ledger.grants) == 1
            if kind == "training":
                ledger.is_low_on_memory = lacks_memory and is_alone
            is_crowded = ledger.grants[job].is_exclusive and bool(ledger.preemptible_grants)
            fits &= not lacks_memory and not is_crowded and (is_alone or not ledger.gpu.exclusive)
        return fits

    def _refresh_ledgers(self) -> list[GpuLedger]:
        """Return the ledgers of the present GPUs, updated with the latest probe."""
        devices = self.devices()
        for gpu in devices:
            self._ledgers.setdefault(gpu.index, GpuLedger(gpu)).record_probe(gpu, self._monotonic())
        return [self._ledgers[gpu.index] for gpu in devices]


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
