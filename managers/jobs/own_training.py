"""BackgroundTraining: runs training that is not in the replicated state, such as distillation."""

import asyncio
import shutil
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import replace

from managers.jobs.gpu_grants import cuda_visible_devices
from managers.jobs.job_manager import JobManager
from managers.runtime.local_machine import LocalMachine
from managers.runtime.uncancelled import run_shielded
from managers.state.jobs import Job
from managers.state.ports import ExitCause, JobInputs, JobMessage, JobProcess, StateSource
from ringrift_core.errors import StorageError

CHECK_S = 1.0  # between two checks whether the training may continue


class BackgroundTraining:
    """Starts and watches such jobs; their names begin with OWN."""

    def __init__(self, jobs: JobManager, inputs: JobInputs, source: StateSource, machine: LocalMachine) -> None:
        self.jobs, self.source = jobs, source
        self._inputs, self._machine = inputs, machine

    @property
    def is_allowed(self) -> bool:
        """Whether this node may run such a job now."""
        state = self.source.state
        member = state.members.get(self.jobs.host.node)
        return not self._machine.unfit_message and state.halt is None and member is not None and not member.draining

    @asynccontextmanager
    async def reserve_job_folder(self, job: Job) -> AsyncIterator[None]:
        """Keep the shards and the folder of a job until the block ends."""
        folder = self.jobs.host.folder.job(job.id)
        self.jobs.background_trainings[job.id] = job
        try:
            await asyncio.to_thread(shutil.rmtree, folder, ignore_errors=True)  # left by a node that was killed
            yield
        finally:
            del self.jobs.background_trainings[job.id]
            await run_shielded(asyncio.to_thread(shutil.rmtree, folder, ignore_errors=True))

    async def run(self, job: Job, is_wanted: Callable[[], Awaitable[bool]]) -> JobMessage | None:
        """Run a job inside `reserve_job_folder`; RingriftError if it fails.

        Returns its `done` report, or None if it was stopped because it is no longer wanted or allowed.
        """
        work = asyncio.ensure_future(self._fetch_and_launch(job))
        try:
            while True:
                await asyncio.wait({work}, timeout=CHECK_S)
                if work.done():
                    return work.result()
                if not (await is_wanted() and self.is_allowed):
                    return None
        finally:
            work.cancel()
            await run_shielded(asyncio.wait({work}))

    async def _fetch_and_launch(self, job: Job) -> JobMessage | None:
        try:
            await self._inputs.fetch(job)
            gpus = await self.jobs.gpus.acquire(job.id, job.task)
            request = await self.jobs.host.prepare_launch(job, job.cores, cuda_visible_devices(gpus))
            child = await self.jobs.launcher.start(replace(request, is_background=True))
            try:
                return await self._wait_for_done_report(child)
            finally:
                await child.stop(self.jobs.stop_timeout_s)
        finally:
            self.jobs.gpus.release(job.id)

    async def _wait_for_done_report(self, child: JobProcess) -> JobMessage | None:
        done = None
        async for report in child.reports():
            self.jobs.gpus.handle_job_report(child.name, report)
            if report.get("event") == "done":
                done = report
        ending = await child.wait()
        if ending.error:
            raise StorageError(ending.error)
        return done if ending.cause is ExitCause.DONE else None
