"""Runs one of our modules as a child process whose standard input and output are a socket to this process.

The child exits when the socket closes, so it never outlives this process. Nothing here blocks the event loop.
"""

import asyncio
import socket
import subprocess
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, suppress
from pathlib import Path
from typing import NamedTuple

from managers.runtime.cancellation import run_shielded
from managers.runtime.child_processes import ChildProcess, start_child
from ringrift_core.errors import StorageError


class SocketProcess(NamedTuple):
    """A running child process and the connection to it."""

    pid: int
    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter


@asynccontextmanager
async def open_socket_process(
    command: Sequence[str], variables: Mapping[str, str], log: Path | None, end_s: float
) -> AsyncIterator[SocketProcess]:
    """Run a worker process until the block ends. Raises StorageError if it cannot be started.

    Its standard error goes to `log`, or else to this process's. It is killed if it is still running `end_s` after the
    block.
    """
    stack = AsyncExitStack()
    try:
        yield await run_shielded(stack.enter_async_context(_spawn_and_connect(command, variables, log, end_s)))
    finally:
        await run_shielded(stack.aclose())


@asynccontextmanager
async def _spawn_and_connect(
    command: Sequence[str], variables: Mapping[str, str], log: Path | None, end_s: float
) -> AsyncIterator[SocketProcess]:
    parent_end, child_end = socket.socketpair()
    try:
        process = await asyncio.to_thread(_spawn, command, variables, log, child_end)
    except OSError as error:
        parent_end.close()
        raise StorageError(f"cannot start the game process: {error.strerror}; free some memory") from error
    reader, writer = await asyncio.open_unix_connection(sock=parent_end)
    try:
        yield SocketProcess(process.pid, reader, writer)
    finally:
        writer.transport.abort()
        await asyncio.to_thread(_wait_or_kill, process, end_s)


def _spawn(
    command: Sequence[str], variables: Mapping[str, str], log: Path | None, connection: socket.socket
) -> ChildProcess:
    with connection, ExitStack() as stack:
        if log is not None:
            log.parent.mkdir(parents=True, exist_ok=True)
        return start_child(
            command,
            is_worker=True,
            variables=variables,
            stdin=connection.fileno(),
            stdout=connection.fileno(),
            stderr=None if log is None else stack.enter_context(log.open("wb")),
            # A new group but not a new session, in which nice would have no effect
            # (ringrift_core/system/cpu_priority.py).
            process_group=0,
        )


def _wait_or_kill(process: ChildProcess, end_s: float) -> None:
    """Wait for the end of a process that has lost its connection, and kill it if it does not end."""
    with suppress(subprocess.TimeoutExpired):
        process.wait(end_s)
        return
    process.kill()
    process.wait()
