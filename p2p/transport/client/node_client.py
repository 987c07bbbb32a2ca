"""NodeClient: the blocking client through which commands and scripts call a node.

Its subclasses only provide the connection: SocketClient (unix_socket.py) and NodeHttp (p2p/client/node_http.py). So a
request raises the same exceptions over both; errors.py lists them.
"""

import json
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from dataclasses import replace
from http import HTTPStatus
from http.client import HTTPResponse
from typing import Self
from urllib.parse import urlencode

from pydantic import BaseModel, ValidationError

from managers.state.printable_line import one_line
from p2p.transport.client.blocking_http import RequestBody, read_response_body
from p2p.transport.client.errors import (
    MISSING_ROUTE,
    InvalidRequestError,
    NodeRefusal,
    NodeUnreachable,
    parse_error_body,
)
from ringrift_core.errors import RingriftError

TIMEOUT_S = 15.0  # time limit for a whole response
SILENCE_S = 45.0  # longest pause in a download or an event stream; the time of three stream heartbeats
LINE_BYTES_MAX = 1 << 20  # longest line in a stream of events
MESSAGE_CHARS_MAX = 1000  # longer error messages are truncated
UNKNOWN_FIELD = "Extra inputs are not permitted"  # pydantic's message, which nodes pass on
CHECK_RELEASE = "check that the node runs the same release as this program"
TOKEN = "RINGRIFT_ADMIN_TOKEN"  # noqa: S105 - the name of the variable


class NodeClient(ABC):
    """Sends requests to one node, with size limits, timeouts, and errors that say what to do."""

    token: str | None
    timeout_s: float
    monotonic: Callable[[], float]

    @property
    @abstractmethod
    def label(self) -> str:
        """What messages call the node."""

    def with_timeout(self, timeout_s: float) -> Self:
        """Return a client for the same node with another time limit."""
        return replace(self, timeout_s=timeout_s)  # type: ignore[type-var]  # the subclasses are dataclasses

    def get[ResponseT: BaseModel](
        self,
        path: str,
        schema: type[ResponseT],
        query: Mapping[str, str | int] | None = None,
        *,
        ok_statuses: tuple[int, ...] = (),
    ) -> ResponseT:
        """Send a GET request and parse the response. Raises the errors of `request` and `parse_response`."""
        return parse_response(schema, self.request("GET", _append_query(path, query), ok_statuses=ok_statuses))

    def post[ResponseT: BaseModel](self, path: str, schema: type[ResponseT], body: Mapping[str, object]) -> ResponseT:
        """Send a POST request and parse the response. Raises the errors of `request` and `parse_response`."""
        return parse_response(schema, self.request("POST", path, body))

    def request(self, method: str, path: str, body: RequestBody = None, *, ok_statuses: tuple[int, ...] = ()) -> bytes:
        """Send a request and return the body of the response, which is a JSON object.

        Raises NodeUnreachable if no node responds, and RequestError for an error status that is not in `ok_statuses`.
        """
        with self._open_response(method, path, self.timeout_s, body, self._auth_headers) as response:
            status = response.status
            content = read_response_body(response, self.label, self.timeout_s, self.monotonic)

        is_success = HTTPStatus.OK <= status < HTTPStatus.MULTIPLE_CHOICES
        if not is_success and status not in ok_statuses:
            raise self._error_from_response(path, status, content)
        if not is_json_object(content):
            raise NodeUnreachable(self._describe_foreign_response(status))
        return content

    def download(self, path: str, bytes_max: int) -> bytes:
        """Return the first `bytes_max` bytes of a file. There is no time limit while data keeps arriving."""
        with self._open_stream(path, {"Accept": "*/*"}) as response:
            return response.read(bytes_max)

    @contextmanager
    def stream_sse_lines(self, path: str, query: Mapping[str, str | int], last_id: str) -> Iterator[Iterator[bytes]]:
        """Yield the lines of an event stream as they arrive. Raises NodeUnreachable if it breaks off or stalls."""
        headers = {"Accept": "text/event-stream", "Last-Event-ID": last_id}
        with self._open_stream(_append_query(path, query), headers) as response:
            yield _iter_stream_lines(response)

    @abstractmethod
    def _open_response(
        self, method: str, path: str, timeout_s: float, body: RequestBody, headers: Mapping[str, str]
    ) -> AbstractContextManager[HTTPResponse]:
        """Connect and send a request. Raises NodeUnreachable if the connection fails, even within the block."""

    @contextmanager
    def _open_stream(self, path: str, headers: Mapping[str, str]) -> Iterator[HTTPResponse]:
        with self._open_response("GET", path, SILENCE_S, None, {**self._auth_headers, **headers}) as response:
            if response.status != HTTPStatus.OK:
                content = read_response_body(response, self.label, self.timeout_s, self.monotonic)
                raise self._error_from_response(path, response.status, content)
            yield response

    @property
    def _auth_headers(self) -> dict[str, str]:
        return {} if self.token is None else {"Authorization": f"Bearer {self.token}"}

    def _error_from_response(self, path: str, status: int, content: bytes) -> RingriftError:
        """Build the exception for an error response, from the node's message and advice on what to do."""
        error = parse_error_body(content)
        if error is None:
            return NodeUnreachable(self._describe_foreign_response(status))

        message = one_line(error.text, MESSAGE_CHARS_MAX)
        if status == HTTPStatus.BAD_REQUEST:
            if UNKNOWN_FIELD in message:
                message += f"; {CHECK_RELEASE}"
            return InvalidRequestError(message, code=error.code)

        if error.details == MISSING_ROUTE:
            message = self._describe_missing_route(path.partition("?")[0])
        elif status == HTTPStatus.UNAUTHORIZED and self.token is None:
            message += f"; set {TOKEN} to the node's token"
        elif status == HTTPStatus.UNAUTHORIZED:
            message += f"; {TOKEN} is not the node's token"
        elif status == HTTPStatus.FORBIDDEN:
            message += f"; {TOKEN} must be a token with permission for this action"
        return NodeRefusal(message, status, error.code, str(error.details.get("data_dir", "")))

    def _describe_missing_route(self, path: str) -> str:
        return f"the node has no route {path}: it runs another version of RingRift, or its leader does"

    def _describe_foreign_response(self, status: int) -> str:
        return f"{self.label} sent a response that this version does not understand (status {status}); restart it"


def parse_response[ResponseT: BaseModel](schema: type[ResponseT], content: bytes) -> ResponseT:
    """Parse a response, ignoring unknown fields. Raises RingriftError if it does not fit."""
    try:
        return schema.model_validate_json(content, extra="ignore")
    except ValidationError as error:
        location = error.errors(include_input=False)[0]["loc"]
        field_path = one_line(".".join(map(str, location))) or "form"
        raise RingriftError(
            f"the node is running a different version of RingRift (its response differs in {field_path}); "
            "use the node's version"
        ) from None


def is_json_object(content: bytes) -> bool:
    """Whether the bytes are a JSON object."""
    try:
        return isinstance(json.loads(content), dict)
    except ValueError, RecursionError:
        return False


def _append_query(path: str, query: Mapping[str, str | int] | None) -> str:
    return f"{path}?{urlencode(query)}" if query else path


def _iter_stream_lines(response: HTTPResponse) -> Iterator[bytes]:
    while line := response.readline(LINE_BYTES_MAX):
        yield line
        if not line.endswith(b"\n"):
            return  # the line was cut; the client resumes after the last whole message
