"""LocalLauncher: runs jobs as child processes of this node.

Rules of this file: the event loop starts no process, waits for none and touches no disk. One writer thread starts
processes and writes files. It lives as long as the launcher, because the kernel terminates jobs along with the thread
that started them (ringrift_core/jobs/runtime/lifecycle.py). One thread per job waits for it to exit, and
one more samples memory and CPU time.
"""

import asyncio
import logging
import secrets
import signal
import sys
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from types import TracebackType
from typing import Self

from managers.jobs.fork_server.client import ForkServerClient
from managers.jobs.fork_server.protocol import FORKABLE_COMMAND
from managers.jobs.job_log import RotatingJobLog, prune_old_logs
from managers.jobs.local import orphans
from managers.jobs.local.environment import build_job_environment
from managers.jobs.local.exit_cause import hang_message, memory_limit_message
from managers.jobs.local.job_process import REAP_S, LocalJobProcess
from managers.jobs.local.process_group import OomKillDetector, ProcessGroup, ProcessUsage, sample_job_usage
from managers.machine.hardware import read_boot_id
from managers.state.ports import ExitCause, LaunchError, LaunchRequest, LeftoverJob
from ringrift_core.config.environment import copy_environment
from ringrift_core.config.schema import Settings
from ringrift_core.errors import InvariantError, PreconditionError, StorageError
from ringrift_core.storage import make_folder, write_atomic

JOB_COMMAND = FORKABLE_COMMAND  # the path of the spec is appended
SLURM_COMMAND = (sys.executable, "-P", "-m", "managers.jobs.slurm_job")  # the same job on another machine
SAMPLE_S_MAX = 30.0  # timeout of one sample of all processes; /proc responds in milliseconds

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class WatchdogAndLogSettings:
    """How jobs are watched and logged."""

    # A job is stopped after this long without activity. Compiling all kernels on a busy machine takes minutes.
    hang_s: float = 300.0
    stop_s: float = 15.0  # delay between SIGTERM and SIGKILL when the launcher itself ends a job
    sample_s: float = 2.0  # interval between samples of memory and CPU time
    log_bytes_max: int = 2 << 20  # size limit of one job's log
    logs_max: int = 500  # how many log files are kept; the oldest are removed first


def job_command(settings: Settings) -> tuple[str, ...]:
    """Return the command that runs a job here or through Slurm, without the path of the spec."""
    return (*SLURM_COMMAND, *settings.slurm.options) if settings.uses_slurm else JOB_COMMAND


class LocalLauncher:
    """Starts jobs on this machine, within an `async with` that ends them. See `managers.state.ports.Launcher`."""

    def __init__(
        self,
        jobs_folder: Path,
        log_folder: Path,
        settings: WatchdogAndLogSettings | None = None,
        *,
        command: Sequence[str] = JOB_COMMAND,
        environment: Mapping[str, str] | None = None,
        monotonic: Callable[[], float] = time.monotonic,
        get_hang_s: Callable[[], float] | None = None,
        fork_client: ForkServerClient | None = None,
    ) -> None:
        """Create a launcher, which `async with` starts.

        `jobs_folder` holds one folder per job. `command` starts a job, with the path of its spec appended. `get_hang_s`
        replaces `settings.hang_s` with a limit that may change while jobs run. With a `fork_client`, jobs are forks of
        its server whenever that is ready.
        """
        self._jobs_folder = jobs_folder
        self._log_folder = log_folder
        self._settings = settings or WatchdogAndLogSettings()
        self._get_hang_s = get_hang_s or (lambda: self._settings.hang_s)
        self._command = tuple(command)
        self._environment = environment if environment is not None else copy_environment()
        self._monotonic = monotonic
        self._fork_client = fork_client
        self._oom_detector = OomKillDetector()
        self._children: dict[str, LocalJobProcess] = {}
        self._starting: set[str] = set()
        self._open = False
        self._writer = ThreadPoolExecutor(1, thread_name_prefix="launcher-writer")
        self._sampler = ThreadPoolExecutor(1, thread_name_prefix="launcher-sampler")
        self._tasks = asyncio.TaskGroup()
        self._periodic_tasks: list[asyncio.Task[None]] = []

    async def __aenter__(self) -> Self:
        await self._tasks.__aenter__()
        self._periodic_tasks.append(self._tasks.create_task(self._run_watchdog(), name="launcher-watch"))
        if self._fork_client is not None:
            maintenance = self._maintain_fork_server(self._fork_client)
            self._periodic_tasks.append(self._tasks.create_task(maintenance, name="launcher-fork-server"))
        self._open = True
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._open = False
        try:
            await asyncio.gather(*(child.stop(self._settings.stop_s) for child in self._children.values()))
            if self._fork_client is not None:
                stopping = asyncio.wrap_future(self._writer.submit(self._fork_client.stop))
                await asyncio.wait([stopping], timeout=REAP_S)
        finally:
            for child in self._children.values():  # jobs that did not stop, or all jobs after a cancellation
                child.group.signal(signal.SIGKILL)
                child.exited.cancel()
            for task in self._periodic_tasks:
                task.cancel()
            try:
                await self._tasks.__aexit__(kind, error, trace)
            finally:
                for child in self._children.values():  # jobs whose monitors were cancelled before they began
                    child.publish_exit_if_missing()
                if self._fork_client is not None:  # a cancellation may have skipped the call above
                    self._writer.submit(self._fork_client.stop)
                self._writer.shutdown(wait=False)
                self._sampler.shutdown(wait=False, cancel_futures=True)

    async def start(self, order: LaunchRequest) -> LocalJobProcess:
        """Start a job. See `managers.state.ports.Launcher.start`."""
        if order.folder.parent != self._jobs_folder:
            raise InvariantError(f"job {order.name}: {order.folder} is not in {self._jobs_folder}")
        if order.name in self._starting or order.name in self._children:
            raise PreconditionError(f"job {order.name} is already running here: stop it first")
        if any(order.folder == child.request.folder for child in self._children.values()):
            raise PreconditionError(f"job {order.name}: another job is running in {order.folder}")

        self._starting.add(order.name)
        try:
            job_log = RotatingJobLog(self._log_folder / f"{order.name}.log", self._settings.log_bytes_max)
            group = await self._spawn_in_io_thread(partial(self._spawn, order, job_log))
            return self._register_child(order, group, job_log)
        finally:
            self._starting.discard(order.name)

    async def sweep(self) -> list[LeftoverJob]:
        """End leftover processes of this node's earlier sessions.

        Raises PreconditionError if jobs of this session run.
        """
        if self._children or self._starting:
            raise PreconditionError(
                "cannot clean up leftover processes while jobs are running: call sweep before starting the first job"
            )
        return await self._run_in_io_thread(self._kill_orphans_blocking)

    def _kill_orphans_blocking(self) -> list[LeftoverJob]:
        try:
            folders = sorted(folder for folder in self._jobs_folder.iterdir() if folder.is_dir())
        except FileNotFoundError:
            return []
        except OSError as error:
            raise StorageError(f"cannot be read ({error.strerror})", path=self._jobs_folder) from error
        return orphans.kill_orphaned_jobs(folders, self._settings.stop_s)

    async def _spawn_in_io_thread(self, spawn: Callable[[], ProcessGroup]) -> ProcessGroup:
        """Start a process in the writer thread. It is killed again when the caller is cancelled meanwhile."""
        if not self._open:
            raise InvariantError("the launcher is not running")
        spawning = self._writer.submit(spawn)
        try:
            return await asyncio.wrap_future(spawning)
        except asyncio.CancelledError:
            if not spawning.cancel():
                threading.Thread(target=_kill_cancelled_spawn, args=(spawning,), name="launcher-abandon").start()
            raise

    def _spawn(self, request: LaunchRequest, job_log: RotatingJobLog) -> ProcessGroup:
        """Start a job's process.

        Runs in the writer thread. The record is written first, so that the next session finds the process whenever this
        node is killed.
        """
        self._oom_detector.poll()
        mark = secrets.token_hex(16)
        environment = build_job_environment(self._environment, request, mark)
        make_folder(request.folder)
        for leftover in orphans.kill_orphaned_jobs([request.folder], self._settings.stop_s):
            if not leftover.ended:
                raise LaunchError(
                    f"job {request.name}: processes {leftover.pids} of an earlier attempt cannot be stopped"
                )

        spec = request.folder / orphans.SPEC_FILE
        name = request.name
        fence = request.fence
        record = orphans.JobPidRecord(name=name, fence=fence, mark=mark, spec=str(spec), boot_id=read_boot_id())
        write_atomic(spec, request.spec)
        orphans.write_pid_record(request.folder, record)
        prune_old_logs(self._log_folder, self._settings.logs_max)
        job_log.write(f"[fence {request.fence}]\n".encode())

        fork = None if self._fork_client is None else self._fork_client.fork(str(spec), environment)
        try:
            group = ProcessGroup([*self._command, str(spec)], environment, fork)
        except LaunchError:
            orphans.remove_pid_record(request.folder)
            raise
        with suppress(StorageError):  # the disk is full: the process can still be found by its mark
            orphans.write_pid_record(request.folder, orphans.add_pid_to_record(record, group.pid))
        return group

    def _register_child(self, request: LaunchRequest, group: ProcessGroup, job_log: RotatingJobLog) -> LocalJobProcess:
        async def write(content: bytes) -> None:
            await self._run_in_io_thread(partial(job_log.write, content))

        child = LocalJobProcess(request, group, write, self._monotonic)
        reaper_args = (child, self._oom_detector, asyncio.get_running_loop())
        reaper = threading.Thread(target=_reap_child, args=reaper_args, name=f"reap-{request.name}", daemon=True)
        try:
            reaper.start()
        except RuntimeError:
            group.signal(signal.SIGKILL)
            self._writer.submit(group.wait)
            child.publish_exit_if_missing()
            raise LaunchError(f"job {request.name}: cannot start a thread; run fewer jobs here") from None

        if not self._open:  # the launcher was closed while this job was started
            group.signal(signal.SIGKILL)
            child.publish_exit_if_missing()
            raise InvariantError("the launcher is not running")
        self._children[request.name] = child
        self._tasks.create_task(self._monitor_child(child), name=f"job-{request.name}")
        return child

    async def _monitor_child(self, child: LocalJobProcess) -> None:
        remove_record = partial(orphans.remove_pid_record, child.request.folder)
        try:
            await child.monitor_until_exit(partial(self._run_in_io_thread, remove_record))
        finally:
            child.publish_exit_if_missing()
            del self._children[child.name]  # remove it before the tasks that wait for its end resume

    async def _maintain_fork_server(self, client: ForkServerClient) -> None:
        while self._open:
            await self._run_in_io_thread(partial(client.maintain, has_jobs=bool(self._children)))
            await asyncio.sleep(self._settings.sample_s)

    async def _run_watchdog(self) -> None:
        """End jobs that take too much memory or show no sign of work."""
        while True:
            await asyncio.sleep(self._settings.sample_s)
            watched = {child.pid: child for child in self._children.values() if not child.is_ending}
            if not watched:
                continue
            for pid, usage in (await self._sample_usage(list(watched))).items():
                watched[pid].record_usage(usage)
            for child in watched.values():
                self._enforce_limits(child)

    async def _sample_usage(self, pids: list[int]) -> dict[int, ProcessUsage]:
        sampling = asyncio.get_running_loop().run_in_executor(self._sampler, self._sample_usage_blocking, pids)
        try:
            async with asyncio.timeout(SAMPLE_S_MAX):
                return await sampling
        except TimeoutError:
            log.error("job processes could not be checked for %.0f s", SAMPLE_S_MAX)  # noqa: TRY400
            return {}

    def _sample_usage_blocking(self, pids: list[int]) -> dict[int, ProcessUsage]:
        self._oom_detector.poll()
        return sample_job_usage(pids)

    def _enforce_limits(self, child: LocalJobProcess) -> None:
        if child.is_ending:
            return
        usage = child.usage()
        max_bytes = child.request.memory_bytes_max
        hang_s = self._get_hang_s()
        if max_bytes is not None and usage.rss_bytes > max_bytes:
            reason = memory_limit_message(child.request.kind, usage.rss_bytes, max_bytes)
            self._tasks.create_task(child.terminate(ExitCause.MEMORY, reason, 0.0))
        elif usage.silent_s > hang_s:
            self._tasks.create_task(child.terminate(ExitCause.HANG, hang_message(hang_s), self._settings.stop_s))

    async def _run_in_io_thread[T](self, work: Callable[[], T]) -> T:
        return await asyncio.get_running_loop().run_in_executor(self._writer, work)


def _reap_child(child: LocalJobProcess, oom_detector: OomKillDetector, loop: asyncio.AbstractEventLoop) -> None:
    """Wait for a job's process and pass its exit to the event loop. Runs in a separate thread."""
    process_exit = child.group.wait()
    process_exit = replace(
        process_exit, oom_killed=process_exit.status == -signal.SIGKILL and oom_detector.has_recent_kill()
    )

    def publish_exit() -> None:
        if not child.exited.done():
            child.exited.set_result(process_exit)

    with suppress(RuntimeError):  # the loop has ended
        loop.call_soon_threadsafe(publish_exit)


def _kill_cancelled_spawn(spawning: "Future[ProcessGroup]") -> None:
    """Kill a process whose start was cancelled, once it has started. Runs in a separate thread."""
    if spawning.exception() is None:
        group = spawning.result()
        group.signal(signal.SIGKILL)
        group.wait()
        group.close()
