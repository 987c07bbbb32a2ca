"""BenchmarkJobRunner: runs selfplay and training with a node's GPU grants and selfplay pool, and switches nets."""

import asyncio
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from pathlib import Path

from managers.jobs.gpu.allocator import POLL_S, GpuAllocator, cuda_device_id
from managers.jobs.gpu.selfplay_pool import SelfplayGpuPool
from managers.jobs.net_updater import LINK_FILE, repoint_symlink
from managers.jobs.node_context import JobNodeContext
from managers.machine.gpu_probe import Gpu
from managers.state.ports import JobProcess, Launcher
from managers.state.records.jobs import Job
from managers.state.records.tasks import SelfplayTask, Task, TrainingTask
from p2p.doctor.gpu.monitors import JobMonitor
from ringrift_core.jobs.spec import SelfplaySpec
from ringrift_core.system.resources import usable_memory


class BenchmarkJobRunner:
    """The jobs of a GPU benchmark; call `close` at the end."""

    def __init__(self, host: JobNodeContext, launcher: Launcher, gpus: Callable[[], tuple[Gpu, ...]]) -> None:
        """`gpus()` returns the GPUs to use, as last probed."""
        self.gpus = gpus
        self._host = host
        self._launcher = launcher
        host_bytes = usable_memory().total_bytes
        self._grants = GpuAllocator.of(host.live_settings, gpus, lambda: host_bytes)
        self._pool = SelfplayGpuPool(self._grants, launcher, lambda: 0.0)
        self._monitors: list[JobMonitor] = []
        self._readers: list[asyncio.Task[None]] = []

    async def start_selfplay(self, task: SelfplayTask) -> None:
        """Submit a selfplay job for each GPU. The pool gives each its GPU's share of the cores and the memory."""
        for number in range(len(self.gpus())):
            job = build_benchmark_job(f"selfplay-{number}", task)
            launch = await self._host.prepare_launch_request(job, 1, cuda_device_id(self.gpus()[0]))
            # compiling would stall the job and change its memory in the middle of a measurement
            spec = SelfplaySpec.model_validate_json(launch.spec).model_copy(update={"may_compile": False})
            child = await self._pool.start(replace(launch, spec=spec.model_dump_json().encode()), task.game)
            self._start_monitor(task.kind, child)

    async def start_training(self, task: TrainingTask, size: str, cores: int) -> None:
        """Start a training run on each GPU on which selfplay can make room for one. `size` is the net's size."""

        async def start(name: str) -> None:
            if granted := await self._grants.acquire(name, task, size, devices=1):
                job = build_benchmark_job(name, task)
                launch = await self._host.prepare_launch_request(job, cores, cuda_device_id(granted[0]))
                self._start_monitor(task.kind, await self._launcher.start(launch))

        await asyncio.gather(*(start(f"training-{gpu.index}") for gpu in self.gpus()))

    def jobs_on_gpu(self, kind: str) -> list[JobMonitor]:
        """The jobs of a kind that have a GPU, or had one when they failed."""
        return [monitor for monitor in self._monitors if monitor.kind == kind and monitor.gpu_uuid]

    def running_selfplay(self) -> list[JobMonitor]:
        """The selfplay jobs that have a GPU and have not ended."""
        return [monitor for monitor in self.jobs_on_gpu("selfplay") if monitor.ending is None]

    async def wait_until_jobs_satisfy(
        self, kind: str, condition: Callable[[JobMonitor], bool], deadline: float
    ) -> bool:
        """Wait until all running jobs of a kind meet a condition; False if the monotonic deadline comes first."""
        while not all(monitor.ending is not None or condition(monitor) for monitor in self.jobs_on_gpu(kind)):
            if time.monotonic() >= deadline:
                return False
            await asyncio.sleep(POLL_S)
        return True

    async def switch_selfplay_nets(self, nets: Sequence[Path], deadline: float) -> bool:
        """Give each selfplay job the next of `nets`; False if one has not reported progress with it in time."""
        expected_changes = {job.child.name: job.net_changes + 1 for job in self.jobs_on_gpu("selfplay")}
        for name, number in expected_changes.items():
            await asyncio.to_thread(repoint_symlink, self._host.folder.job(name) / LINK_FILE, nets[number % len(nets)])
        return await self.wait_until_jobs_satisfy(
            "selfplay", lambda job: job.net_changes >= expected_changes.get(job.child.name, 0), deadline
        )

    async def stop_selfplay(self) -> None:
        """End all selfplay, including that on standby."""
        await self._stop(monitor for monitor in self._monitors if monitor.kind == "selfplay")

    async def _stop(self, monitors: Iterable[JobMonitor]) -> None:
        stopping = list(monitors)
        self._monitors = [monitor for monitor in self._monitors if monitor not in stopping]
        await asyncio.gather(*(monitor.child.stop(0.0) for monitor in stopping))

    async def close(self) -> None:
        """End all jobs."""
        await self._stop(self._monitors)
        await asyncio.gather(*self._readers)

    def _start_monitor(self, kind: str, child: JobProcess) -> None:
        self._monitors.append(JobMonitor(kind, child, self._grants))
        self._readers.append(asyncio.create_task(self._monitors[-1].read_reports()))


def build_benchmark_job(name: str, task: Task) -> Job:
    """Build the job record that a node would be assigned for a task."""
    return Job(id=name, task=task, priority=0, cores=1, attempts_max=1, queued_at=0.0, fence=1)
