"""Middleware that gives the commands of release 0.1 only the response fields that they know.

They reject any other field, whereas later releases ignore it. They send no version, so their HTTP libraries identify
them. This grants nothing: a client that imitates them only gets less.
"""

import asyncio
import json
from functools import cache

from aiohttp import web

from p2p.api.first_release_fields import RELEASE_0_1_FIELDS
from p2p.api.guard import PEER
from p2p.net.errors import Handler
from p2p.net.json_answer import raw_json_response
from p2p.net.peer import ConnectionKind

STRICT_RESPONSES = {  # of the responses that 0.1 parses strictly, by method, route and status
    ("GET", "/status", 200): "Status",
    ("GET", "/admin/promote", 200): "PromotionsAnswer",
    ("GET", "/admin/promote/{number}", 200): "Ticket",
    ("POST", "/admin/promote", 200): "PlanAnswer",
    ("POST", "/admin/promote", 202): "Ticket",
    ("POST", "/admin/rollback", 200): "RollbackResult",
}


@web.middleware
async def strip_new_fields_middleware(request: web.Request, handler: Handler) -> web.StreamResponse:
    """The middleware; it goes inside the guard."""
    response, resource = await handler(request), request.match_info.route.resource
    record = None if resource is None else STRICT_RESPONSES.get((request.method, resource.canonical, response.status))
    if record is None or not isinstance(response, web.Response) or not _is_release_0_1_client(request):
        return response
    content = await asyncio.to_thread(lambda: json.dumps(drop_unknown_fields(json.loads(response.text or ""), record)))
    return raw_json_response(content, response.status)


def drop_unknown_fields(value: object, record: str) -> object:
    """A JSON value without the fields that 0.1 lacks; `record` is its type as RELEASE_0_1_FIELDS writes it, or "" for any."""
    if isinstance(value, list):
        return [drop_unknown_fields(item, record) for item in value]
    if not record or not isinstance(value, dict):
        return value
    fields = dict.fromkeys(value, record[1:]) if record.startswith("*") else _parse_field_types(record)
    return {name: drop_unknown_fields(item, fields[name]) for name, item in value.items() if name in fields}


@cache
def _parse_field_types(record: str) -> dict[str, str]:
    return {name: kind for name, _, kind in (field.partition(":") for field in RELEASE_0_1_FIELDS[record].split())}


def _is_release_0_1_client(request: web.Request) -> bool:
    """0.1 uses aiohttp on the socket and urllib over TCP; later releases use http.client for both."""
    agent = request.headers.get("User-Agent", "")
    if request[PEER].kind is ConnectionKind.SOCKET:
        return "aiohttp/" in agent and request.headers.get("Host") == "node"
    # A proxy may add `Connection: close` to a later client's request, but only urllib starts with this header.
    is_urllib = request.headers.get("Connection") == "close" and next(iter(request.headers)) == "Accept-Encoding"
    return agent == "ringrift-client" and is_urllib
