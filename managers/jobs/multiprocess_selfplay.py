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
    """What each process of a job runs on a node that grants it this many cores; the first has the name of the job."""
    if process_count(job) == 1:
        return [job.model_copy(update={"cores": cores})]
    names = [job.id, *(f"{job.id}{PROCESS_SEPARATOR}{number}" for number in range(2, cores + 1))]
    return [job.model_copy(update={"id": name, "cores": 1}) for name in names]


class MultiprocessSelfplayJob:
    """One JobProcess that consists of several processes."""

    def __init__(self, children: Sequence[JobProcess], grace_s: float) -> None:
        """`grace_s` is how long the others may take to end after the first has."""
        self._children = tuple(children)
        self._grace_s = grace_s
        self._first_ended: JobProcess | None = None
        self._totals: dict[str, JobMessage] = {}  # the latest of each process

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
        """Yield the reports of all processes as they come, with the totals of the whole team."""
        streams = {child: child.reports() for child in self._children}
        reading = {asyncio.ensure_future(anext(stream, None)): child for child, stream in streams.items()}
        stopping = list[asyncio.Future[None]]()
        try:
            while reading:
                done, _ = await asyncio.wait(reading, return_when=asyncio.FIRST_COMPLETED)
                for read in done:
                    child, report = reading.pop(read), read.result()
                    if report is not None:
                        reading[asyncio.ensure_future(anext(streams[child], None))] = child
                        yield self._with_summed_totals(child, report)
                    elif self._first_ended is None:
                        self._first_ended = child
                        stopping.append(asyncio.ensure_future(self.stop(self._grace_s)))
            await asyncio.gather(*stopping)
        finally:
            for read in reading:
                read.cancel()
            for stop in stopping:
                stop.cancel()

    async def wait(self) -> JobExit:
        """Wait until all processes have ended; return how the first of them ended, with the CPU time of all."""
        exits = await asyncio.gather(*(child.wait() for child in self._children))
        first = exits[self._children.index(self.first_ended)]
        return replace(first, cpu_s=sum(it.cpu_s for it in exits))

    async def stop(self, grace_s: float) -> None:
        """Stop all processes at the same time."""
        await asyncio.gather(*(child.stop(grace_s) for child in self._children))

    def usage(self) -> JobUsage:
        """The memory and CPU time of all processes, and the longest silence."""
        usages = [child.usage() for child in self._children]
        rss_bytes = sum(it.rss_bytes for it in usages)
        cpu_s = sum(it.cpu_s for it in usages)
        return JobUsage(rss_bytes, cpu_s, max(it.silent_s for it in usages))

    def _with_summed_totals(self, child: JobProcess, report: JobMessage) -> JobMessage:
        sums: JobMessage = {}
        if report.get("event") in SUMMED_EVENTS:
            self._totals[child.name] = report
            for key in (key for key, value in report.items() if type(value) is int):
                sums[key] = sum(value for it in self._totals.values() if type(value := it.get(key)) is int)
        return {**report, **sums, PROCESS_KEY: child.name}
