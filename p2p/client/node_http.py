"""Blocking HTTP client for a node, with size limits, timeouts, and errors that say what to do.

It follows no redirects and uses no proxies, so that the token goes only to the node at the given URL. No message
contains the token. The command-line tools and the accessors of `p2p.client` both use this client.
"""

import json
import time
import warnings
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.client import HTTPConnection, HTTPException, HTTPResponse, HTTPSConnection, RemoteDisconnected
from typing import TypeVar
from urllib.parse import quote, urlencode, urlsplit

from pydantic import BaseModel, ConfigDict, ValidationError

from managers.state.printable_line import one_line
from p2p.client.attached import get_in_process_node
from p2p.transport.client.blocking_http import RequestBody, read_response_body, send_and_open_response
from p2p.transport.client.errors import NodeRefusal, NodeUnreachable, describe_connect_error, parse_error_body
from ringrift_core.config.address_parsing import is_loopback_host
from ringrift_core.config.environment import ConfigError, copy_environment, p2p_url, read_secret
from ringrift_core.errors import InvalidArgumentError, RingriftError

TIMEOUT_S = 15.0  # for a whole response
SILENCE_S = 45.0  # longest pause in a stream of events: three heartbeats
LINE_BYTES_MAX = 1 << 20  # of a stream
UNKNOWN_FIELD = "Extra inputs are not permitted"  # pydantic's message, which nodes of every version pass on
OLDER_NODE = "if the node runs an older version of RingRift, update it"
MESSAGE_CHARS_MAX = 1000  # characters of an error message
TOKEN = "RINGRIFT_ADMIN_TOKEN"  # noqa: S105 - the name of the variable


class LenientResponseBase(BaseModel):
    """Base class of responses; fields that this version does not know are ignored."""

    model_config = ConfigDict(frozen=True, extra="ignore")


ResponseT = TypeVar("ResponseT", bound=BaseModel)


@dataclass(frozen=True)
class NodeHttp:
    """A client for one node."""

    url: str  # http or https, without a slash at the end
    token: str | None = field(default=None, repr=False)
    timeout_s: float = TIMEOUT_S
    monotonic: Callable[[], float] = field(default=time.monotonic, repr=False)
    url_advice: str = "set RINGRIFT_P2P_URL to its address"  # advice in errors if no node is at the URL

    def __post_init__(self) -> None:
        """ConfigError for a token that cannot be sent in a header."""
        text = self.token
        if text is not None and (not text.isascii() or not text.isprintable() or " " in text):
            raise ConfigError(f"{TOKEN} is not a valid token; set it to the node's token, on a single line")

    @property
    def cleartext_token_warning(self) -> str:
        """A warning if the token is sent unencrypted over a network, else ""."""
        parts = urlsplit(self.url)
        if self.token is None or parts.scheme == "https" or is_loopback_host(parts.hostname or ""):
            return ""
        return (
            f"{TOKEN} is sent to {self.url} unencrypted, so anyone on the network path can read it; use https, or "
            "a tunnel"
        )

    def get(
        self,
        path: str,
        schema: type[ResponseT],
        query: Mapping[str, str | int] | None = None,
        *,
        ok_statuses: tuple[int, ...] = (),
    ) -> ResponseT:
        """Send a GET request and parse the response; the statuses in `ok_statuses` count as success too.

        NodeUnreachable if no node responds, InvalidArgumentError for status 400, NodeRefusal for other errors,
        RingriftError if the response does not match the schema.
        """
        return self._parse_response(self.request("GET", _append_query(path, query), ok_statuses=ok_statuses), schema)

    def post(self, path: str, schema: type[ResponseT], body: Mapping[str, object]) -> ResponseT:
        """Send a POST request and parse the response; errors as `get`."""
        return self._parse_response(self.request("POST", path, body), schema)

    def request(self, method: str, path: str, body: RequestBody = None, *, ok_statuses: tuple[int, ...] = ()) -> bytes:
        """Send a request and return the body of the response, any JSON object; other errors as `get`."""
        with self._open_response(method, path, self.timeout_s, body) as response:
            status = response.status
            content = read_response_body(response, self.url, self.timeout_s, self.monotonic)
        if status not in ok_statuses and not 200 <= status < 300:
            raise self._error_from_response(status, content)
        if not is_json_object(content):
            raise self._not_a_node_error(status)
        return content

    def download(self, path: str, bytes_max: int) -> bytes:
        """The first `bytes_max` bytes of a file, however long they take while data arrives; errors as `get`."""
        with self._open_response("GET", path, SILENCE_S, headers={"Accept": "*/*"}) as response:
            self._require_ok(response)
            return response.read(bytes_max)

    @contextmanager
    def stream_sse_lines(self, path: str, query: Mapping[str, str | int], last_id: str) -> Iterator[Iterator[bytes]]:
        """The lines of an event stream as they arrive; NodeUnreachable if it breaks off or pauses for too long."""
        headers = {"Accept": "text/event-stream", "Last-Event-ID": last_id}
        with self._open_response("GET", _append_query(path, query), SILENCE_S, headers=headers) as response:
            self._require_ok(response)
            yield _iter_stream_lines(response)

    @contextmanager
    def _open_response(
        self,
        method: str,
        path: str,
        timeout_s: float,
        body: RequestBody = None,
        headers: Mapping[str, str] | None = None,
    ) -> Iterator[HTTPResponse]:
        """Send a request; NodeUnreachable if the connection fails, also while the response is read in the block."""
        auth = {} if self.token is None else {"Authorization": f"Bearer {self.token}"}
        parts = urlsplit(self.url)
        headers = {**auth, **(headers or {})}
        kind = HTTPSConnection if parts.scheme == "https" else HTTPConnection
        try:
            connection = kind(parts.netloc, timeout=timeout_s)
            with send_and_open_response(connection, method, f"{parts.path}{path}", body, headers) as response:
                yield response
        except (OSError, HTTPException, ValueError) as error:
            message = describe_connect_error(error)
            if isinstance(error, RemoteDisconnected) and parts.scheme == "http":
                message = "it closed the connection; it may expect https"
            raise NodeUnreachable(
                f"no node is responding at {self.url} ({message}); start one with `ringrift-p2p`, or {self.url_advice}"
            ) from error

    def _require_ok(self, response: HTTPResponse) -> None:
        if response.status != 200:
            content = read_response_body(response, self.url, self.timeout_s, self.monotonic)
            raise self._error_from_response(response.status, content)

    def _parse_response(self, content: bytes, schema: type[ResponseT]) -> ResponseT:
        try:
            return schema.model_validate_json(content, extra="ignore")
        except ValidationError as error:
            first = error.errors(include_url=False, include_input=False)[0]
            where = f"{'.'.join(map(str, first['loc'])) or 'answer'}: {first['msg']}"
            raise RingriftError(
                f"{self.url} sent a response that this version does not understand ({where[:200]})"
            ) from error

    def _error_from_response(self, status: int, content: bytes) -> RingriftError:
        """The exception for an error response: the node's message and advice; NodeUnreachable if no node sent it."""
        fault = parse_error_body(content)
        if fault is None:
            return self._not_a_node_error(status)
        message = one_line(fault.text, MESSAGE_CHARS_MAX)
        if status == 400:
            return InvalidArgumentError(f"{message}; {OLDER_NODE}" if UNKNOWN_FIELD in message else message)
        if status == 401:
            message += f"; {f'set {TOKEN} to' if self.token is None else f'{TOKEN} is not'} the node's token"
        elif status == 403:
            message += f"; {TOKEN} must be a token with permission for this action"
        return NodeRefusal(message, status, fault.code)

    def _not_a_node_error(self, status: int) -> NodeUnreachable:
        where = f"{self.url} is not a RingRift node, or a proxy in front of it answered (status {status})"
        return NodeUnreachable(f"what answers at {where}; {self.url_advice}")


class InProcessNodeHttp(NodeHttp):
    """A client for the node of this process, through its Unix socket; PreconditionError on that node's thread."""

    def request(
        self,
        method: str,
        path: str,
        body: RequestBody = None,
        *,
        ok_statuses: tuple[int, ...] = (),  # noqa: ARG002 - only for `/health`, whose response the socket passes on
    ) -> bytes:
        """Send a request, as `NodeHttp.request` does."""
        here = get_in_process_node()
        if here is None:
            raise NodeUnreachable("the node in this process has stopped")
        return here.request(method, path, body, self.timeout_s)


def node_http() -> NodeHttp:
    """A client for the node of this process; without one, for the node at `p2p_url()`."""
    if get_in_process_node() is not None:
        return InProcessNodeHttp("http://node")
    http = NodeHttp(p2p_url(), read_secret(TOKEN, copy_environment()))
    if http.cleartext_token_warning:
        warnings.warn(http.cleartext_token_warning, stacklevel=3)
    return http


def is_json_object(content: bytes) -> bool:
    """Whether bytes are a JSON object."""
    try:
        return isinstance(json.loads(content), dict)
    except (ValueError, RecursionError):
        return False


def quote_path_segment(text: str) -> str:
    """A string escaped as one segment of a path."""
    return quote(text, safe="")


def _append_query(path: str, query: Mapping[str, str | int] | None) -> str:
    return f"{path}?{urlencode(query)}" if query else path


def _iter_stream_lines(response: HTTPResponse) -> Iterator[bytes]:
    while line := response.readline(LINE_BYTES_MAX):
        yield line
        if not line.endswith(b"\n"):
            return  # a cut line: the client resumes after the last whole message
