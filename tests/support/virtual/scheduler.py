"""Runs several event loops in turn on one virtual clock. Each loop stands for a process on some machine.

Sockets are real ones on loopback. Time passes only while no process has anything to do.
"""

import asyncio
import math
import select
import selectors
import socket
import threading
import time
from collections import defaultdict
from contextlib import suppress
from dataclasses import dataclass
from unittest import mock

from asyncssh import SSHForwarder

PASS_S = 2e-5  # per pass of a loop: signed calls need a clock that moves
RETRY_S = 0.25  # for blocked work, and for a connection across a partition
CHILD_POLL_MS = 50  # real time


class WouldBlock(BaseException):
    """Raised by work for a thread where it would wait; the work is run again later."""


@dataclass
class MachineClocks:
    """How the clocks of a machine differ from the true time. Tests may change them while its node runs."""

    ahead_s: float = 0.0  # of the wall clock
    slept_s: float = 0.0  # missing from the monotonic clock and the timers, but not from the time since boot


class Network:
    """Which machines reach each other. As in TCP, data waits during a partition and arrives afterwards."""

    def __init__(self):
        self.listeners = {}  # machine by port
        self.links = {}  # the two machines by the two ports of a connection
        self.blocked_ports = set()  # that refuse new connections of nodes, as behind a firewall
        self.behind_nat = set()  # machines that only each other can call
        self.cuts = set()  # pairs of machines

    def is_cut(self, connection):
        with suppress(OSError):
            if connection.family == socket.AF_INET:
                ports = frozenset((connection.getsockname()[1], connection.getpeername()[1]))
                return self.links.get(ports) in self.cuts
        return False


class YieldingSelector(selectors.DefaultSelector):
    """Stops its loop where that would wait."""

    def __init__(self, process):
        super().__init__()
        self._process = process

    def select(self, timeout=None):
        scheduler = self._process.scheduler
        events = super().select(0)
        if events and scheduler.network.cuts:
            held = self._process.find_cut_sockets({key.fd for key, _ in events})
            events = [(key, mask) for key, mask in events if key.fd not in held]
        if events or (timeout is not None and timeout < PASS_S):
            scheduler.now += PASS_S
        else:
            self._process.wake_at = math.inf if timeout is None else scheduler.now + timeout
            self._process.stop()
        return events


class VirtualProcess(asyncio.SelectorEventLoop):
    """The event loop of one process, which ends with its task `main`."""

    def __init__(self, scheduler, machine, main):
        self.scheduler = scheduler
        self.machine = machine
        self.clocks = scheduler.clocks[machine]
        self.wake_at = 0.0
        self.is_frozen = False
        self.is_killed = False
        self.sockets = []
        self._forwarded = []  # asyncssh leaves these transports to the garbage collector if it loses its connection
        self.selector = YieldingSelector(self)
        super().__init__(self.selector)
        self.set_exception_handler(self._record_error)
        self.main = self.create_task(main)

    def time(self):
        return self.scheduler.now - self.clocks.slept_s

    def run_in_executor(self, _executor, work, *arguments):
        """Work for a thread runs in the next pass, and takes no time."""
        future = self.create_future()

        def attempt():
            if future.done():
                return
            try:
                future.set_result(work(*arguments))
            except WouldBlock:
                self.call_later(RETRY_S, attempt)
            except Exception as error:  # noqa: BLE001 - passed to the caller
                future.set_exception(error)

        self.call_soon(attempt)
        return future

    async def sock_connect(self, sock, address):
        """Only the listeners of this network can be reached."""
        network = self.scheduler.network
        if (
            self.is_killed
            or address[0] != "127.0.0.1"
            or address[1] not in network.listeners.keys() - network.blocked_ports
        ):
            raise ConnectionRefusedError(f"{address} is not in the virtual network")
        called = network.listeners[address[1]]
        if called in network.behind_nat and self.machine not in network.behind_nat:
            raise ConnectionRefusedError(f"{called} is behind NAT")
        link = frozenset((self.machine, called))
        while link in network.cuts:  # noqa: ASYNC110 - as TCP repeats its SYN
            await asyncio.sleep(RETRY_S)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # the kernel's delays are in real time
        await super().sock_connect(sock, address)
        network.links[frozenset((sock.getsockname()[1], address[1]))] = link

    def _make_socket_transport(self, sock, protocol, *arguments, **options):
        transport = super()._make_socket_transport(sock, protocol, *arguments, **options)
        if isinstance(protocol, SSHForwarder):
            self._forwarded.append(transport)
        return transport

    async def create_server(self, *arguments, **options):
        server = await super().create_server(*arguments, **options)
        for listener in server.sockets:
            self.scheduler.network.listeners[listener.getsockname()[1]] = self.machine
        return server

    def add_reader(self, sock, callback, *arguments):
        if isinstance(sock, socket.socket) and sock.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
            self.scheduler.network.listeners[sock.getsockname()[1]] = self.machine
        super().add_reader(sock, callback, *arguments)

    async def subprocess_exec(self, *arguments, **options):
        """A real child takes no virtual time, so it must end by itself."""
        transport, protocol = await super().subprocess_exec(*arguments, **options)
        self.scheduler.real_children.append(transport)
        return transport, protocol

    def adopt_socket(self, connection):
        self.sockets = [*(other for other in self.sockets if other.fileno() >= 0), connection]
        if self.is_killed and connection.family == socket.AF_INET:  # it was waiting at a listener
            _disconnect(connection)

    def find_cut_sockets(self, descriptors):
        ready = (connection for connection in self.sockets if connection.fileno() in descriptors)
        return {connection.fileno() for connection in ready if self.scheduler.network.is_cut(connection)}

    def kill(self):
        """Disconnect the process, and let it unwind."""
        self.call_soon_threadsafe(self.main.cancel)
        self.is_frozen = False
        self.is_killed = True
        for connection in self.sockets:
            _disconnect(connection)

    def release_resources(self):
        """Close what the kernel closes when a process exits."""
        for task in asyncio.all_tasks(self):
            task.cancel()
        self.run_forever()
        for transport in list(self._transports.values()):
            transport.close()
        self.run_forever()
        self.close()
        for connection in self.sockets:
            connection.close()

    def _record_error(self, _loop, context):
        if not self.is_killed:
            self.scheduler.errors.append(f"{self.machine}: {context}")


class Scheduler:
    """The clock, the network and all processes."""

    def __init__(self):
        self.now = 1000.0
        self.clocks = defaultdict(MachineClocks)  # by machine
        self._epoch = 60 * math.ceil(time.time() / 60) - self.now  # near the real time, which files get
        self.timer_slack_s = 0.0  # the least step of the clock; some seconds make long waits of a single node cheap
        self.network = Network()
        self.processes = []
        self.current = None  # the process that is running
        self.real_children = []
        self.errors = []  # unexpected exceptions, which fail the test at its end
        self._lock = threading.RLock()  # commands send their requests from several threads

    def true_time(self):
        """Unix seconds, whatever the clock of the calling machine says."""
        return self._epoch + self.now

    def spawn(self, machine, main):
        with mock.patch.object(self, "current", None):  # the new loop's sockets are not those of its parent
            process = VirtualProcess(self, machine, main)
        self.processes.append(process)
        return process

    def processes_on(self, machine):
        return [process for process in self.processes if process.machine == machine]

    def run(self, limit_s, until=lambda: False):
        """Run all processes for a while; returns whether `until` came true before that."""
        with self._lock:
            assert self.current is None, f"{self.current.machine} blocks its event loop"
            deadline = self.now + limit_s
            while not until():
                if self.now >= deadline:
                    return False
                if not self._run_ready_processes():
                    wakeups = (process.wake_at for process in self.processes if not process.is_frozen)
                    wake_at = max(self.now + self.timer_slack_s, min(wakeups, default=deadline))
                    self.now = min(deadline, wake_at)
            return True

    def kill(self, machine, limit_s):
        """End a machine's processes at this instant. They unwind alone and disconnected, to free their resources."""
        survivors = [process for process in self.processes if process.machine != machine]
        killed_at = self.now
        slack_s = self.timer_slack_s
        self.timer_slack_s = 5.0
        self.processes = self.processes_on(machine)
        for process in self.processes:
            process.kill()
        try:
            if not self.run(limit_s, lambda: not self.processes):
                raise AssertionError(f"{machine} ignores its cancellation in {asyncio.all_tasks(self.processes[0])}")
        finally:
            self.processes = survivors
            self.now = killed_at
            self.timer_slack_s = slack_s

    def _run_ready_processes(self):
        """Give each process with work a turn; False if all wait for the clock."""
        began = self.now
        awake = [process for process in self.processes if not process.is_frozen]
        poll = select.poll()
        for process in awake:
            poll.register(process.selector, select.POLLIN)
        self.real_children = [child for child in self.real_children if _is_running(child)]
        readable = dict(poll.poll(CHILD_POLL_MS if self.real_children else 0))
        for process in awake:
            if process.wake_at <= self.now or process.selector.fileno() in readable:
                self._run_process(process)
        return self.now > began or bool(self.real_children)

    def _run_process(self, process):
        self.current = process
        try:
            process.run_forever()
            if process.main.done():
                self.processes.remove(process)
                process.release_resources()
        finally:
            self.current = None


def _disconnect(connection):
    with suppress(OSError):
        connection.getpeername()  # fails for a listener, which would stay readable
        connection.shutdown(socket.SHUT_RDWR)


def _is_running(child):
    return child.get_returncode() is None and not child.is_closing()
