"""EventRouter: delivers typed events to subscribers that are isolated from each other (docs/design/runtime.md).

Events that programs publish are passed on to the other nodes (p2p/membership/liveness/event_broadcast.py). Events
inform people and subscribers; nothing that must happen depends on them.
"""

import asyncio
import logging
import threading
from collections import Counter, OrderedDict, deque
from collections.abc import Awaitable, Callable, Generator, Mapping
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import dataclass
from itertools import count
from types import TracebackType
from typing import Any, Self, overload

from managers.events import delivery
from managers.events.base import CUSTOM, Event, parse_event_type
from managers.events.catalog import make_event_by_name
from managers.events.delivery import DeadLetter, Handler, Subscriber
from managers.events.event_journal import EVENTS_KEPT_MAX, LAST, EventJournal
from ringrift_core.errors import InvalidArgumentError, PreconditionError

EVERYTHING = "*"
SUBSCRIBERS_MAX = 200
THREADS_MAX = 32  # the limit on subscribers that are plain functions, because each has its own thread
SEEN_MAX = 20_000  # event ids remembered: duplicates of older events are not recognised
DEAD_LETTERS_MAX = 200
INBOX_MAX = 10_000  # events from other threads that the loop has not taken yet; then the oldest is dropped
DRAIN_S = 5.0  # handlers get this long to finish queued events when the router stops

logger = logging.getLogger(__name__)

EventName = str | type[Event]  # public name, alias, dotted topic, DataEventType, "*", or class


@dataclass(frozen=True, slots=True)
class CoordinatorStats:
    """Counts since the router was made."""

    published: int
    duplicates: int  # events that were not delivered because their id was known
    delivered: int  # handler calls that returned
    failures: int  # handler calls that failed
    dropped: int  # events lost because a queue was full
    dead_letters: int  # the dead letters that are currently kept
    subscribers: int
    failing: tuple[str, ...]  # subscribers that need attention
    by_type: Mapping[str, int]


class AwaitablePublish:
    """The result of `publish`. Awaiting it is optional, and waits until the node has the event."""

    __slots__ = ("_arrived", "event")

    def __init__(self, event: Event, arrived: Future[Any] | None = None) -> None:
        """Wrap a published event. `arrived` completes when a node in another process has received it."""
        self.event = event
        self._arrived = arrived

    def __await__(self) -> Generator[None, None, Event]:
        waiting: Awaitable[object] = asyncio.sleep(0) if self._arrived is None else asyncio.wrap_future(self._arrived)
        yield from waiting.__await__()
        return self.event


class Subscription:
    """A handle: `cancel()`, or calling it, cancels the subscription."""

    def __init__(self, cancel: Callable[[], None]) -> None:
        self.cancel = cancel

    def __call__(self) -> None:
        """Cancel the subscription, as `cancel` does."""
        self.cancel()


class BaseRouter:
    """What the router of a node and its counterpart in other processes have in common."""

    def __init__(self, source: str, wall: Callable[[], float]) -> None:
        self._source = source
        self._wall = wall

    def _build_event(self, event: Event | EventName, payload: Mapping[str, object] | None, source: str | None) -> Event:
        """Build the event that the arguments of `publish` describe. Raise InvalidArgumentError if it is invalid."""
        if not isinstance(event, Event):
            name = event if isinstance(event, str) else event.type
            return make_event_by_name(name, payload or {}, source or self._source, self._wall())
        if payload is not None or source is not None:
            raise InvalidArgumentError("do not pass a payload or source with an event object; it already contains both")
        return event

    @overload
    def subscribe(self, kind: EventName, handler: Handler, *, name: str | None = None) -> Subscription: ...
    @overload
    def subscribe[Decorated: Handler](
        self, kind: EventName, handler: None = None, *, name: str | None = None
    ) -> Callable[[Decorated], Decorated]: ...
    def subscribe[Decorated: Handler](
        self, kind: EventName, handler: Handler | None = None, *, name: str | None = None
    ) -> Subscription | Callable[[Decorated], Decorated]:
        """Call `handler(event)` for each event of a kind; without a handler, return a decorator.

        A handler may subscribe to several kinds. Coroutine functions run on the router's loop, plain functions in their
        own thread.

        Raise InvalidArgumentError for an unknown kind, and PreconditionError if there are too many subscribers.
        Outside a node, raise NodeUnreachable if no node responds.
        """
        topic = _canonical_topic(kind)
        if handler is not None:
            return self._add_subscription(topic, handler, name)

        def decorate(function: Decorated) -> Decorated:
            self._add_subscription(topic, function, name)
            return function

        return decorate

    def _add_subscription(self, topic: str, handler: Handler, name: str | None) -> Subscription:
        raise NotImplementedError


class EventRouter(BaseRouter):
    """Publishes events from any thread; subscribing, starting and stopping (`async with`) need the loop's thread.

    The journal keeps the events. Every subscriber gets each of them once, in the order of publishing, through its own
    queue and task. Events that are published before the start wait in the queues.
    """

    def __init__(
        self,
        node_id: str,
        boot_id: str,
        wall: Callable[[], float],
        journal: EventJournal | None = None,
        *,
        trace: bool = False,
    ) -> None:
        """Create a router, which delivers nothing until it is entered.

        `boot_id` must differ at each start of the node. `wall` returns unix seconds. `trace` logs every step.
        """
        super().__init__(node_id, wall)
        self.journal = journal or EventJournal()
        self.spread: Callable[[Event], None] = lambda _event: None  # passes an event on to the other nodes
        self._boot_id = boot_id
        self._trace = trace
        self._numbers = count(1)
        self._subscribers: dict[Handler, Subscriber] = {}
        self._seen: OrderedDict[str, None] = OrderedDict()
        self._dead_letters: deque[DeadLetter] = deque(maxlen=DEAD_LETTERS_MAX)
        self._by_type: Counter[str] = Counter()
        self._duplicates = 0
        self._delivered = 0
        self._failures = 0
        self._dropped = 0
        self._inbox: deque[Event] = deque(maxlen=INBOX_MAX)
        self._inbox_lock = threading.Lock()  # only ever held briefly
        self._inbox_dropped = 0
        self._tasks: set[asyncio.Task[None]] = set()  # the subscribers' tasks; each stays here until it ends
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread = threading.get_ident()
        self._closed = False

    async def __aenter__(self) -> Self:
        self._loop = asyncio.get_running_loop()
        self._thread = threading.get_ident()
        for subscriber in self._subscribers.values():
            self._start_subscriber(subscriber)
        self._drain_inbox()
        return self

    async def __aexit__(
        self, _kind: type[BaseException] | None, error: BaseException | None, _trace: TracebackType | None
    ) -> None:
        try:
            if error is None:
                await self._drain_subscribers()
        finally:
            self._closed = True
            for task in self._tasks:
                task.cancel()
            if self._tasks:
                await asyncio.wait(self._tasks)

    def _add_subscription(self, topic: str, handler: Handler, name: str | None) -> Subscription:
        subscriber = self._subscribers.get(handler) or self._add_subscriber(handler, name)
        subscriber.topics.add(topic)
        return Subscription(lambda: self._remove_topic(handler, {topic}))

    def unsubscribe(self, handler: Handler) -> None:
        """End all subscriptions of a handler."""
        if (subscriber := self._subscribers.get(handler)) is not None:
            self._remove_topic(handler, set(subscriber.topics))

    def publish(
        self, event: Event | EventName, payload: Mapping[str, object] | None = None, source: str | None = None
    ) -> AwaitablePublish:
        """Publish an event, or one made from a name, a payload and a source (default: the node), on all nodes.

        It may be called from any thread, and never waits for a handler. Raise InvalidArgumentError for an invalid
        event, and PreconditionError if a handler publishes too many.
        """
        published = self.publish_here(event, payload, source)
        self.spread(published.event)
        return published

    def is_known(self, event_id: str) -> bool:
        """Whether an event was published before; the latest SEEN_MAX are remembered."""
        return event_id in self._seen

    def publish_here(
        self, event: Event | EventName, payload: Mapping[str, object] | None = None, source: str | None = None
    ) -> AwaitablePublish:
        """Publish an event on this node only."""
        event = self._build_event(event, payload, source)
        if not event.event_id:
            event_id = f"{self._source}/{self._boot_id}/{next(self._numbers)}"
            event = event.model_copy(update={"event_id": event_id})

        publisher = delivery.current_subscriber.get()
        if publisher is not None and self._loop is not None:
            publisher.enforce_publish_limit(self._loop.time())
        if threading.get_ident() == self._thread:
            self._deliver(event)
        else:
            self._enqueue_from_thread(event)
        return AwaitablePublish(event)

    def get_recent_events(self, limit: int = 100) -> list[Event]:
        """The latest events, oldest first."""
        return [entry.event for entry in self.journal.latest(limit)]

    def since(self, seq: int, limit: int = 100) -> list[Event]:
        """Return the first `limit` events of the transitions after `seq`, the oldest first.

        The last transition is always returned whole, so a reader can continue from the last event's seq. Raise
        PreconditionError if some of the events are no longer kept.
        """
        page = self.journal.after((seq, LAST), EVENTS_KEPT_MAX)
        if page.gap:
            raise PreconditionError(
                f"events after {seq} are no longer available; read the current state, then resume from there"
            )
        events = [entry.event for entry in page.entries if (entry.event.seq or 0) > seq]

        # Extend the result to the end of its last transition.
        end = max(0, limit)
        while 0 < end < len(events) and events[end].seq == events[end - 1].seq:
            end += 1
        return events[:end]

    def dead_letters(self) -> list[DeadLetter]:
        """The last events that handlers failed on, oldest first."""
        return list(self._dead_letters)

    def subscribers(self) -> list[delivery.SubscriberStatus]:
        """The status of every subscriber."""
        return [subscriber.status() for subscriber in list(self._subscribers.values())]

    def coordinator_stats(self) -> CoordinatorStats:
        """Counts of events and failures since the router was made."""
        statuses = self.subscribers()
        return CoordinatorStats(
            published=self._by_type.total(),
            duplicates=self._duplicates,
            delivered=self._delivered,
            failures=self._failures,
            dropped=self._dropped + self._inbox_dropped,
            dead_letters=len(self._dead_letters),
            subscribers=len(statuses),
            failing=tuple(status.name for status in statuses if status.failing),
            by_type=dict(self._by_type),
        )

    def _deliver(self, event: Event) -> None:
        """Record an event and put it into its subscribers' queues. It must run on the loop's thread."""
        if event.event_id in self._seen:
            self._duplicates += 1
            return
        self._seen[event.event_id] = None
        if len(self._seen) > SEEN_MAX:
            self._seen.popitem(last=False)

        # All custom types share one counter, which keeps the number of counters bounded.
        counter_key = f"{CUSTOM}*" if event.type.startswith(CUSTOM) else event.type.value
        self._by_type[counter_key] += 1
        if self._trace:
            logger.info("event %s %s from %s: %s", event.type, event.event_id, event.source, event.payload)
        self.journal.append(event)

        if self._closed:
            return
        for subscriber in self._subscribers.values():
            if event.type in subscriber.topics or EVERYTHING in subscriber.topics:
                had_room = subscriber.put(event)
                if not had_room:
                    self._dropped += 1

    def _enqueue_from_thread(self, event: Event) -> None:
        with self._inbox_lock:
            if len(self._inbox) == INBOX_MAX:
                self._inbox_dropped += 1
            self._inbox.append(event)
            was_empty = len(self._inbox) == 1  # otherwise the loop has already been told
        if was_empty and self._loop is not None:
            with suppress(RuntimeError):  # the loop is closed, so subscribers no longer run
                self._loop.call_soon_threadsafe(self._drain_inbox)

    def _drain_inbox(self) -> None:
        with self._inbox_lock:
            events = self._inbox
            self._inbox = deque(maxlen=INBOX_MAX)
        for event in events:
            self._deliver(event)

    def _add_subscriber(self, handler: Handler, name: str | None) -> Subscriber:
        if threading.get_ident() != self._thread:
            raise PreconditionError("subscribe must be called on the thread that runs the router")
        if len(self._subscribers) >= SUBSCRIBERS_MAX:
            raise PreconditionError(f"a router can have at most {SUBSCRIBERS_MAX} subscribers")

        module = getattr(handler, "__module__", "")
        function = getattr(handler, "__qualname__", type(handler).__name__)
        subscriber = Subscriber(name or f"{module}.{function}", handler, self._record_delivery, trace=self._trace)
        if subscriber.in_thread and sum(other.in_thread for other in self._subscribers.values()) >= THREADS_MAX:
            raise PreconditionError(
                f"a router can have at most {THREADS_MAX} non-async subscribers; make {subscriber.name} a coroutine"
            )
        self._subscribers[handler] = subscriber
        if self._loop is not None and not self._closed:
            self._start_subscriber(subscriber)
        return subscriber

    def _start_subscriber(self, subscriber: Subscriber) -> None:
        task = asyncio.create_task(subscriber.run(), name=f"subscriber {subscriber.name}")
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def _remove_topic(self, handler: Handler, topics: set[str]) -> None:
        """Unsubscribe a handler from some topics, and close its subscriber if none is left."""
        subscriber = self._subscribers.get(handler)
        if subscriber is not None:
            subscriber.topics -= topics
            if not subscriber.topics:
                del self._subscribers[handler]
                subscriber.close()

    def _record_delivery(self, event: Event, name: str, error: str | None) -> None:
        if error is None:
            self._delivered += 1
        else:
            self._failures += 1
            self._dead_letters.append(DeadLetter(event, name, error, self._wall()))

    async def _drain_subscribers(self) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(DRAIN_S):
                while busy := [subscriber for subscriber in self._subscribers.values() if not subscriber.idle.is_set()]:
                    await busy[0].idle.wait()


def _canonical_topic(kind: EventName) -> str:
    """Return the canonical name of a kind of event, so that all its aliases subscribe to the same topic."""
    if isinstance(kind, str):
        return kind if kind == EVERYTHING else parse_event_type(kind)
    return EVERYTHING if kind is Event else kind.type
