"""LocalJobProcess: one job's process as the event loop sees it."""

import asyncio
import logging
import signal
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from contextlib import aclosing
from datetime import UTC, datetime
from typing import IO

from managers.jobs.local.exit_cause import StderrTail, classify_exit
from managers.jobs.local.process_group import ProcessExit, ProcessGroup, ProcessUsage
from managers.jobs.reports import (
    REPORT_BYTES_MAX,
    ActivityTracker,
    LineSplitter,
    ReportLogFormatter,
    ReportQueue,
    parse_report,
)
from managers.state.ports import ExitCause, JobExit, JobMessage, JobUsage, LaunchRequest
from ringrift_core.jobs.runtime.lifecycle import OUT_OF_MEMORY_EVENT

CHUNK_BYTES = 64 << 10  # size of one read from a pipe
PACE_S = 0.01  # pause after a full chunk: limits a job to 6 MB/s, so that it cannot keep the event loop busy
DRAIN_S = 10.0  # time to read the rest of the pipes after all processes have ended; the log's writer may be busy
REAP_S = 10.0  # how long processes may take to vanish after SIGKILL; one that hangs in a driver may take for ever
LINE_LOGGED_BYTES = 200  # how much is logged of a line that is too long to be a report

log = logging.getLogger(__name__)


class LocalJobProcess:
    """The `JobProcess` of a local job. Its launcher runs `monitor_until_exit` and sets `exited`."""

    def __init__(
        self,
        request: LaunchRequest,
        group: ProcessGroup,
        write: Callable[[bytes], Awaitable[None]],
        monotonic: Callable[[], float],
    ) -> None:
        """Wrap a process group that has just started. `write` appends to the job's log."""
        self.request = request
        self.group = group
        self.exited: asyncio.Future[ProcessExit] = asyncio.get_running_loop().create_future()
        self._ended: asyncio.Future[JobExit] = asyncio.get_running_loop().create_future()
        self._write = write
        self._monotonic = monotonic
        self._queue = ReportQueue()
        self._tail = StderrTail()
        self._formatter = ReportLogFormatter(request.kind)
        self._activity = ActivityTracker(monotonic())
        self._end_cause: tuple[ExitCause, str] | None = None  # why the node ended it, if it did
        self._usage = ProcessUsage(0, 0.0)
        self._reported_out_of_memory = False

    @property
    def name(self) -> str:
        """The job's name."""
        return self.request.name

    @property
    def pid(self) -> int:
        """The id of the job's first process."""
        return self.group.pid

    @property
    def is_ending(self) -> bool:
        """True once it is being ended, or has ended."""
        return self._end_cause is not None or self.exited.done()

    async def reports(self) -> AsyncIterator[JobMessage]:
        """Yield the job's reports in order until the process has ended. There can be only one reader."""
        while (report := await self._queue.get()) is not None:
            yield report

    async def wait(self) -> JobExit:
        """Wait until no process of the job is left, and return how it ended."""
        return await asyncio.shield(self._ended)

    async def stop(self, grace_s: float) -> None:
        """Send SIGTERM to the group, and SIGKILL after `grace_s`. Then wait at most REAP_S for it to end."""
        await self.terminate(ExitCause.STOPPED, "", grace_s)

    def usage(self) -> JobUsage:
        """Return memory and CPU time, as last sampled, and the time without a sign of work."""
        return JobUsage(self._usage.rss_bytes, self._usage.cpu_s, self._activity.silent_s(self._monotonic()))

    async def terminate(self, cause: ExitCause, reason: str, grace_s: float) -> None:
        """Stop the job's processes. The first cause that was given is the one in the job's JobExit."""
        if not self.is_ending:
            self._end_cause = cause, reason
        for signal_number, wait_s in ((signal.SIGTERM, grace_s), (signal.SIGKILL, REAP_S)):
            if wait_s > 0:
                self.group.signal(signal_number)
                await asyncio.wait([self._ended], timeout=wait_s)
            if self._ended.done():
                return
        log.error("job %s: process %d is still running after SIGKILL", self.name, self.pid)

    def record_usage(self, usage: ProcessUsage) -> None:
        """Store a sample. CPU time never falls, although a sample lacks that of some ended processes."""
        self._usage = ProcessUsage(usage.rss_bytes, max(usage.cpu_s, self._usage.cpu_s))

    async def monitor_until_exit(self, clear: Callable[[], Awaitable[None]]) -> None:
        """Read the job's output until it has ended, call `clear` to remove its record, then publish its JobExit."""
        readers = [asyncio.create_task(self._read_stdout()), asyncio.create_task(self._read_stderr())]
        try:
            process_exit = await self.exited
            self._queue.lift_limit()
            await asyncio.wait(readers, timeout=DRAIN_S)
        finally:
            self.group.signal(signal.SIGKILL)
            for reader in readers:
                reader.cancel()
            await asyncio.gather(*readers, return_exceptions=True)

        await clear()
        cpu_s = max(process_exit.cpu_s, self._usage.cpu_s)
        starved = process_exit.oom_killed or self._reported_out_of_memory
        self._publish_exit(classify_exit(process_exit.status, cpu_s, self._end_cause, self._tail, starved=starved))

    def publish_exit_if_missing(self) -> None:
        """Publish a JobExit when `monitor_until_exit` was cancelled or never ran, so that `wait` returns."""
        if not self._ended.done():
            cause = self._end_cause[0] if self._end_cause else ExitCause.KILLED
            error = "the node stopped before this job finished"
            self._publish_exit(JobExit(cause, None, None, error, self._usage.cpu_s))

    def _publish_exit(self, job_exit: JobExit) -> None:
        self.group.close()
        self._queue.close()
        self._ended.set_result(job_exit)

    async def _read_stdout(self) -> None:
        """Queue the reports on standard output, and write them and all other lines to the log."""
        lines = LineSplitter(REPORT_BYTES_MAX)
        async with aclosing(_read_pipe_chunks(self.group.stdout)) as chunks:
            async for chunk in chunks:
                log_text = bytearray()
                for line in lines.feed(chunk) if chunk else lines.flush():
                    if (report := parse_report(line)) is not None:
                        await self._enqueue_report(report)
                        log_text += self._formatter.format_line(report, self._monotonic(), datetime.now(UTC))
                    elif line.whole:
                        log_text += line.text + b"\n"
                    else:
                        log_text += line.text[:LINE_LOGGED_BYTES] + b"... [this line is too long]\n"
                if log_text:
                    await self._write(bytes(log_text))

    async def _enqueue_report(self, report: JobMessage) -> None:
        self._activity.record(report, self._monotonic())
        self._reported_out_of_memory |= report["event"] == OUT_OF_MEMORY_EVENT
        if self._queue.is_full:
            self._activity.set_blocked_on_reader(waiting=True, now=self._monotonic())
            await self._queue.put(report)
            self._activity.set_blocked_on_reader(waiting=False, now=self._monotonic())
        else:
            await self._queue.put(report)

    async def _read_stderr(self) -> None:
        """Copy standard error to the log, and keep its last lines for the JobExit."""
        async with aclosing(_read_pipe_chunks(self.group.stderr)) as chunks:
            async for chunk in chunks:
                self._tail.feed(chunk)
                if chunk:
                    await self._write(chunk)


async def _read_pipe_chunks(pipe: IO[bytes]) -> AsyncGenerator[bytes]:
    """Yield a pipe's output in chunks, then an empty chunk. Reads little more than the caller has consumed."""
    reader = asyncio.StreamReader(limit=CHUNK_BYTES)
    loop = asyncio.get_running_loop()
    transport, _ = await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), pipe)
    try:
        while chunk := await reader.read(CHUNK_BYTES):
            yield chunk
            if len(chunk) == CHUNK_BYTES:
                await asyncio.sleep(PACE_S)
        yield b""
    finally:
        transport.close()
