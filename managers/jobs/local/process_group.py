"""Starts, signals, samples and reaps the processes of one job, and detects kills by the OOM killer.

Linux and macOS. A process belongs to a job by its group, by its ancestors, or by the mark in its environment, which
children inherit even into a session of their own. No other process is ever touched.

Both the OOM killer and people use SIGKILL. The kernel counts its kills, but not per process, so timing attributes them.
"""

import errno
import math
import os
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import IO

import psutil

from managers.runtime.child_processes import ChildProcess, start_child
from managers.state.ports import LaunchError, LaunchMemoryError
from ringrift_core.system.resources import oom_kill_count

JOB_MARK_VAR = "RINGRIFT_JOB_MARK"  # environment variable of a job's processes
POLL_S = 0.1  # polling interval on systems that cannot wait for a process without reaping it
END_POLL_S = 0.02  # polling interval for processes that are being ended
ROUND_S = 1.0  # how long the processes of one round may take to end
ROUNDS = 5  # how often to look again, since a job may start processes while others are being ended
OOM_RECENT_S = 10.0  # a process with much memory takes seconds to end
STAT_PREFIX_BYTES = 256  # of /proc/PID/stat, which begins with the pid, the name, the state and the parent


@dataclass(frozen=True, slots=True)
class ProcessExit:
    """How a process has ended."""

    status: int  # the exit code, or minus the signal
    cpu_s: float  # includes the children that it waited for
    oom_killed: bool = False  # the kernel has ended it for lack of memory


@dataclass(frozen=True, slots=True)
class ProcessUsage:
    """Memory and CPU time of a job's processes."""

    rss_bytes: int
    cpu_s: float


@dataclass(slots=True)
class AdoptedProcess:
    """A child of this process that a fork server has started. The fields are those of `subprocess.Popen`."""

    pid: int
    stdout: IO[bytes]
    stderr: IO[bytes]
    returncode: int | None = None


class ProcessGroup:
    """A child process that leads a process group. Call `wait` exactly once, in a separate thread."""

    def __init__(
        self, arguments: Sequence[str], environment: Mapping[str, str], adopted: AdoptedProcess | None = None
    ) -> None:
        """Start the process with pipes for its output, unless it is already running as `adopted`.

        Raises LaunchError if that is not possible. The calling thread must outlive the process: the kernel may signal a
        child when the thread that started it ends.
        """
        self._mark = environment[JOB_MARK_VAR]
        self._lock = threading.Lock()
        self._reaped = False
        self._leader = adopted or _start_group_leader(arguments, environment)
        assert self._leader.stdout is not None and self._leader.stderr is not None  # noqa: PT018
        self.pid = self._leader.pid
        self.stdout = self._leader.stdout
        self.stderr = self._leader.stderr

    def signal(self, number: int) -> None:
        """Send a signal to the whole group. Nothing happens when it has ended. Never blocks."""
        with self._lock:
            if not self._reaped:
                with suppress(ProcessLookupError, PermissionError):  # macOS refuses where only zombies are left
                    os.killpg(self.pid, number)

    def wait(self) -> ProcessExit:
        """Wait until the first process has exited, stop the others, then reap it.

        It stays a zombie until the others have ended, so that its id is not used again.
        """
        os.waitid(os.P_PID, self.pid, os.WEXITED | os.WNOWAIT)
        kill_env_marked_processes({self._mark})
        self.signal(signal.SIGKILL)
        while (process_exit := self._reap()) is None:
            time.sleep(POLL_S)
        return process_exit

    def _reap(self) -> ProcessExit | None:
        with self._lock:
            pid, status, usage = os.wait4(self.pid, os.WNOHANG)
            if not pid:
                return None
            self._reaped = True
        self._leader.returncode = os.waitstatus_to_exitcode(status)
        return ProcessExit(self._leader.returncode, usage.ru_utime + usage.ru_stime)

    def close(self) -> None:
        """Close this side of the pipes, once nothing reads from them."""
        self.stdout.close()
        self.stderr.close()


def _start_group_leader(arguments: Sequence[str], environment: Mapping[str, str]) -> ChildProcess:
    try:
        return start_child(
            arguments,
            is_worker=True,
            variables=environment,
            inherit=False,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            # A new group but not a new session, in which nice would have no effect
            # (ringrift_core/system/cpu_priority.py).
            process_group=0,
        )
    except OSError as error:
        reason = f"{arguments[0]}: cannot be started ({error.strerror}); run fewer jobs here"
        if error.errno == errno.ENOMEM:
            raise LaunchMemoryError(f"out of memory: {reason}") from error
        raise LaunchError(reason) from error


def kill_env_marked_processes(marks: set[str]) -> None:
    """SIGKILL every process with one of these marks, such as the ranks of torchrun, which lead their own groups."""
    for _ in range(ROUNDS):
        processes = [process for process, mark in iter_env_marked_processes() if mark in marks]
        for process in processes:
            with suppress(psutil.Error):
                process.kill()
        if not processes:
            return
        wait_for_exit(processes, ROUND_S)


def wait_for_exit(processes: Sequence[psutil.Process], timeout_s: float) -> None:
    """Wait up to `timeout_s` for processes to end. Zombies count as ended, since they may never be reaped."""
    deadline = time.monotonic() + timeout_s
    while any(_is_alive(process) for process in processes) and time.monotonic() < deadline:
        time.sleep(END_POLL_S)


def _is_alive(process: psutil.Process) -> bool:
    try:
        zombie = process.status() == psutil.STATUS_ZOMBIE
    except psutil.Error:
        return False
    if zombie:
        with suppress(ChildProcessError):  # it is our child when we are the first process of a container
            os.waitpid(process.pid, os.WNOHANG)
    return not zombie and process.is_running()


def iter_env_marked_processes() -> Iterator[tuple[psutil.Process, str]]:
    """Yield each live process that has a job's mark, together with the mark. This process is left out."""
    for pid in psutil.pids():
        with suppress(psutil.Error, OSError):
            process = psutil.Process(pid)
            mark = process.environ().get(JOB_MARK_VAR)
            if mark and pid != os.getpid() and process.status() != psutil.STATUS_ZOMBIE:
                yield process, mark


def sample_job_usage(leaders: Sequence[int]) -> dict[int, ProcessUsage]:
    """Measure the memory and CPU time of jobs, which are identified by the pids of their group leaders.

    Reads no memory of the processes (command lines, environments), because a stuck process can block that.
    """
    process_table = []
    for pid in psutil.pids():
        with suppress(psutil.Error, OSError, ValueError):  # the status of a process that is ending can be empty
            process_table.append((pid, _read_parent_pid(pid), os.getpgid(pid)))
    return {leader: _sum_usage(find_job_pids(leader, process_table)) for leader in leaders}


def _read_parent_pid(pid: int) -> int:
    """Return a process's parent. On Linux psutil would parse its status three times, for each process of the host."""
    if not psutil.LINUX:
        return int(psutil.Process(pid).ppid())
    with open(f"/proc/{pid}/stat", "rb", buffering=0) as file:
        status = file.read(STAT_PREFIX_BYTES)
    _, _, text_after_name = status.rpartition(b")")  # the name may contain spaces and parentheses
    _state, parent, _rest = text_after_name.split(maxsplit=2)
    return int(parent)


def find_job_pids(leader: int, rows: Iterable[tuple[int, int, int]]) -> set[int]:
    """Return the pids of a job's process group and all its descendants. `rows` has (pid, parent, group) tuples."""
    children: dict[int, list[int]] = {}
    job_pids = {leader}
    for pid, parent, group in rows:
        children.setdefault(parent, []).append(pid)
        if group == leader:
            job_pids.add(pid)

    unvisited_pids = list(job_pids)
    while unvisited_pids:
        for child in children.get(unvisited_pids.pop(), ()):
            if child not in job_pids:
                job_pids.add(child)
                unvisited_pids.append(child)
    return job_pids


def _sum_usage(pids: Iterable[int]) -> ProcessUsage:
    rss_bytes = 0
    cpu_s = 0.0
    for pid in pids:
        with suppress(psutil.Error, OSError):
            process = psutil.Process(pid)
            rss_bytes += process.memory_info().rss
            times = process.cpu_times()
            cpu_s += times.user + times.system + times.children_user + times.children_system
    return ProcessUsage(rss_bytes, cpu_s)


class OomKillDetector:
    """Watches the kernel's kill count; poll often, to know when it rose. Reads files: not for the event loop."""

    def __init__(
        self, count: Callable[[], int] = oom_kill_count, monotonic: Callable[[], float] = time.monotonic
    ) -> None:
        self._count = count
        self._monotonic = monotonic
        self._known: int | None = None
        self._rose_at = -math.inf

    def poll(self) -> None:
        """Notice whether the count has risen since the last poll."""
        count = self._count()
        if self._known is not None and count > self._known:
            self._rose_at = self._monotonic()
        self._known = count

    def has_recent_kill(self) -> bool:
        """Return whether the kernel has ended a process for lack of memory within OOM_RECENT_S."""
        self.poll()
        return self._monotonic() - self._rose_at < OOM_RECENT_S
