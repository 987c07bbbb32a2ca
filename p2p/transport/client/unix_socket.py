"""Sends requests to the node that runs in a data folder, through its Unix socket."""

import asyncio
import json
import socket
from contextlib import suppress
from http.client import HTTPConnection, HTTPException
from pathlib import Path

from p2p.auth.token_credentials import ADMIN_VARIABLE
from p2p.transport.client.blocking_http import RequestBody, read_response_body, send_and_open_response
from p2p.transport.client.errors import parse_error_body
from p2p.transport.socket_path import read_socket_record
from ringrift_core.config.environment import copy_environment, read_secret
from ringrift_core.errors import RingriftError

TIMEOUT_S = 15.0
# error codes for commands that need the user's token; nothing was done
NEEDS_TOKEN_CODES = {"not_leader", "no_credential"}


class NodeNotRunningError(RingriftError):
    """No node is running in the data folder."""


async def request_json(
    data_dir: Path, method: str, path: str, body: RequestBody = None, *, timeout_s: float = TIMEOUT_S
) -> dict[str, object]:
    """Send a request to the node in a data folder and return its response, a JSON object.

    NodeNotRunningError if no node is running, RequestError with its message if it refuses, RingriftError if no valid
    response arrives.
    """
    connection = _UnixHttpConnection(data_dir, timeout_s)
    try:
        found = json.loads(await asyncio.to_thread(_send_request, connection, method, path, body))
    except ValueError:
        found = None
    finally:
        connection.abort()  # if this task is cancelled, nothing waits for the thread
    if not isinstance(found, dict):
        raise RingriftError(f"the node in {data_dir} sent a response that this version does not understand; restart it")
    return found


def fetch_blocking(
    data_dir: Path, method: str, path: str, body: RequestBody = None, *, timeout_s: float = TIMEOUT_S
) -> bytes:
    """Send a request, wait, and return the body of the response; errors as `request_json`."""
    return _send_request(_UnixHttpConnection(data_dir, timeout_s), method, path, body)


class _UnixHttpConnection(HTTPConnection):
    def __init__(self, data_dir: Path, timeout_s: float) -> None:
        super().__init__("node", timeout=timeout_s)
        self.data_dir = data_dir
        self.timeout_s = timeout_s
        self.pid = 0

    def connect(self) -> None:
        """Connect to the Unix socket; NodeNotRunningError if nobody listens there."""
        record = read_socket_record(self.data_dir)
        if record is None:
            raise NodeNotRunningError(f"no node is running in {self.data_dir}")
        self.pid = record.pid
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(self.timeout_s)
        try:
            self.sock.connect(record.socket)
        except PermissionError:
            raise NodeNotRunningError(
                f"no permission to reach the node in {self.data_dir}: run this as the node's user"
            ) from None
        except OSError:
            raise NodeNotRunningError(f"no node is running in {self.data_dir}") from None

    def abort(self) -> None:
        """Close the connection permanently, so that a thread stops waiting for the response."""
        self.auto_open = 0
        with suppress(OSError, AttributeError):  # it has ended already
            self.sock.shutdown(socket.SHUT_RDWR)


def _send_request(
    connection: _UnixHttpConnection, method: str, path: str, body: RequestBody, token: str | None = None
) -> bytes:
    """Send a request and return the body of the response.

    Every client of the socket is an admin of this node. A command for the leader may need an admin token that the node
    does not have: then the command is sent again with the user's token from RINGRIFT_ADMIN_TOKEN.
    """
    node = f"the node in {connection.data_dir}"
    timeout_s = connection.timeout_s
    headers = {} if token is None else {"Authorization": f"Bearer {token}"}
    try:
        with send_and_open_response(connection, method, path, body, headers) as response:
            status, content = response.status, read_response_body(response, node, timeout_s)
    except TimeoutError:
        raise RingriftError(f"{node} (process {connection.pid}) has not responded within {timeout_s:g} s") from None
    except (HTTPException, OSError) as error:
        raise RingriftError(f"{node} closed the connection: {error}") from error
    if status < 400 or path == "/health":
        return content
    error_body = parse_error_body(content)
    if token is None and error_body is not None and error_body.code in NEEDS_TOKEN_CODES:
        token = read_secret(ADMIN_VARIABLE, copy_environment())
        if token is not None:
            return _send_request(connection, method, path, body, token)
    from p2p.transport.server.error_responses import RequestError  # noqa: PLC0415 - loads aiohttp, which commands do without

    if error_body is None:
        raise RequestError(f"the node refused the request with status {status}", status)
    raise RequestError(error_body.text, status, code=error_body.code)
