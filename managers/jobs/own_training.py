"""OwnTraining: runs training that is not in the replicated state: a small net, a larger one, or help with a run."""

import asyncio
import shutil
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager

from managers.deciders.gpu_slots import devices_of
from managers.jobs.gpu_grants import names_of
from managers.jobs.job_manager import UNCHANGED, JobManager
from managers.runtime.local_machine import LocalMachine
from managers.runtime.uncancelled import uncancelled
from managers.state.jobs import Job
from managers.state.ports import Child, EndCause, JobInputs, LaunchError, Report, StateSource
from ringrift_core.errors import StorageError

CHECK_S = 1.0  # between two checks whether the training may continue


class OwnTraining:
    """Starts and watches such jobs; their names begin with OWN."""

    def __init__(self, jobs: JobManager, inputs: JobInputs, source: StateSource, machine: LocalMachine) -> None:
        self.jobs, self.source = jobs, source
        self._inputs, self._machine = inputs, machine

    @property
    def is_allowed(self) -> bool:
        """Whether this node may run such a job now."""
        state = self.source.state
        member = state.members.get(self.jobs.host.node)
        return not self._machine.unfit and state.halt is None and member is not None and not member.draining

    @asynccontextmanager
    async def folder_for(self, job: Job) -> AsyncIterator[None]:
        """Keep the shards and the folder of a job until the block ends."""
        folder = self.jobs.host.folder.job(job.id)
        self.jobs.own_trainings[job.id] = job
        try:
            await asyncio.to_thread(shutil.rmtree, folder, ignore_errors=True)  # left by a node that was killed
            yield
        finally:
            del self.jobs.own_trainings[job.id]
            await uncancelled(asyncio.to_thread(shutil.rmtree, folder, ignore_errors=True))

    async def run(
        self,
        job: Job,
        is_wanted: Callable[[], Awaitable[bool]],
        changes: Mapping[str, object] = UNCHANGED,
        on_report: Callable[[Report], None] = lambda _: None,
        *,
        needs_gpu: bool = False,
    ) -> Report | None:
        """Run a job inside `folder_for`, with `changes` to its spec; RingriftError if it fails.

        Returns its `done` report, or None if it was stopped because it is no longer wanted or allowed.
        With `needs_gpu`, a machine whose GPUs are all taken does not fall back to its cores.
        """
        work = asyncio.ensure_future(self._work(job, changes, on_report, needs_gpu=needs_gpu))
        try:
            while True:
                await asyncio.wait({work}, timeout=CHECK_S)
                if work.done():
                    return work.result()
                if not (await is_wanted() and self.is_allowed):
                    return None
        finally:
            work.cancel()
            await uncancelled(asyncio.wait({work}))

    async def _work(
        self, job: Job, changes: Mapping[str, object], on_report: Callable[[Report], None], *, needs_gpu: bool
    ) -> Report | None:
        gpus = self.jobs.gpus.take(job.id, job.kind, devices_of(job.task))
        try:
            if needs_gpu and not gpus and self.jobs.gpus.devices():
                raise LaunchError("no GPU is available")
            await self._inputs.fetch(job)
            child = await self.jobs.launcher.start(await self.jobs.host.order(job, job.cores, names_of(gpus), changes))
            try:
                return await self._attend(child, on_report)
            finally:
                await child.stop(self.jobs.stop_s)
        finally:
            self.jobs.gpus.give_back(job.id)

    async def _attend(self, child: Child, on_report: Callable[[Report], None]) -> Report | None:
        done = None
        async for report in child.reports():
            self.jobs.gpus.check_report(child.name, report)
            on_report(report)
            if report.get("event") == "done":
                done = report
        ending = await child.wait()
        if ending.error:
            raise StorageError(ending.error)
        return done if ending.cause is EndCause.DONE else None
