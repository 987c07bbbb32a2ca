"""SimulatedGpu: serves a Device to real processes, from a thread of the test. Linux only.

Its clock runs as if each process had a core of its own: it never passes the clock of a runnable process, nor runs
faster than real time (conservative discrete-event simulation). On a loaded host the simulation takes longer, but
the shares of the GPU's time stay the same. A core is charged the time of the cost model, whatever the host needs.
"""

import math
import select
import socket
import time
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from multiprocessing.connection import Connection
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Event, Thread
from typing import Any, Self

from tests.fake_gpu.cost_model import CARDS
from tests.fake_gpu.device import Device, LoadMeter, Pass, Process

UUID = "GPU-cccccccc-0000-0000-0000-000000000000"
TICK_MS = 2
HELD_TICK_MS = 20  # while the clock waits for a process, whose next request ends the tick anyway
REQUEST_S = 2e-6  # of a core, so that no loop runs without time passing
LAG_MAX_S = 0.02  # behind real time that the clock may catch up


@dataclass
class Caller:
    """A connected thread."""

    process: Process
    thread_id: int
    awaited: int | None = None  # passes that must be finished before it continues
    wakes_at: float = math.inf  # while it sleeps

    def is_runnable(self) -> bool:
        """Whether it is computing, or waiting for the host's cores or disk."""
        if self.awaited is not None or self.wakes_at < math.inf:
            return False
        with open(f"/proc/{self.process.pid}/task/{self.thread_id}/stat", "rb", buffering=0) as file:
            return file.read(128).rpartition(b") ")[2][:1] in (b"R", b"D")


class SimulatedGpu:
    """Use it in a `with` block; processes find it through `folder` (driver.py)."""

    def __init__(
        self,
        folder: Path,
        name: str,
        uuid: str = UUID,
        *,
        exclusive: bool = False,
        real_time: bool = False,
        host_cpu: bool = False,
    ) -> None:
        """`real_time`: the clock waits for nobody; for tests of programs that measure jobs from outside.

        `host_cpu`: charge the CPU time that processes really use; for measurements of our own code.
        """
        self.folder, self.name, self.uuid = folder, name, uuid
        self.device = Device(CARDS[name].memory_bytes, exclusive=exclusive)
        self._load = LoadMeter(self.device)
        self.processes: dict[int, Process] = {}  # by id, ended ones too
        self._real_time = real_time
        self._host_cpu = host_cpu or real_time
        self._connections: dict[int, Connection] = {}  # by file descriptor
        self._callers: dict[int, Caller] = {}
        self._poll = select.poll()
        self._stopped = Event()
        self._resources = ExitStack()

    def __enter__(self) -> Self:
        address = f"{self._resources.enter_context(TemporaryDirectory())}/gpu"  # `folder` may be too long for a socket
        self._listener = self._resources.enter_context(socket.create_server(address, family=socket.AF_UNIX))
        self._poll.register(self._listener, select.POLLIN)
        self.folder.mkdir(parents=True, exist_ok=True)
        (self.folder / self.uuid).symlink_to(address)
        self._thread = Thread(target=self._serve, daemon=True)
        self._thread.start()
        return self

    def __exit__(self, *_error: object) -> None:
        self._stopped.set()
        self._thread.join()

    def _serve(self) -> None:
        device, behind_s = self.device, time.monotonic()
        with self._resources:
            while not self._stopped.is_set():
                if not self._real_time:
                    behind_s = max(behind_s, time.monotonic() - device.now - LAG_MAX_S)
                limit = time.monotonic() - behind_s
                horizon = self._horizon(limit)
                if self._receive():  # the sender seemed asleep, so the horizon is wrong
                    self._wake()
                    continue
                device.run(horizon)
                self._wake()
                if device.now >= horizon:
                    self._poll.poll(HELD_TICK_MS if horizon < limit else TICK_MS)

    def _horizon(self, limit: float) -> float:
        """The time up to which no process can launch further work."""
        for caller in () if self._real_time else self._callers.values():
            limit = min(limit, caller.wakes_at)
            with suppress(OSError):  # it has just ended
                if caller.process.offset_s < limit and caller.is_runnable():
                    limit = min(limit, self._clock(caller.process, self._cpu_s(caller.process)))
        return limit

    def _cpu_s(self, process: Process) -> float:
        return cpu_time(process.pid) if self._host_cpu else 0.0

    def _clock(self, process: Process, cpu_s: float) -> float:
        """The time for a process; after a sleep it continues at the GPU's time."""
        process.offset_s = max(process.offset_s, self.device.now - cpu_s)
        return process.offset_s + cpu_s

    def _receive(self) -> bool:
        """Handle pending requests; returns whether there were any."""
        ready = self._poll.poll(0)
        for descriptor, _ in ready:
            if descriptor == self._listener.fileno():
                connection = self._resources.enter_context(Connection(self._listener.accept()[0].detach()))
                self._connections[connection.fileno()] = connection
                self._poll.register(connection, select.POLLIN)
                continue
            try:
                if (response := self._handle(descriptor, *self._connections[descriptor].recv())) is not None:
                    self._connections[descriptor].send(response)
            except EOFError, OSError:
                self._disconnect(descriptor)
        return bool(ready)

    def _handle(self, descriptor: int, request: str, cpu_s: float, *arguments: Any) -> object:
        """The response to a request, if it has one now."""
        if not self._host_cpu:
            cpu_s = 0.0
        if request == "connect":
            pid, thread_id, kind = arguments
            process = self.processes.setdefault(pid, Process(pid, kind, self.device.now - cpu_s))
            self._callers[descriptor] = Caller(process, thread_id)
            return None
        caller = self._callers[descriptor]
        process, now = caller.process, self._clock(caller.process, cpu_s)
        process.charge(REQUEST_S)
        match request, *arguments:
            case "launch", seconds, host_s, backward:
                if backward:
                    process.steps.append((now, cpu_s + process.solo.waited_s))
                process.queue.append(Pass(now, seconds))
                process.solo.launch(cpu_s, seconds)
                process.charge(host_s)
            case "compute", seconds:
                process.charge(0.0 if self._host_cpu else seconds)
            case "sleep", seconds:
                caller.wakes_at = now + seconds
            case "wait", passes:
                caller.awaited = passes
                process.solo.wait(cpu_s, max(0, process.finished + len(process.queue) - passes))
            case "reserve", size_bytes:
                return self.device.reserve(process, size_bytes)
            case ("context",):
                return self.device.create_context(process)
            case ("new_run",):
                process.steps.clear()
                return True
            case ("load",):
                return self._load.read_percent()
            case _:
                memory = self.device.free_bytes, self.device.memory_bytes
                return {"name": self.name, "clock": now, "memory": memory}[request]
        return None

    def _wake(self) -> None:
        for descriptor, caller in self._callers.items():
            has_results = caller.awaited is not None and caller.process.finished >= caller.awaited
            if has_results or self.device.now >= caller.wakes_at:
                caller.awaited = None
                caller.wakes_at = math.inf
                with suppress(OSError):  # it was killed
                    self._clock(caller.process, self._cpu_s(caller.process))
                    self._connections[descriptor].send(None)

    def _disconnect(self, descriptor: int) -> None:
        self._poll.unregister(descriptor)
        self._connections.pop(descriptor).close()
        caller = self._callers.pop(descriptor, None)
        if caller is not None and all(other.process is not caller.process for other in self._callers.values()):
            self.device.destroy_context(caller.process)


def cpu_time(pid: int) -> float:
    """`time.process_time()` of another process; the clock's id is that of clock_getcpuclockid(3)."""
    return time.clock_gettime(~pid << 3 | 2)
