"""Parses a node's stream of server-sent events, and follows it in a thread that reconnects after errors.

Everything is pure except `EventFollower`. It has two threads: one reads the stream, one runs the router that passes
events to handlers. Both are daemon threads, so the process can end without stopping them.
"""

import asyncio
import logging
import secrets
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import Future
from dataclasses import dataclass

from pydantic import Field, ValidationError

from managers.events.base import Event
from managers.events.catalog import make_event_by_name
from managers.events.event_router import EventRouter
from p2p.client.node_http import LenientResponseBase
from p2p.transport.client.node_client import NodeClient
from ringrift_core.backoff import backoff_s
from ringrift_core.errors import RingriftError, RulesError
from ringrift_core.system.wall_clock import wall_clock

STREAM = "/events"
READY_S = 10.0  # time that the router's thread gets to start, and to respond to a call
FIRST_WAIT_S = 0.5  # pause before reconnecting; doubles with each failure, up to WAIT_MAX_S
WAIT_MAX_S = 30.0
DATA_CHARS_MAX = 1 << 20  # longer messages cannot be events of a node
PAGE = 1000  # events in one request
PAGES_MAX = 50
FUTURE_SEQ = 10**17  # beyond any real seq, so a request for it returns only the cursor of the latest event
NAME = "client"  # the source of events that a client publishes

logger = logging.getLogger(__name__)


class WireEvent(LenientResponseBase):
    """An event as a node sends it."""

    type: str
    timestamp: float
    source: str
    event_id: str = ""
    seq: int | None = None  # the state transition that caused it, or the last one before it
    payload: Mapping[str, object] = Field(default_factory=dict)


class EventPage(LenientResponseBase):
    """The response of GET /events."""

    events: tuple[WireEvent, ...]
    next: str | int  # the cursor to continue from
    gap: bool = False  # some events before these are missing


@dataclass(frozen=True, slots=True)
class SseMessage:
    """One server-sent event."""

    data: str
    id: str | None = None  # the cursor to resume from
    kind: str = "message"


def parse_sse_messages(lines: Iterable[bytes]) -> Iterator[SseMessage]:
    """Parse the lines of a stream into messages (WHATWG HTML 9.2.6). An incomplete last message is dropped.

    Raises RingriftError for a message that is too long to be an event.
    """
    data_lines: list[str] = []
    size = 0
    cursor = None
    kind = "message"
    for line in lines:
        text = line.decode("utf-8", "replace").rstrip("\r\n")
        if not text:
            if data_lines or cursor is not None:
                yield SseMessage("\n".join(data_lines), cursor, kind)
            data_lines = []
            size = 0
            cursor = None
            kind = "message"
            continue

        field, _, value = text.partition(":")
        value = value.removeprefix(" ")
        if field == "data":
            data_lines.append(value)
            size += len(value)
            if size > DATA_CHARS_MAX:
                raise RingriftError(f"an event exceeds {DATA_CHARS_MAX} characters")
        elif field == "id" and "\0" not in value:
            cursor = value
        elif field == "event":
            kind = value


def parse_event(row: WireEvent) -> Event | None:
    """Build the event that handlers receive. Returns None for an event that this version does not know."""
    try:
        event = make_event_by_name(row.type, row.payload, row.source, row.timestamp)
    except RulesError as error:
        logger.warning("skipped an event that this version does not recognize: %s", error)
        return None

    # The id of an event from a state transition is SEQ.INDEX.
    seq_text, _, index = row.event_id.partition(".")
    if row.seq is None or seq_text != str(row.seq) or not index.isdecimal():
        return event.model_copy(update={"event_id": row.event_id})  # a local event, not from a state transition
    return event.model_copy(update={"event_id": row.event_id, "seq": row.seq, "index": int(index[:9])})


def parse_known_events(rows: Iterable[WireEvent]) -> list[Event]:
    """Build the events that handlers receive, skipping those that this version does not know."""
    return [event for event in map(parse_event, rows) if event is not None]


class EventFollower:
    """Follows the events of a node from now on, and passes them to handlers through its own EventRouter."""

    def __init__(self, http: NodeClient, pause: Callable[[float], object] | None = None) -> None:
        """Prepare to follow a node. No request is sent before `open`.

        `pause` waits for a number of seconds. By default `close` ends that wait early.
        """
        self._http = http
        self._closed = threading.Event()
        self._pause = self._closed.wait if pause is None else pause
        self._ready: Future[tuple[EventRouter, asyncio.AbstractEventLoop]] = Future()
        self._cursor = ""

    def open(self) -> None:
        """Get the cursor of the latest event and start both threads. Raises NodeUnreachable if no node responds."""
        self._cursor = str(self._http.get(STREAM, EventPage, {"since": FUTURE_SEQ}).next)
        threading.Thread(target=lambda: asyncio.run(self._run_router()), name="events to handlers", daemon=True).start()
        threading.Thread(target=self._read_with_reconnect, name="events from the node", daemon=True).start()

    def close(self) -> None:
        """Stop following. A read in progress ends on its own."""
        self._closed.set()

    def run_on_router_thread[T](self, function: Callable[[EventRouter], T]) -> T:
        """Call a function with the router, on the router's thread, and return its result."""
        router, loop = self._ready.result(READY_S)

        async def call() -> T:
            return function(router)

        return asyncio.run_coroutine_threadsafe(call(), loop).result(READY_S)

    async def _run_router(self) -> None:
        async with EventRouter(NAME, secrets.token_hex(4), wall_clock) as router:
            self._ready.set_result((router, asyncio.get_running_loop()))
            await asyncio.Event().wait()  # daemon threads end with the process

    def _read_with_reconnect(self) -> None:
        """Read one stream after another, in the reader's thread. Each starts where the one before ended."""
        wait_s = FIRST_WAIT_S
        is_logged = False
        while not self._closed.is_set():
            try:
                with self._http.stream_sse_lines(STREAM, {"since": self._cursor}, self._cursor) as lines:
                    for message in parse_sse_messages(lines):
                        self._handle_message(message)
                        wait_s = FIRST_WAIT_S
                        is_logged = False
                        if self._closed.is_set():
                            return
            except RingriftError as error:
                if not is_logged:
                    logger.warning("the event stream was interrupted; reconnecting: %s", error)
                is_logged = True
            self._pause(wait_s)
            wait_s = backoff_s(wait_s, 1, WAIT_MAX_S)

    def _handle_message(self, message: SseMessage) -> None:
        if message.kind == "gap":
            logger.warning("some events were missed: the node no longer has them")
        elif message.data:
            try:
                event = parse_event(WireEvent.model_validate_json(message.data))
            except ValidationError as error:
                logger.warning("skipped an invalid event: %s", error.errors(include_url=False)[0]["msg"])
                event = None
            if event is not None:
                router, _loop = self._ready.result(READY_S)
                router.publish(event)
        if message.id is not None:
            self._cursor = message.id


def fetch_event_pages(http: NodeClient) -> Iterator[EventPage]:
    """Yield all events that a node still has, oldest first, in pages."""
    since: str | int = 0
    for _ in range(PAGES_MAX):
        page = http.get(STREAM, EventPage, {"since": since, "limit": PAGE})
        if not page.events:
            return
        yield page
        since = page.next
