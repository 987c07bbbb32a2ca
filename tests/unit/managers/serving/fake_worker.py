"""Stands in for `open_socket_process`: a test reads what each process was sent, and responds for it."""

import asyncio
from contextlib import asynccontextmanager

from managers.serving.socket_process import SocketProcess
from ringrift_core.errors import StorageError


class FakeWorker:
    def __init__(self, command, variables):
        self.command = command
        self.variables = variables
        self.reader = asyncio.StreamReader()
        self.respond = self.reader.feed_data
        self.abort = self.reader.feed_eof
        self.transport = self
        self.received = []
        self.write = self.received.append
        self.writelines = self.received.extend


class FakeWorkers(list):
    can_start = True

    @asynccontextmanager
    async def open(self, command, variables, _log, _end_s):
        if not self.can_start:
            raise StorageError("no memory")
        worker = FakeWorker(command, variables)
        self.append(worker)
        yield SocketProcess(len(self), worker.reader, worker)
