"""Sends events to clients as streams of server-sent events (WHATWG HTML 9.2).

Each message has a cursor as its `id:`, from which a client can resume. A stream has no queue: it reads the journal. If
a client is so slow that the journal no longer has its next events, the stream ends with a comment. The number of
streams is limited, and a client that stops reading is disconnected.
"""

import asyncio
import json
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial

from aiohttp import web

from managers.events.event_journal import Cursor, EventFilter, EventJournal, JournalPage, format_cursor
from p2p.api.auth_middleware import GRANT, PRINCIPAL
from p2p.auth.principals import OUTSIDERS
from p2p.transport.server.error_responses import RequestError

STREAMS_MAX = 32
HEARTBEAT_S = 15.0
WRITE_S = 30.0  # how long a client may take to accept a write
PAGE = 200  # most events in one write
DISCONNECT_POLL_S = 1.0  # how often to check whether the client has gone or its credential has expired
RETRY_MS = 2000  # how long a browser waits before it reconnects
HEADERS = {"Content-Type": "text/event-stream; charset=utf-8", "Cache-Control": "no-store", "X-Accel-Buffering": "no"}


class EventStreams:
    """The open streams of a node."""

    def __init__(self, journal: EventJournal, *, heartbeat_s: float = HEARTBEAT_S, limit: int = STREAMS_MAX) -> None:
        self._journal = journal
        self._heartbeat_s = heartbeat_s
        self._streams_max = limit
        self._tasks: set[asyncio.Task[None]] = set()
        self._viewer_tasks: set[asyncio.Task[None]] = set()  # the streams of read-only viewers

    @property
    def open_count(self) -> int:
        """The number of open streams."""
        return len(self._tasks)

    async def stream_journal(self, request: web.Request, cursor: Cursor, wanted: EventFilter) -> web.StreamResponse:
        """Stream the journal's events from a cursor. The limits of `serve_sse_response` apply."""
        return await self.serve_sse_response(request, partial(self._write_journal_events, cursor, wanted))

    async def serve_sse_response(
        self, request: web.Request, write_all: Callable[[web.StreamResponse], Awaitable[None]]
    ) -> web.StreamResponse:
        """Open a stream of server-sent events, and let `write_all` write to it.

        The stream ends when `write_all` returns, the client disconnects, its credential expires or the node stops.
        Raises RequestError if too many streams are open. Viewers may use only half of them.
        """
        is_viewer = request[PRINCIPAL] in OUTSIDERS
        if len(self._tasks) >= self._streams_max or (is_viewer and len(self._viewer_tasks) >= self._streams_max // 2):
            text = f"{self._streams_max} streams are already open; close one, or request the events page by page"
            raise RequestError(text, 503)
        response = web.StreamResponse(headers=HEADERS)
        if request.method == "HEAD":
            return response

        grant = request.get(GRANT)
        task = asyncio.create_task(_write_until_disconnect(request, response, write_all), name="event stream")
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        if is_viewer:
            self._viewer_tasks.add(task)
            task.add_done_callback(self._viewer_tasks.discard)

        try:
            while request.transport is not None and not task.done() and (grant is None or grant.is_valid()):
                await asyncio.wait([task], timeout=DISCONNECT_POLL_S)
        finally:
            task.cancel()
        return response

    async def close(self) -> None:
        """End all streams, when the node stops."""
        for task in self._tasks:
            task.cancel()
        if self._tasks:
            await asyncio.wait(self._tasks)

    async def _write_journal_events(
        self, cursor: Cursor, event_filter: EventFilter, response: web.StreamResponse
    ) -> None:
        """Write events as they come. A gap at the start is reported to the client. A later one ends the stream."""
        await write_with_timeout(response, f"retry: {RETRY_MS}\nid: {format_cursor(cursor)}\n\n")
        page = self._journal.after(cursor, PAGE, event_filter)
        if page.gap:
            await write_with_timeout(response, "event: gap\ndata: {}\n\n")

        while True:
            if page.entries:
                await write_with_timeout(response, await asyncio.to_thread(encode_sse_page, page))
            else:
                await self._journal.wait(page.next, self._heartbeat_s)
                if self._journal.end <= page.next:
                    await write_with_timeout(response, f": heartbeat\nid: {format_cursor(page.next)}\n\n")
            page = self._journal.after(page.next, PAGE, event_filter)
            if page.gap:
                await write_with_timeout(response, ": cut off: this client is too slow; reconnect for the rest\n\n")
                return


async def write_with_timeout(response: web.StreamResponse, text: str) -> None:
    """Write to a stream.

    Raises TimeoutError if the client does not read.
    """
    async with asyncio.timeout(WRITE_S):
        await response.write(text.encode())


async def _write_until_disconnect(
    request: web.Request, response: web.StreamResponse, write_all: Callable[[web.StreamResponse], Awaitable[None]]
) -> None:
    with suppress(ConnectionError, TimeoutError):  # the client has gone, or does not read
        await response.prepare(request)
        await write_all(response)


def encode_sse_page(page: JournalPage) -> str:
    """Return the events of a page as server-sent events."""
    return "".join(
        f"id: {format_cursor(entry.cursor)}\ndata: {json.dumps(entry.row.model_dump(mode='json'))}\n\n"
        for entry in page.entries
    )
