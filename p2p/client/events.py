"""Publishes events and subscribes to them: with the node's EventRouter inside a node, over HTTP in other processes.

    get_router().publish(DataEventType.TRAINING_COMPLETED, {"config": "square8_2p"}, "trainer")

    @get_event_bus().subscribe("training.completed")
    async def on_completed(event): ...

In other processes, handlers run on their own thread, not on the caller's.
"""

import asyncio
import logging
import threading
from collections import deque
from collections.abc import Callable, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from functools import lru_cache
from typing import Any

from managers.events.base import DataEventType, Event
from managers.events.delivery import DeadLetter, Handler, SubscriberStatus
from managers.events.event_router import (
    AwaitablePublish,
    BaseRouter,
    CoordinatorStats,
    EventName,
    EventRouter,
    Subscription,
)
from managers.state.ports import BusyError
from p2p.client.attached import get_in_process_node
from p2p.client.event_stream import NAME, STREAM, EventFollower, EventPage, fetch_event_pages, parse_known_events
from p2p.client.node_http import LenientResponseBase, node_http
from p2p.transport.client.node_client import NodeClient
from ringrift_core.errors import PreconditionError
from ringrift_core.system.wall_clock import wall_clock

ROUTERS_MAX = 8  # most cached routers; a process has one for each node that it calls
SENDING_MAX = 1000  # most events that may be waiting to be sent
EMPTY_STATS = CoordinatorStats(0, 0, 0, 0, 0, 0, 0, (), {})

logger = logging.getLogger(__name__)


class RemoteRouter(BaseRouter):
    """The methods of a node's EventRouter, over HTTP."""

    def __init__(self, http: NodeClient, wall: Callable[[], float]) -> None:
        """Create a router without sending a request. `wall` returns Unix seconds."""
        super().__init__(NAME, wall)
        self._http = http
        self._lock = threading.Lock()
        self._follower: EventFollower | None = None
        self._sender = ThreadPoolExecutor(1, thread_name_prefix="events to the node")  # one thread keeps the order
        self._sending = threading.BoundedSemaphore(SENDING_MAX)

    def publish(
        self, event: Event | EventName, payload: Mapping[str, object] | None = None, source: str | None = None
    ) -> AwaitablePublish:
        """Publish an event in the node, given as an object or by name, payload and source.

        Without a running event loop, this blocks until the node has the event. Raises NodeUnreachable or NodeRefusal if
        that fails. With a running loop, a thread sends the events in order; await the result to see errors. Raises
        InvalidArgumentError for an invalid event, BusyError if too many are waiting to be sent.
        """
        event = self._build_event(event, payload, source)
        body = {"type": event.type.value, "payload": event.payload, "source": event.source}
        try:
            asyncio.get_running_loop()
        except RuntimeError:
            self._http.post(STREAM, LenientResponseBase, body)
            return AwaitablePublish(event)

        if not self._sending.acquire(blocking=False):
            raise BusyError(
                f"too many pending events: {SENDING_MAX} are still being sent to {self._http.label}; await them "
                "before publishing more"
            )
        delivery = self._sender.submit(self._http.post, STREAM, LenientResponseBase, body)
        delivery.add_done_callback(self._on_send_done)
        return AwaitablePublish(event, delivery)

    def _on_send_done(self, delivery: "Future[LenientResponseBase]") -> None:
        self._sending.release()
        error = None if delivery.cancelled() else delivery.exception()
        if error is not None:
            logger.error("an event was not delivered to the node: %s", error)

    def _add_subscription(self, topic: str, handler: Handler, name: str | None) -> Subscription:
        with self._lock:
            if self._follower is None:
                follower = EventFollower(self._http)
                follower.open()
                self._follower = follower
        call = self._follower.run_on_router_thread
        subscription = call(lambda router: router.subscribe(topic, handler, name=name))
        return Subscription(lambda: call(lambda _: subscription.cancel()))

    def unsubscribe(self, handler: Handler) -> None:
        """End all subscriptions of a handler."""
        if self._follower is not None:
            self._follower.run_on_router_thread(lambda router: router.unsubscribe(handler))

    def get_recent_events(self, limit: int = 100) -> list[Event]:
        """Return the latest events that the node still has, oldest first."""
        rows = (row for page in fetch_event_pages(self._http) for row in page.events)
        return parse_known_events(deque(rows, maxlen=max(0, limit)))

    def since(self, seq: int, limit: int = 100) -> list[Event]:
        """Return the first events of state transitions after `seq`, oldest first.

        Raises PreconditionError if some are gone.
        """
        page = self._http.get(STREAM, EventPage, {"since": seq, "limit": limit})
        if page.gap:
            raise PreconditionError(
                f"events after {seq} are no longer kept; read the current state, then resume from there"
            )
        return [event for event in parse_known_events(page.events) if event.seq is not None]

    def dead_letters(self) -> list[DeadLetter]:
        """Return the latest events for which a handler of this process failed, oldest first."""
        follower = self._follower
        return [] if follower is None else follower.run_on_router_thread(lambda router: router.dead_letters())

    def subscribers(self) -> list[SubscriberStatus]:
        """Return the status of every subscriber of this process."""
        follower = self._follower
        return [] if follower is None else follower.run_on_router_thread(lambda router: router.subscribers())

    def coordinator_stats(self) -> CoordinatorStats:
        """Return counts of the events that this process has received since its first subscription."""
        if self._follower is None:
            return EMPTY_STATS
        return self._follower.run_on_router_thread(lambda router: router.coordinator_stats())

    def close(self) -> None:
        """Stop the event stream: handlers get the events that were received, and none after them."""
        if self._follower is not None:
            self._follower.close()


Router = EventRouter | RemoteRouter


def get_router() -> Router:
    """Return the router of the node in this process or, if there is none, of the node at `p2p_url()`."""
    node = get_in_process_node()
    return _get_remote_router(node_http()) if node is None else node.pipeline.router


get_event_router = get_event_bus = get_data_event_bus = get_event_coordinator = get_router


class _DefaultRouterMeta(type):
    """Metaclass that makes a call of the class without arguments return `get_router()`."""

    def __call__(cls, *args: Any, **kwargs: Any) -> Any:  # noqa: ANN401 - as type.__call__
        return EventRouter(*args, **kwargs) if args or kwargs else get_router()

    def __instancecheck__(cls, instance: object) -> bool:
        return isinstance(instance, Router)


class UnifiedEventCoordinator(EventRouter, metaclass=_DefaultRouterMeta):
    """`UnifiedEventCoordinator()` is `get_router()`; with the arguments of an EventRouter it makes one."""


def publish(
    event: Event | EventName, payload: Mapping[str, object] | None = None, source: str | None = None
) -> AwaitablePublish:
    """Publish an event. Awaiting the result is optional."""
    return get_router().publish(event, payload, source)


def emit_training_started(config: str, source: str | None = None, **more: object) -> AwaitablePublish:
    """Publish that a training run of a configuration began. `more` are fields of TRAINING_STARTED."""
    return publish(DataEventType.TRAINING_STARTED, {"config": config, **more}, source)


def emit_training_completed(config: str, source: str | None = None, **more: object) -> AwaitablePublish:
    """Publish that a training run of a configuration finished. `more` are fields of TRAINING_COMPLETED."""
    return publish(DataEventType.TRAINING_COMPLETED, {"config": config, **more}, source)


@lru_cache(maxsize=ROUTERS_MAX)
def _get_remote_router(http: NodeClient) -> RemoteRouter:
    """Return the router for a node. It is cached, so that all subscriptions share one stream."""
    return RemoteRouter(http, wall_clock)
