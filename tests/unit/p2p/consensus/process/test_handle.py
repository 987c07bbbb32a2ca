"""The handle of a raft process, with the test at the other end of its sockets."""

import contextlib
import errno
import os
import socket
import subprocess
from types import SimpleNamespace

import pytest

from p2p.consensus.process import handle
from p2p.consensus.process.handle import RaftChildProcess
from p2p.consensus.process.pipe_messages import TO_RAFT, PipeDecoder, ResyncFromLeader, StopRaft
from ringrift_core.errors import StorageError
from tests.support.system.threadless_loop import run_threadless


class HangingProcess:
    def __init__(self, sockets):
        self.sockets = sockets
        self.state = "running"

    def start(self, _command, pass_fds, **_options):
        self.control, self.dialled = (self.sockets.enter_context(socket.socket(fileno=os.dup(fd))) for fd in pass_fds)
        return self

    def wait(self, timeout_s):
        if self.state == "running":
            raise subprocess.TimeoutExpired("raft", timeout_s)
        self.state = "reaped"

    def kill(self):
        self.state = "killed"


def test_a_process_that_ignores_the_request_to_stop_is_killed_and_reaped(monkeypatch):
    async def run():
        child = await RaftChildProcess.start()
        await child.send_and_drain(ResyncFromLeader())
        with monkeypatch.context() as patch:
            patch.setattr(handle, "UNREAD_BYTES_MAX", -1)
            assert not child.send(ResyncFromLeader())
        await child.stop()
        assert not child.send(ResyncFromLeader())
        assert process.dialled.recv(1, socket.MSG_DONTWAIT) == b""

    with contextlib.ExitStack() as sockets:
        process = HangingProcess(sockets)
        monkeypatch.setattr(handle, "start_child", process.start)
        run_threadless(run())
        assert list(PipeDecoder(TO_RAFT).feed(process.control.recv(100))) == [ResyncFromLeader(), StopRaft()]
    assert process.state == "reaped"


def test_a_process_that_cannot_start_leaves_no_socket_open(monkeypatch):
    def fail(*_, **_options):
        raise OSError(errno.ENOMEM, "out of memory")

    pairs = [socket.socketpair(), socket.socketpair()]
    monkeypatch.setattr(handle, "socket", SimpleNamespace(socketpair=iter(pairs).__next__))
    monkeypatch.setattr(handle, "start_child", fail)
    with pytest.raises(StorageError, match="out of memory"):
        run_threadless(RaftChildProcess.start())
    assert {end.fileno() for pair in pairs for end in pair} == {-1}
