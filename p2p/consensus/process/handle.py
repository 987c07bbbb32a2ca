"""Starts and stops a raft process, exchanges messages with it and passes it connections. Nothing here blocks."""

import asyncio
import socket
import subprocess
import sys
from collections.abc import AsyncGenerator
from contextlib import suppress
from typing import Self

from managers.runtime.cancellation import run_shielded
from managers.runtime.child_processes import ChildProcess, start_child
from p2p.consensus.process.pipe_messages import TO_CONTROL, PipeDecoder, StopRaft, ToControl, ToRaft, encode_message
from ringrift_core.errors import StorageError

COMMAND = (sys.executable, "-P", "-m", "p2p.consensus")  # followed by the file descriptors of its two sockets
READ_BYTES = 1 << 18
UNREAD_BYTES_MAX = 64 << 20  # nothing more is sent while the raft process has this much left to read
FD_MARKER = b"\0"  # accompanies a connection, since a file descriptor cannot be sent without data
END_S = 5.0  # how long to wait for a clean exit, and again after SIGKILL


class RaftChildProcess:
    """One raft process; it ends when its socket is closed, even if the control process is killed."""

    def __init__(
        self,
        popen: ChildProcess,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        dialled: socket.socket,
    ) -> None:
        self._popen = popen
        self._dialled = dialled
        self._reader = reader
        self._writer = writer

    @classmethod
    async def start(cls) -> Self:
        """Start a raft process. Raises StorageError if the machine cannot."""
        starting = asyncio.ensure_future(cls._start())
        try:
            return await run_shielded(starting)
        except asyncio.CancelledError:
            with suppress(StorageError):
                await starting.result().stop()
            raise

    @classmethod
    async def _start(cls) -> Self:
        parent_end, child_end = socket.socketpair()
        dialled, dialled_child_end = socket.socketpair()
        dialled.setblocking(False)  # noqa: FBT003 - a method of the library
        try:
            popen = await asyncio.to_thread(_spawn_raft_process, child_end.fileno(), dialled_child_end.fileno())
        except OSError as error:
            parent_end.close()
            dialled.close()
            raise StorageError(f"cannot start the raft process: {error.strerror}; free some memory") from error
        finally:
            child_end.close()
            dialled_child_end.close()
        reader, writer = await asyncio.open_unix_connection(sock=parent_end)
        return cls(popen, reader, writer, dialled)

    @property
    def pid(self) -> int:
        """The process id."""
        return self._popen.pid

    def send(self, message: ToRaft) -> bool:
        """Send a message without waiting. Returns False when the process has ended or does not read."""
        transport = self._writer.transport
        if transport.is_closing() or transport.get_write_buffer_size() > UNREAD_BYTES_MAX:
            return False
        self._writer.write(encode_message(message))
        return True

    def hand_over_socket(self, connection: socket.socket) -> None:
        """Pass an incoming voter connection to the raft process, and close it here. It is dropped if that fails."""
        with connection, suppress(OSError):  # the process has ended, or has not yet received the earlier connections
            socket.send_fds(self._dialled, [FD_MARKER], [connection.fileno()])

    async def send_and_drain(self, message: ToRaft) -> None:
        """Send a message and wait until most of it is read."""
        self._writer.write(encode_message(message))
        with suppress(ConnectionError):  # the process has ended, which the reader of `read_messages` notices
            await self._writer.drain()

    async def read_messages(self) -> AsyncGenerator[ToControl]:
        """Yield its messages until it ends. Raises InvalidPipeMessageError for an invalid one."""
        frames = PipeDecoder(TO_CONTROL)
        with suppress(ConnectionError):
            while content := await self._reader.read(READ_BYTES):
                for message in frames.feed(content):
                    yield message

    async def stop(self) -> None:
        """Stop the process, by SIGKILL if necessary. Returns when it is reaped, or END_S after SIGKILL."""
        await run_shielded(self._stop_or_kill())

    async def _stop_or_kill(self) -> None:
        self.send(StopRaft())
        self._writer.close()
        self._dialled.close()
        try:
            await asyncio.to_thread(self._popen.wait, END_S)
        except subprocess.TimeoutExpired:
            self._popen.kill()
            with suppress(subprocess.TimeoutExpired):
                await asyncio.to_thread(self._popen.wait, END_S)


def _spawn_raft_process(*descriptors: int) -> ChildProcess:
    return start_child(
        [*COMMAND, *map(str, descriptors)],
        pass_fds=descriptors,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        start_new_session=True,
    )
