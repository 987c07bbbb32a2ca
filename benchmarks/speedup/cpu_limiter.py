"""Measures the CPU time of the nodes' processes, and holds them to their budgets with SIGSTOP and SIGCONT."""

import os
import signal
import time
from collections import defaultdict
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field
from threading import Event, Lock
from typing import Self

import psutil

from benchmarks.speedup.cpu_budget import CpuBudget

TICK_S = 0.05  # the real time between two decisions, and so the longest that a thread runs at the host's speed
ITEMISE_S = 0.005  # a process is charged once it has used this much; reading all threads of an idle daemon is costly
RUNNABLE_STATES = (b"R", b"T")  # running or waiting for a core, and suspended


@dataclass(frozen=True, slots=True)
class NodeUsage:
    """The CPU time of a node in an interval."""

    used_s: Mapping[int, float]  # by process
    missed_s: float


class CpuLimiter:
    """Limits nodes from a background thread until its block ends."""

    def __init__(self, cores_by_pid: Mapping[int, int], factor: float, *, only_measure: bool = False) -> None:
        """`cores_by_pid` has the first process of each node, which must lead a session."""
        self._nodes = {pid: _Node(CpuBudget(cores)) for pid, cores in cores_by_pid.items()}
        self._factor = factor
        self._only_measure = only_measure
        self._seen_pids: set[int] = set()
        self._lock = Lock()
        self._closing = Event()

    def __enter__(self) -> Self:
        self._adopt_new_processes()
        for node in self._nodes.values():
            node.read_usage()  # earlier CPU time is free
        self._executor = ThreadPoolExecutor(1)
        self._loop = self._executor.submit(self._run)
        return self

    def __exit__(self, *_: object) -> None:
        self._closing.set()
        self._executor.shutdown()
        for node in self._nodes.values():
            for process in node.processes.values():
                with suppress(ProcessLookupError):
                    process.set_running(running=True)

    def take_usage(self, pid: int) -> NodeUsage:
        """Return a node's usage since the previous call. Raises the background thread's error if it has failed."""
        if self._loop.done():
            self._loop.result()
        node = self._nodes[pid]
        with self._lock:
            usage = NodeUsage(dict(node.used_s), node.budget.missed_s)
            node.used_s.clear()
            node.budget.missed_s = 0.0
        return usage

    def _run(self) -> None:
        previous_at = time.monotonic()
        while not self._closing.wait(TICK_S):
            now = time.monotonic()
            self._adopt_new_processes()
            with self._lock:
                for node in self._nodes.values():
                    node.charge((now - previous_at) / self._factor)
                    if not self._only_measure:
                        node.enforce()
            previous_at = now

    def _adopt_new_processes(self) -> None:
        pids = set(psutil.pids())
        for pid in sorted(pids - self._seen_pids):
            with suppress(ProcessLookupError, psutil.NoSuchProcess):
                session = os.getsid(pid)
                parent = psutil.Process(pid).ppid()
                for first_pid, node in self._nodes.items():
                    if session == first_pid or parent in node.processes:
                        node.processes[pid] = _Process(pid)
        self._seen_pids = pids


@dataclass(slots=True)
class _Process:
    """A process of a node. Its methods raise OSError once it has ended."""

    pid: int
    is_running: bool = True
    cpu_s: float = 0.0
    thread_cpu_s: dict[int, float] = field(default_factory=dict)

    @property
    def gives_way(self) -> bool:
        return os.getpriority(os.PRIO_PROCESS, self.pid) > os.getpriority(os.PRIO_PROCESS, 0)

    def read_usage(self, *, by_thread: bool) -> dict[int, float]:
        """Return the CPU time that has not been charged yet, by thread or all under the main thread."""
        cpu_clock = (~self.pid << 3) | 2  # the result of clock_getcpuclockid(3), which Python lacks
        total_s = time.clock_gettime(cpu_clock) - self.cpu_s
        if total_s < ITEMISE_S:
            return {}
        self.cpu_s += total_s

        used_s = {}
        if by_thread:
            totals_s = {thread: int(text.split()[0]) / 1e9 for thread, text in self._read_threads("schedstat")}
            used_s = {thread: cpu_s - self.thread_cpu_s.get(thread, 0.0) for thread, cpu_s in totals_s.items()}
            self.thread_cpu_s = totals_s
        # The main thread also pays for threads that have ended, so short-lived threads cannot escape the limit.
        used_s.pop(self.pid, None)
        used_s[self.pid] = total_s - sum(used_s.values())
        return used_s

    def count_runnable(self) -> int:
        states = (text.rpartition(b") ")[2][:1] for _, text in self._read_threads("stat"))
        return sum(state in RUNNABLE_STATES for state in states)

    def set_running(self, *, running: bool) -> None:
        if running != self.is_running:
            os.kill(self.pid, signal.SIGCONT if running else signal.SIGSTOP)
            self.is_running = running

    def _read_threads(self, name: str) -> Iterator[tuple[int, bytes]]:
        folder = f"/proc/{self.pid}/task"
        for thread in os.listdir(folder):
            with suppress(FileNotFoundError, ProcessLookupError), open(f"{folder}/{thread}/{name}", "rb", 0) as file:
                yield int(thread), file.read(1024)


@dataclass(slots=True)
class _Node:
    budget: CpuBudget
    processes: dict[int, _Process] = field(default_factory=dict)
    used_s: dict[int, float] = field(default_factory=lambda: defaultdict(float))  # by process, until it is taken

    def read_usage(self) -> dict[int, dict[int, float]]:
        used_s = {}
        for pid, process in list(self.processes.items()):
            try:
                used_s[pid] = process.read_usage(by_thread=self.budget.cores > 1)
            except OSError:
                del self.processes[pid]
        return used_s

    def charge(self, elapsed_s: float) -> None:
        used_s = self.read_usage()
        self.budget.charge(elapsed_s, used_s, self._count_runnable)
        for pid, threads in used_s.items():
            self.used_s[pid] += sum(threads.values())

    def enforce(self) -> None:
        for pid, process in self.processes.items():
            with suppress(ProcessLookupError):
                process.set_running(running=self.budget.may_run(pid, gives_way=process.gives_way))

    def _count_runnable(self, pid: int) -> int:
        """Count the runnable threads of a job. A daemon's short waits for a core are not lost work."""
        process = self.processes[pid]
        try:
            return process.count_runnable() if process.gives_way else 0
        except OSError:
            return 0
