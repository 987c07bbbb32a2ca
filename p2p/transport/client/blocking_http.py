"""Sends requests over connections of http.client and waits for the responses.

For commands and scripts, which start faster without aiohttp; httpx would add half to their start-up time. http.client
follows no redirects and uses no proxies, so a token reaches only the addressed node.
"""

import json
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, contextmanager
from http.client import HTTPConnection, HTTPResponse

from ringrift_core.errors import RingriftError

RESPONSE_BYTES_MAX = 16 << 20  # enough for the longest list of nets, with their ratings and notes
PART_BYTES = 1 << 16

RequestBody = Mapping[str, object] | bytes | None  # a mapping is sent as JSON


@contextmanager
def send_and_open_response(
    connection: HTTPConnection,
    method: str,
    target: str,
    body: RequestBody = None,
    headers: Mapping[str, str] | None = None,
) -> Iterator[HTTPResponse]:
    """Send a request. The response can be read within the block, which closes the connection."""
    all_headers = {"Accept": "application/json", "User-Agent": "ringrift-client", **(headers or {})}
    content = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
    if content is not None:
        all_headers["Content-Type"] = "application/octet-stream" if isinstance(body, bytes) else "application/json"
    with closing(connection):
        connection.request(method, target, content, all_headers)
        with connection.getresponse() as response:
            yield response


def read_response_body(
    response: HTTPResponse, node: str, timeout_s: float, monotonic: Callable[[], float] = time.monotonic
) -> bytes:
    """Read the body of a response. `node` names the sender in messages.

    Raises TimeoutError if that takes too long, and RingriftError if the body is too large.
    """
    content = bytearray()
    deadline = monotonic() + timeout_s
    while part := response.read1(PART_BYTES):
        content += part
        if len(content) > RESPONSE_BYTES_MAX:
            raise RingriftError(
                f"{node} responded with more than {RESPONSE_BYTES_MAX >> 20} MiB; it is not a RingRift node"
            )
        if monotonic() > deadline:
            raise TimeoutError(f"no complete response within {timeout_s:g} s")
    return bytes(content)
