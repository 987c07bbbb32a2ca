"""MultiprocessSelfplayJob: the processes of a multi-core selfplay job, which the JobManager treats as one child.

They end together: when one ends, the others are stopped, and its exit reason becomes the job's.
"""

import asyncio
from collections.abc import AsyncIterator, Sequence
from dataclasses import replace

from managers.deciders.scheduling.teams import process_count
from managers.state.ports import JobExit, JobMessage, JobProcess, JobUsage
from managers.state.records.jobs import Job

PROCESS_KEY = "process"  # key of a report: the name of the process that made it
PROCESS_SEPARATOR = "."  # between the name of a job and the number of a process
SUMMED_EVENTS = frozenset({"progress", "done"})  # reports whose numbers are added up


def split_into_processes(job: Job, cores: int) -> list[Job]:
    """Return one copy of a job for each of its processes, given its cores. The first keeps the job's name."""
    if process_count(job) == 1:
        return [job.model_copy(update={"cores": cores})]
    names = [job.id, *(f"{job.id}{PROCESS_SEPARATOR}{number}" for number in range(2, cores + 1))]
    return [job.model_copy(update={"id": name, "cores": 1}) for name in names]


class MultiprocessSelfplayJob:
    """One JobProcess that consists of several processes."""

    def __init__(self, children: Sequence[JobProcess], grace_s: float) -> None:
        """Combine running processes. Once one has ended, the others get `grace_s` to end."""
        self._children = tuple(children)
        self._grace_s = grace_s
        self._first_ended: JobProcess | None = None
        self._totals: dict[str, JobMessage] = {}  # each process's latest report with totals

    @property
    def name(self) -> str:
        """The name of the job."""
        return self._children[0].name

    @property
    def pid(self) -> int:
        """The id of the first process."""
        return self._children[0].pid

    @property
    def first_ended(self) -> JobProcess:
        """The process whose end has stopped the others."""
        return self._first_ended or self._children[0]

    async def reports(self) -> AsyncIterator[JobMessage]:
        """Yield the reports of all processes as they come, with their counts summed over all processes."""
        streams = {child: child.reports() for child in self._children}
        pending_reads = {asyncio.ensure_future(anext(stream, None)): child for child, stream in streams.items()}
        stop_tasks = list[asyncio.Future[None]]()
        try:
            while pending_reads:
                done, _ = await asyncio.wait(pending_reads, return_when=asyncio.FIRST_COMPLETED)
                for read in done:
                    child = pending_reads.pop(read)
                    report = read.result()
                    if report is not None:
                        pending_reads[asyncio.ensure_future(anext(streams[child], None))] = child
                        yield self._with_summed_totals(child, report)
                    elif self._first_ended is None:
                        self._first_ended = child
                        stop_tasks.append(asyncio.ensure_future(self.stop(self._grace_s)))
            await asyncio.gather(*stop_tasks)
        finally:
            for read in pending_reads:
                read.cancel()
            for stop in stop_tasks:
                stop.cancel()

    async def wait(self) -> JobExit:
        """Wait until all processes have ended, and return how the first of them ended, with the CPU time of all."""
        exits = await asyncio.gather(*(child.wait() for child in self._children))
        first = exits[self._children.index(self.first_ended)]
        return replace(first, cpu_s=sum(job_exit.cpu_s for job_exit in exits))

    async def stop(self, grace_s: float) -> None:
        """Stop all processes at the same time."""
        await asyncio.gather(*(child.stop(grace_s) for child in self._children))

    def usage(self) -> JobUsage:
        """Return the memory and CPU time of all processes, and the longest silence."""
        usages = [child.usage() for child in self._children]
        rss_bytes = sum(usage.rss_bytes for usage in usages)
        cpu_s = sum(usage.cpu_s for usage in usages)
        return JobUsage(rss_bytes, cpu_s, max(usage.silent_s for usage in usages))

    def _with_summed_totals(self, child: JobProcess, report: JobMessage) -> JobMessage:
        sums: JobMessage = {}
        if report.get("event") in SUMMED_EVENTS:
            self._totals[child.name] = report
            count_keys = [key for key, value in report.items() if type(value) is int]
            for key in count_keys:
                values = [latest_report.get(key) for latest_report in self._totals.values()]
                sums[key] = sum(value for value in values if type(value) is int)
        return {**report, **sums, PROCESS_KEY: child.name}
