"""BenchmarkJobRunner: runs selfplay or training on each GPU as a node would, and switches nets."""

import asyncio
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

from managers.jobs.gpu.allocator import FREE_BYTES_MIN, POLL_S, cuda_device_id
from managers.jobs.net_updater import LINK_FILE, repoint_symlink
from managers.jobs.node_context import JobNodeContext
from managers.machine.gpu_probe import Gpu
from managers.state.ports import Launcher
from managers.state.records.jobs import Job
from managers.state.records.tasks import SelfplayTask, Task, TrainingTask
from p2p.doctor.gpu.monitors import JobMonitor
from ringrift_core.jobs.spec import SelfplaySpec


class BenchmarkJobRunner:
    """The jobs of a GPU benchmark; call `stop` at the end."""

    def __init__(self, host: JobNodeContext, launcher: Launcher, gpus: Callable[[], tuple[Gpu, ...]]) -> None:
        """`gpus()` returns the GPUs to use, as last probed."""
        self.gpus = gpus
        self._host = host
        self._launcher = launcher
        self._monitors: list[JobMonitor] = []
        self._roomy_gpus = [
            gpu for gpu in gpus() if gpu.memory_free_bytes is None or gpu.memory_free_bytes >= FREE_BYTES_MIN
        ]
        self._readers: list[asyncio.Task[None]] = []

    async def start(self, task: SelfplayTask | TrainingTask, cores: int = 1) -> None:
        """Start a job on each GPU that has enough free memory for a node to use it."""
        for gpu in self._roomy_gpus:
            job = build_benchmark_job(f"{task.kind}-{gpu.index}", task)
            launch = await self._host.prepare_launch_request(job, cores, cuda_device_id(gpu), len(self.gpus()))
            if task.kind == "selfplay":  # compiling would stall it and change its memory during a measurement
                spec = SelfplaySpec.model_validate_json(launch.spec).model_copy(update={"may_compile": False})
                launch = replace(launch, spec=spec.model_dump_json().encode())
            self._monitors.append(JobMonitor(task.kind, await self._launcher.start(launch), gpu.uuid))
            self._readers.append(asyncio.create_task(self._monitors[-1].read_reports()))

    def jobs_on_gpu(self, kind: str) -> list[JobMonitor]:
        """The jobs of a kind, including those that have failed."""
        return [monitor for monitor in self._monitors if monitor.kind == kind]

    def running_selfplay(self) -> list[JobMonitor]:
        """The selfplay jobs that have not ended."""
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

    async def stop(self) -> None:
        """End all jobs."""
        stopping = self._monitors
        self._monitors = []
        await asyncio.gather(*(monitor.child.stop(0.0) for monitor in stopping))
        await asyncio.gather(*self._readers)


def build_benchmark_job(name: str, task: Task) -> Job:
    """Build the job record that a node would be assigned for a task."""
    return Job(id=name, task=task, priority=0, cores=1, attempts_max=1, queued_at=0.0, fence=1)
