"""SocketClient: calls the node that runs in a data folder, through its Unix socket."""

import json
import shlex
import socket
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException, HTTPResponse
from pathlib import Path

from p2p.transport.client.blocking_http import RequestBody, send_and_open_response
from p2p.transport.client.errors import NodeNotRunningError, NodeRefusal, NodeUnreachable
from p2p.transport.client.node_client import TIMEOUT_S, TOKEN, NodeClient
from p2p.transport.socket_path import read_socket_record
from ringrift_core.config.environment import copy_environment, read_secret
from ringrift_core.errors import RingriftError

# After these error codes nothing was done, and the request may succeed with the user's token.
NEEDS_TOKEN_CODES = {"not_leader", "no_credential"}


@dataclass(frozen=True)
class SocketClient(NodeClient):
    """A client for the node in a data folder. Whoever can open its socket is an admin of that node."""

    data_dir: Path
    token: str | None = field(default=None, repr=False)
    timeout_s: float = TIMEOUT_S
    monotonic: Callable[[], float] = field(default=time.monotonic, repr=False)
    on_connect: Callable[[socket.socket], None] = field(default=lambda _socket: None, repr=False)

    @property
    def label(self) -> str:
        """What messages call the node."""
        return f"the node in {self.data_dir}"

    def request(self, method: str, path: str, body: RequestBody = None, *, ok_statuses: tuple[int, ...] = ()) -> bytes:
        """Send a request, as `NodeClient.request` does.

        The node may lack the admin token that its leader demands. The request is then repeated with the user's token.
        """
        if path == "/health":  # a failing node still describes its health
            ok_statuses = (*ok_statuses, HTTPStatus.SERVICE_UNAVAILABLE)
        try:
            return super().request(method, path, body, ok_statuses=ok_statuses)
        except NodeRefusal as refusal:
            if self.token is not None or refusal.code not in NEEDS_TOKEN_CODES:
                raise
            token = read_secret(TOKEN, copy_environment())
            if token is None:
                raise
        return replace(self, token=token).request(method, path, body, ok_statuses=ok_statuses)

    @contextmanager
    def _open_response(
        self, method: str, path: str, timeout_s: float, body: RequestBody, headers: Mapping[str, str]
    ) -> Iterator[HTTPResponse]:
        with socket.socket(socket.AF_UNIX) as unix_socket:
            unix_socket.settimeout(timeout_s)
            pid = self._connect(unix_socket)
            connection = HTTPConnection("node")
            connection.sock = unix_socket
            try:
                self.on_connect(unix_socket)
                with send_and_open_response(connection, method, path, body, headers) as response:
                    yield response
            except TimeoutError:
                message = f"{self.label} (process {pid}) has not responded within {timeout_s:g} s"
                raise NodeUnreachable(message) from None
            except (HTTPException, OSError) as error:
                raise NodeUnreachable(f"{self.label} closed the connection: {error}") from error

    def _connect(self, unix_socket: socket.socket) -> int:
        """Connect to the node and return its process id. Raises NodeNotRunningError if nothing is listening."""
        record = read_socket_record(self.data_dir)
        if record is None:
            raise NodeNotRunningError(self._describe_missing_node())
        try:
            unix_socket.connect(record.socket)
        except PermissionError:
            raise NodeNotRunningError(f"no permission to reach {self.label}: run this as the node's user") from None
        except OSError:
            raise NodeNotRunningError(self._describe_missing_node()) from None
        return record.pid

    def _describe_missing_node(self) -> str:
        folder = self.data_dir.absolute()
        remedy = f"check --data-dir, or start one: ringrift run-node --data-dir {shlex.quote(str(folder))}"
        return f"no node is running in {folder}; {remedy}"


async def request_json(
    data_dir: Path, method: str, path: str, body: RequestBody = None, *, timeout_s: float = TIMEOUT_S
) -> dict[str, object]:
    """Send a request to the node in a data folder and return its response, a JSON object.

    Raises NodeNotRunningError if no node is running, RequestError with the node's message if it refuses, and
    NodeUnreachable if no valid response arrives.
    """
    import asyncio  # noqa: PLC0415 - commands start faster without it

    sockets: list[socket.socket] = []
    is_abandoned = False

    def track_socket(unix_socket: socket.socket) -> None:
        sockets.append(unix_socket)
        if is_abandoned:
            raise ConnectionAbortedError

    client = SocketClient(data_dir, timeout_s=timeout_s, on_connect=track_socket)
    try:
        response: dict[str, object] = json.loads(await asyncio.to_thread(client.request, method, path, body))
    finally:
        # If this task was cancelled, its thread must neither send the request nor keep waiting for the response.
        is_abandoned = True
        for unix_socket in sockets:
            with suppress(OSError):  # it is closed already
                unix_socket.shutdown(socket.SHUT_RDWR)
    return response


def is_node_running(data_dir: Path) -> bool:
    """Whether a node is running in a folder. Raises RingriftError if one is, but does not respond."""
    try:
        SocketClient(data_dir).request("GET", "/health")
    except NodeNotRunningError:
        return False
    except NodeRefusal:
        pass  # only a running node can refuse
    except NodeUnreachable as error:
        raise RingriftError(str(error)) from error
    return True


def fetch_blocking(
    data_dir: Path, method: str, path: str, body: RequestBody = None, *, timeout_s: float = TIMEOUT_S
) -> bytes:
    """Send one request to the node in a data folder, and return the body of the response."""
    return SocketClient(data_dir, timeout_s=timeout_s).request(method, path, body)
