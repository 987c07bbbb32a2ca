"""JSON in HTTP handlers: reads and checks request bodies, parses query parameters, and builds responses.

A body is checked before its handler runs: size, time, JSON syntax and nesting depth. The depth is counted without
recursion, before the JSON is parsed.
"""

import asyncio
import json
import re
from collections.abc import Mapping

from aiohttp import web
from pydantic import BaseModel

from p2p.transport.server.error_responses import Handler, RequestError
from ringrift_core.config.input_coercion import coerce_value

Handlers = Mapping[str, Handler]  # by method and pattern, such as "GET /jobs/{id}"
LIMIT_MAX = 1000  # most rows in a response
LIMIT_DEFAULT = 100
INLINE_BYTES_MAX = 16 << 10  # larger responses are compressed in a thread
DEPTH_MAX = 32  # the deepest allowed nesting of lists and objects
# Matches a JSON string or a bracket. An unterminated string matches to the end, so that each byte is scanned once.
_TOKEN = re.compile(rb'"(?:[^"\\]|\\.)*+(?:"|\\?\Z)|[\[{]|[\]}]', re.DOTALL)


def json_response(record: BaseModel, status: int = 200) -> web.Response:
    """Respond with a record as JSON. For a large record, serialize it in a thread and use `raw_json_response`."""
    return raw_json_response(record.model_dump_json(), status)


def raw_json_response(content: str | bytes, status: int = 200) -> web.Response:
    """Return a response with JSON that is serialized already."""
    return web.Response(body=content, status=status, content_type="application/json")


def compressed_json_response(content: bytes) -> web.Response:
    """Like `raw_json_response`, but compressed if the request's `Accept-Encoding` allows it."""
    headers = {"Vary": "Accept-Encoding"}
    response = web.Response(
        body=content, content_type="application/json", headers=headers, zlib_executor_size=INLINE_BYTES_MAX
    )
    response.enable_compression()
    return response


def parse_limit_param(request: web.Request) -> int:
    """Return the query parameter `limit`, by default LIMIT_DEFAULT.

    Raises RequestError if it is not a number from 1 to LIMIT_MAX.
    """
    return parse_int_param(request, "limit", 1, LIMIT_MAX, LIMIT_DEFAULT)


def parse_int_param(request: web.Request, name: str, minimum: int, maximum: int = LIMIT_MAX, default: int = 0) -> int:
    """Return a query parameter as an integer, or `default` if it is absent.

    Raises RequestError if it is not a number from `minimum` to `maximum`.
    """
    text = get_query_param(request, name) or str(default)
    number = coerce_value(text, {"type": "integer"})
    if not (isinstance(number, int) and minimum <= number <= maximum):
        raise RequestError(f"{name} is {text[:20]!r}; use a number from {minimum} to {maximum}")
    return number


def get_query_param(request: web.Request, name: str) -> str | None:
    """Return a query parameter, or None if it is absent, empty or `null`, which clients send for a missing value."""
    text = request.query.get(name, "").strip()
    return None if text in {"", "null"} else text


async def read_body(request: web.Request, limit_s: float, bytes_max: int) -> bytes:
    """Read the body of a request.

    Raises RequestError if it has a Content-Encoding, is too long or takes too long. A body without Content-Length is
    read up to the limit of the aiohttp application before its length is checked.
    """
    if request.headers.get("Content-Encoding", "identity").strip().lower() != "identity":
        raise RequestError("send the body uncompressed, without Content-Encoding", 415)
    if (request.content_length or 0) > bytes_max:
        raise RequestError("the request body is too long", 413)

    try:
        async with asyncio.timeout(limit_s):
            content = await request.read()
    except TimeoutError:
        raise RequestError(f"the request body did not arrive within {limit_s:g} s", 408) from None
    except web.HTTPRequestEntityTooLarge:
        raise RequestError("the request body is too long", 413) from None
    except (web.RequestPayloadError, web.HTTPException, ConnectionError) as error:
        raise RequestError("the request body is incomplete or malformed") from error
    if len(content) > bytes_max:
        raise RequestError("the request body is too long", 413)
    return content


def require_valid_json(content: bytes) -> None:
    """Raise RequestError unless a body is empty, or is UTF-8 JSON with at most DEPTH_MAX levels."""
    if not content:
        return
    if is_nested_too_deep(content, DEPTH_MAX):
        raise RequestError(f"the request body is nested more than {DEPTH_MAX} levels deep")
    try:
        json.loads(content.decode())
    except ValueError, RecursionError:
        raise RequestError("the request body is not valid JSON") from None


def is_nested_too_deep(content: bytes, depth_max: int) -> bool:
    """Return whether lists and objects are nested deeper than `depth_max`. Takes linear time for any content."""
    depth = 0
    for token in _TOKEN.finditer(content):
        first_byte = token[0][:1]
        if first_byte in b"[{":
            depth += 1
            if depth > depth_max:
                return True
        elif first_byte in b"]}":
            depth -= 1
    return False
