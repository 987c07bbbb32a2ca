"""Handlers that list events page by page, stream them, and publish new ones.

GET  /events?since=SEQ&limit=N&weight=outcome  {"events", "next", "gap"}; filters: types, weight, game, node
GET  /events  with Accept: text/event-stream   server-sent events (sse_streams.py), with the same filters
POST /events  {"type", "payload", "source"}    202: passed to this node's subscribers
"""

import asyncio
import sys
from dataclasses import replace
from typing import get_args

from aiohttp import web

from managers.events.base import EventType, parse_event_type
from managers.events.event_journal import Cursor, EventFilter, EventJournal, JournalPage, format_cursor, parse_cursor
from managers.events.event_router import EventRouter
from managers.events.records import Importance
from p2p.api.query_params import parse_game_param
from p2p.api.schemas.requests import PublishEventRequest
from p2p.api.schemas.responses import EventsResponse, PublishEventResponse
from p2p.api.sse_streams import EventStreams
from p2p.transport.server import json_io
from p2p.transport.server.error_responses import RequestError, parse_request_body

SSE_CONTENT_TYPE = "text/event-stream"
LAST_ID = "Last-Event-ID"
TYPES_MAX = 100


def event_handlers(journal: EventJournal, router: EventRouter, streams: EventStreams) -> json_io.Handlers:
    """Return the handlers, by route."""

    async def events(request: web.Request) -> web.StreamResponse:
        event_filter = parse_event_filter(request)
        if SSE_CONTENT_TYPE in request.headers.get("Accept", ""):
            last_event_id = request.headers.get(LAST_ID)
            cursor = parse_cursor(last_event_id) if last_event_id else parse_since_param(request)
            return await streams.stream_journal(request, journal.end if cursor is None else cursor, event_filter)

        limit = json_io.parse_limit_param(request)
        wants_newest = json_io.parse_int_param(request, "newest", 0, 1)
        page = journal.after(parse_since_param(request), sys.maxsize if wants_newest else limit, event_filter)
        page = replace(page, entries=page.entries[-limit:])
        return json_io.raw_json_response(await asyncio.to_thread(encode_event_page, page))

    async def publish(request: web.Request) -> web.Response:
        body = await parse_request_body(request, PublishEventRequest)
        event = router.publish(body.type, body.payload, body.source).event
        return json_io.json_response(PublishEventResponse(type=event.type.value, event_id=event.event_id), 202)

    return {"GET /events": events, "POST /events": publish}


def encode_event_page(page: JournalPage) -> str:
    """Serialize a page of events as the JSON body of a response."""
    rows = tuple(entry.row for entry in page.entries)
    return EventsResponse(events=rows, next=format_cursor(page.next), gap=page.gap).model_dump_json()


def parse_since_param(request: web.Request) -> Cursor | None:
    """Return the query parameter `since`, or None if it is absent.

    Raises InvalidArgumentError if it is not a cursor.
    """
    text = json_io.get_query_param(request, "since")
    return parse_cursor(text) if text else None


def parse_event_filter(request: web.Request) -> EventFilter:
    """Parse the event filter in a request's query.

    Raises RulesError or RequestError for a value that no event can match.
    """
    types = parse_event_types(request)
    weights = parse_importance_param(request)
    return EventFilter(types, weights, parse_game_param(request), json_io.get_query_param(request, "node"))


def parse_importance_param(request: web.Request) -> frozenset[Importance]:
    """Return the importances that the query parameter `weight` selects. An empty set selects all.

    Raises RequestError for an unknown value.
    """
    values = [value.lower() for value in parse_list_param(request, "weight")]
    if unknown := sorted(set(values) - set(get_args(Importance))):
        raise RequestError(f"unknown weight {unknown[0][:20]!r}; use one or more of {', '.join(get_args(Importance))}")
    return frozenset(weight for weight in get_args(Importance) if weight in values)


def parse_list_param(request: web.Request, name: str) -> list[str]:
    """Return the comma-separated values of a query parameter."""
    text = json_io.get_query_param(request, name) or ""
    return [value.strip() for value in text.split(",") if value.strip()]


def parse_event_types(request: web.Request) -> frozenset[EventType]:
    """Return the event types that the query selects. An empty set selects all.

    Raises InvalidArgumentError for an unknown type.
    """
    names = parse_list_param(request, "types")
    if len(names) > TYPES_MAX:
        raise RequestError(f"at most {TYPES_MAX} event types can be requested at once")
    return frozenset(parse_event_type(name) for name in names)
