"""Builds JSON responses from records, and reads the query parameter `limit`.

Records are written by pydantic's own serializer, which is faster than converting them for orjson. orjson writes what is
large and not a record: the OpenAPI description and recorded games.
"""

from collections.abc import Mapping

from aiohttp import web
from pydantic import BaseModel

from p2p.net.errors import Handler, RequestError
from ringrift_core.config.input_coercion import coerce_value

Handlers = Mapping[str, Handler]  # by method and pattern, such as "GET /jobs/{id}"
LIMIT_MAX = 1000  # rows in an answer
LIMIT_DEFAULT = 100


def json_response(record: BaseModel, status: int = 200) -> web.Response:
    """A response with a record as JSON. Serialize large records in a thread instead, and use `raw_json_response`."""
    return raw_json_response(record.model_dump_json(), status)


def raw_json_response(content: str | bytes, status: int = 200) -> web.Response:
    """A response with JSON that is serialized already."""
    return web.Response(body=content, status=status, content_type="application/json")


def parse_limit_param(request: web.Request) -> int:
    """The query parameter `limit`, by default LIMIT_DEFAULT; RequestError if it is not a number from 1 to LIMIT_MAX."""
    return parse_int_param(request, "limit", 1, LIMIT_MAX, LIMIT_DEFAULT)


def parse_int_param(request: web.Request, name: str, minimum: int, maximum: int = LIMIT_MAX, default: int = 0) -> int:
    """A query parameter, `default` if it is absent; RequestError if it is not a number from `minimum` to `maximum`."""
    text = get_query_param(request, name) or str(default)
    number = coerce_value(text, {"type": "integer"})
    if not (isinstance(number, int) and minimum <= number <= maximum):
        raise RequestError(f"{name} is {text[:20]!r}; use a number from {minimum} to {maximum}")
    return number


def get_query_param(request: web.Request, name: str) -> str | None:
    """A query parameter; None if it is absent, or is empty or `null`, as clients send a missing value."""
    text = request.query.get(name, "").strip()
    return None if text in {"", "null"} else text
