"""What the client makes of a node's responses, here scripted in place of its socket."""

import contextlib
import io
import json
from types import SimpleNamespace

import pytest

from p2p.transport.client import unix_socket
from p2p.transport.client.errors import InvalidRequestError, NodeNotRunningError, NodeRefusal
from p2p.transport.client.node_client import UNKNOWN_FIELD
from p2p.transport.client.unix_socket import SocketClient, fetch_blocking, is_node_running
from p2p.transport.socket_path import socket_file_name, write_socket_record
from ringrift_core.errors import RingriftError


class SilentFile(io.BytesIO):
    def readline(self, _size):
        raise TimeoutError


class ScriptedSocket(contextlib.nullcontext):
    def __init__(self):
        super().__init__(self)
        self.responses = []
        self.sent = b""
        self.connect_error = None

    def respond(self, status, code="", message="refused"):
        body = json.dumps({"error": {"code": code, "message": message}})
        self.responses.append(f"HTTP/1.0 {status} -\r\n\r\n{body}".encode())

    def settimeout(self, timeout_s):
        self.timeout_s = timeout_s

    def connect(self, _path):
        if self.connect_error:
            raise self.connect_error

    def sendall(self, data):
        self.sent += data

    def makefile(self, _mode):
        return io.BytesIO(self.responses.pop(0)) if self.responses else SilentFile()

    def close(self):
        pass


@pytest.fixture
def node(tmp_path, monkeypatch):
    node = ScriptedSocket()
    write_socket_record(tmp_path, tmp_path / socket_file_name(tmp_path))
    monkeypatch.setattr(unix_socket, "socket", SimpleNamespace(socket=lambda _family: node, AF_UNIX=0))
    monkeypatch.setattr(unix_socket, "read_secret", lambda *_: "test-token")
    return node


@pytest.mark.parametrize(
    ("status", "code", "tokens_sent", "advice"),
    [
        (401, "no_credential", 1, "is not the node's token"),
        (401, "other", 0, "to the node's token"),
        (403, "forbidden", 0, "with permission"),
    ],
)
def test_the_users_token_is_tried_once_and_only_where_it_may_help(node, tmp_path, status, code, tokens_sent, advice):
    for _ in range(2):
        node.respond(status, code)
    with pytest.raises(NodeRefusal, match=advice):
        SocketClient(tmp_path).request("POST", "/admin/halt", {})
    assert node.sent.count(b"Bearer test-token") == tokens_sent
    assert b"Content-Type: application/json" in node.sent


def test_a_node_that_hangs_or_sends_garbage_is_not_taken_for_running_or_stopped(node, tmp_path):
    node.responses = [b"garbage", b"HTTP/1.0 200 OK\r\n\r\n[]"]
    for reason in ("closed the connection", "does not understand", "has not responded"):
        with pytest.raises(RingriftError, match=reason):
            is_node_running(tmp_path)
    assert node.timeout_s
    node.connect_error = ConnectionRefusedError()
    assert not is_node_running(tmp_path)
    node.connect_error = PermissionError()
    with pytest.raises(NodeNotRunningError, match="no permission"):
        fetch_blocking(tmp_path, "GET", "/status")


def test_an_error_is_never_returned_as_a_download(node, tmp_path):
    node.respond(400, message=UNKNOWN_FIELD)
    with pytest.raises(InvalidRequestError, match="the same release"):
        SocketClient(tmp_path).download("/file", 100)
