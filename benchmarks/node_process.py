"""Runs a node as a separate process in an empty folder, and opens connections to it, for benchmarks and soak tests.

A node limits the number of connections per address, so they come from several loopback addresses (127.0.0.1, 127.0.0.2
and so on). Linux accepts all of them.
"""

import asyncio
import http.client
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from time import monotonic, sleep

import psutil

from ringrift_core.errors import RulesError
from ringrift_core.system.resources import usable_cores

COMMAND = Path(sys.executable).parent / "ringrift-p2p"
HERE = "127.0.0.1"
UP_S = 120.0  # until a node answers, on a busy machine
END_S = 60.0  # for its jobs to stop
ANSWER_S = 30.0
PER_SITE = 25  # connections from one address; a node grants 32
SETTINGS = {"node.disk_floor_gb": "0", "node.metrics_port": "0", "node.health_port": "0", "jobs.stop_seconds": "2"}


@dataclass(frozen=True, slots=True)
class NodeProcess:
    """A running node that answers requests."""

    port: int
    process: psutil.Process

    def get(self, path: str) -> bytes:
        """Request a path and return the body of the answer; RulesError if the status is not 200."""
        with closing(http.client.HTTPConnection(HERE, self.port, timeout=ANSWER_S)) as connection:
            connection.request("GET", path)
            answer = connection.getresponse()
            content = answer.read()
        if answer.status != 200:
            raise RulesError(f"{path} is answered with {answer.status}: {content[:200]!r}")
        return content

    def metric(self, name: str) -> float:
        """The value of a metric without labels; RulesError if the node has none of this name."""
        for line in self.get("/metrics").decode().splitlines():
            if line.startswith(f"ringrift_{name} "):
                return float(line.split()[1])
        raise RulesError(f"the node has no metric ringrift_{name}")


@contextmanager
def running_node(folder: Path, settings: Mapping[str, str], command: Path = COMMAND) -> Iterator[NodeProcess]:
    """Run a node in a folder until the block ends; RulesError if it does not start to answer."""
    with socket.create_server((HERE, 0)) as probe:
        port: int = probe.getsockname()[1]
    options = [word for path, value in {**SETTINGS, **settings}.items() for word in ("--set", f"{path}={value}")]
    words = [str(command), "--data-dir", str(folder / "node"), "--port", str(port), *options]
    with (folder / "node.log").open("wb") as log:
        process = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=log, stderr=log)  # noqa: S603 - ours
    node = NodeProcess(port, psutil.Process(process.pid))
    try:
        until = monotonic() + UP_S
        while not _answers(node):
            if process.poll() is not None or monotonic() > until:
                raise RulesError(f"the node does not answer: {(folder / 'node.log').read_text()[-1000:]}")
            sleep(0.02)
        yield node
    finally:
        process.send_signal(signal.SIGTERM)
        try:
            process.wait(END_S)
        except subprocess.TimeoutExpired:
            for child in node.process.children(recursive=True):
                child.kill()
            process.kill()
            process.wait(END_S)


def _answers(node: NodeProcess) -> bool:
    try:
        return bool(node.get("/health"))
    except OSError, http.client.HTTPException:
        return False


class Connection:
    """A persistent HTTP connection, for one request after the other."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader = reader
        self.writer = writer

    @classmethod
    async def open(cls, port: int, number: int = 0) -> "Connection":
        """Open a connection; its number selects a loopback address that has room for it."""
        site = f"127.0.0.{1 + number // PER_SITE}"
        async with asyncio.timeout(ANSWER_S):
            return cls(*await asyncio.open_connection(HERE, port, local_addr=(site, 0)))

    async def ask(self, path: str) -> tuple[int, bytes]:
        """Request a path and return status and body; ConnectionError if the node closes the connection before."""
        async with asyncio.timeout(ANSWER_S):
            self.writer.write(f"GET {path} HTTP/1.1\r\nHost: {HERE}\r\n\r\n".encode())
            try:
                head = await self.reader.readuntil(b"\r\n\r\n")
                return int(head.split(b" ", 2)[1]), await self.reader.readexactly(_length(head))
            except asyncio.IncompleteReadError as error:
                raise ConnectionResetError("the other side has ended the connection") from error

    def abort(self) -> None:
        """Close the connection at once, even during a request."""
        self.writer.transport.abort()


def _length(head: bytes) -> int:
    for line in head.lower().split(b"\r\n"):
        if line.startswith(b"content-length:"):
            return int(line.partition(b":")[2])
    return 0


def cpu_s(process: psutil.Process) -> float:
    """CPU time that a process has used; 0.0 if it has ended."""
    try:
        times = process.cpu_times()
    except psutil.Error:
        return 0.0
    return times.user + times.system


def load_of_machine() -> dict[str, float]:
    """The usable cores and the load average of the last minute, which shows other users of the machine."""
    return {"cores": usable_cores(), "load_1min": round(os.getloadavg()[0], 1)}
