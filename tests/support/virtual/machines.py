"""What a virtual node has in place of its host: hardware, free disk space, variables, threads and child processes."""

import asyncio
import errno
import os
import shutil
import socket
import sqlite3
import subprocess
import time
from collections import defaultdict
from concurrent.futures import Executor, Future
from dataclasses import dataclass, field
from functools import partial
from types import SimpleNamespace

from managers.log.disk import DiskFile
from managers.machine.gpu_probe import GpuProbe, GpuSnapshot
from managers.machine.hardware import CpuAndBootInfo, read_cpu_and_boot_id
from managers.rental.traffic_costs import TrafficCounters
from p2p.consensus.process import handle
from p2p.consensus.process.main_loop import run_raft_process
from p2p.rental.traffic_poller import read_network_counters
from p2p.transport.tcp import read_round_trip_s
from ringrift_core.config.environment import copy_environment
from ringrift_core.system.cgroups import read_cgroups
from ringrift_core.system.resources import CpuUtilizationMeter, UsableMemory, usable_cores, usable_memory
from tests.support.virtual.clock import rebind
from tests.support.virtual.scheduler import WouldBlock

CORES = 2
MEMORY_BYTES = 32 * 10**9
DISK_BYTES = 10**12
FREE_BYTES = DISK_BYTES // 2
# No crash here loses the page cache or interrupts a transaction.
FASTER_PRAGMAS = {
    "PRAGMA synchronous = FULL": "PRAGMA synchronous = OFF",
    "PRAGMA journal_mode = WAL": "PRAGMA journal_mode = MEMORY",
}


@dataclass
class Machine:
    """Tests may change it while its node runs."""

    environment: dict = field(default_factory=dict)
    is_disk_full: bool = False
    free_bytes: int = FREE_BYTES  # while the disk is not full
    cores: int = CORES
    traffic: TrafficCounters = field(default_factory=lambda: TrafficCounters(received_bytes=0, sent_bytes=0))
    gpus: GpuSnapshot = field(default_factory=GpuSnapshot)


class InlineExecutor(Executor):
    """In place of a pool that is used without the event loop: the virtual clock would not wait for its thread."""

    def __init__(self, *_, **__):
        pass

    def submit(self, work, /, *arguments, **options):
        future = Future()
        try:
            future.set_result(work(*arguments, **options))
        except Exception as error:  # noqa: BLE001 - passed to the caller
            future.set_exception(error)
        return future


class RaftPopen:
    """Runs the Raft process of the calling node as a virtual process."""

    def __init__(self, *descriptors):
        parent = asyncio.get_running_loop()
        self.pid = os.getpid()
        self._waits_since = None
        sockets = [socket.socket(fileno=os.dup(descriptor)) for descriptor in descriptors]
        self._process = parent.scheduler.spawn(parent.machine, run_raft_process(*sockets))
        self._process.is_killed = parent.is_killed
        for connection in sockets:
            parent.sockets.remove(connection)
            self._process.adopt_socket(connection)

    def wait(self, timeout_s):
        if self._process.main.done():
            return
        self._waits_since = self._waits_since or time.monotonic()
        if time.monotonic() < self._waits_since + timeout_s:
            raise WouldBlock
        self._waits_since = None
        raise subprocess.TimeoutExpired("raft", timeout_s)

    def kill(self):
        self._process.kill()


def install_machines(patch, scheduler):
    """Returns the machines by name."""
    machines = defaultdict(Machine)
    open_socket = socket.socket.__init__

    def current_name():
        return scheduler.current.machine if scheduler.current else ""

    def current_machine():
        return machines[current_name()]

    def open_owned_socket(connection, *arguments, **options):
        open_socket(connection, *arguments, **options)
        if scheduler.current and connection.type == socket.SOCK_STREAM:  # not that of the tests' fork server
            scheduler.current.adopt_socket(connection)

    replacements = {
        copy_environment: lambda: {**os.environ, **current_machine().environment},
        read_cpu_and_boot_id: lambda *_: CpuAndBootInfo("virtual", current_machine().cores, current_name()),
        read_cgroups: lambda *_: (),
        read_network_counters: lambda: current_machine().traffic,
        read_round_trip_s: lambda _: 0.001,
        usable_cores: lambda *_: current_machine().cores,
        usable_memory: lambda *_: UsableMemory(MEMORY_BYTES, MEMORY_BYTES // 2),
    }
    rebind(patch, replacements)
    patch.setattr(socket.socket, "__init__", open_owned_socket)
    patch.setattr("managers.machine.state_manager.ThreadPoolExecutor", InlineExecutor)
    patch.setattr("managers.log.local_consensus.ThreadPoolExecutor", InlineExecutor)
    patch.setattr("managers.files.shard_table.ThreadPoolExecutor", InlineExecutor)
    patch.setattr("p2p.transport.server.local_proxy._find_running_proxies", lambda *_: ())
    patch.setattr(CpuUtilizationMeter, "busy_percent", lambda _: 50.0)
    patch.setattr(GpuProbe, "look", lambda _: current_machine().gpus)
    patch.setattr(handle, "_spawn_raft_process", RaftPopen)
    _install_disks(patch, current_machine)
    return machines


def _install_disks(patch, current_machine):
    """A full disk fails every durable write. Others skip their fsync, since no crash here loses the page cache."""
    write = DiskFile.write

    def is_full():
        return current_machine().is_disk_full

    def require_space(*_):
        if is_full():
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    def write_what_fits(file, offset, content):
        write(file, offset, content[: len(content) // 2] if is_full() else content)
        require_space()

    def disk_usage(_path):
        free = 0 if is_full() else current_machine().free_bytes
        return SimpleNamespace(total=DISK_BYTES, used=DISK_BYTES - free, free=free)

    class Connection(sqlite3.Connection):
        def execute(self, sql, *values):
            if is_full() and sql.startswith(("INSERT", "UPDATE", "REPLACE")):
                error = sqlite3.OperationalError("database or disk is full")
                error.sqlite_errorname = "SQLITE_FULL"
                raise error
            return super().execute(FASTER_PRAGMAS.get(sql, sql), *values)

    patch.setattr(os, "fsync", require_space)
    patch.setattr(DiskFile, "write", write_what_fits)
    patch.setattr(shutil, "disk_usage", disk_usage)
    patch.setattr(sqlite3, "connect", partial(sqlite3.connect, factory=Connection))
