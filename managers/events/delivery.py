"""Delivers events to one handler, through its own queue and task and, for a plain function, its own thread.

So a handler that blocks, raises or publishes too much does not affect other subscribers. Whatever it raises is caught
here and kept as a dead letter.
"""

import asyncio
import inspect
import logging
import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextvars import ContextVar, copy_context
from dataclasses import dataclass
from queue import SimpleQueue
from typing import Any

from managers.events.base import Event
from ringrift_core.errors import PreconditionError

QUEUE_MAX = 1000  # a subscriber's queue holds this many events; when it is full, the oldest is dropped
HANDLER_TIMEOUT_S = 30.0
CANCEL_GRACE_S = 1.0  # a handler gets this long to end after it is cancelled
PUBLISHES_MAX = 1000  # events that a handler may publish in PUBLISHES_WINDOW_S
PUBLISHES_WINDOW_S = 60.0
FAILURES_LOGGED_MAX = 5  # after this many failures in a row, further ones are only counted and kept as dead letters
ERROR_CHARS_MAX = 500

Handler = Callable[[Any], object]  # takes an event; a coroutine function, or a plain one that runs in a thread

logger = logging.getLogger(__name__)
# The subscriber whose handler is running.
current_subscriber: ContextVar["Subscriber | None"] = ContextVar("handling", default=None)


@dataclass(frozen=True, slots=True)
class DeadLetter:
    """An event that a handler failed on."""

    event: Event
    handler: str
    error: str
    at: float  # unix s


@dataclass(frozen=True, slots=True)
class SubscriberStatus:
    """Counts and condition of one subscriber."""

    name: str
    delivered: int  # handled without an error
    failures: int
    failures_in_a_row: int
    dropped: int  # events lost because its queue was full
    queued: int
    disabled: str | None  # why it gets no events: its handler still runs after its timeout; None once that returns

    @property
    def failing(self) -> bool:
        """Whether it is disabled or failed so often in a row that it needs attention; it stays subscribed."""
        return self.disabled is not None or self.failures_in_a_row >= FAILURES_LOGGED_MAX


class Subscriber:
    """Calls one handler with events, one at a time, in the order of publishing."""

    def __init__(
        self, name: str, handler: Handler, handled: Callable[[Event, str, str | None], None], *, trace: bool = False
    ) -> None:
        """Create a subscriber.

        `handled` is called after each event with the event, the subscriber's name, and an error text or None.
        """
        self.name = name
        self.in_thread = not _is_coroutine_function(handler)
        self.topics: set[str] = set()  # the kinds of events that it gets
        self.idle = asyncio.Event()  # set while no queued event can be handled
        self.idle.set()
        self._handler = handler
        self._on_handled = handled
        self._trace = trace
        self._queue: asyncio.Queue[Event | None] = asyncio.Queue(QUEUE_MAX)
        self._thread: _HandlerThread | None = None
        self._closed = False
        self._delivered = 0
        self._failures = 0
        self._failures_in_a_row = 0
        self._dropped = 0
        self._disabled: str | None = None
        self._window_began = float("-inf")
        self._published = 0

    def put(self, event: Event) -> bool:
        """Queue an event without waiting. Return False if the queue was full, so that its oldest event was dropped."""
        was_full = self._queue.full()
        if was_full:
            self._queue.get_nowait()
            self._dropped += 1
        self._queue.put_nowait(event)
        if self._disabled is None:
            self.idle.clear()
        return not was_full

    def close(self) -> None:
        """End `run` after the current event; a handler may close its own subscriber."""
        self._closed = True
        if self._queue.empty():
            self._queue.put_nowait(None)  # wakes `run`

    async def run(self) -> None:
        """Handle events until closed or cancelled."""
        try:
            while (event := await self._queue.get()) is not None and not self._closed:
                await self._handle(event)
                if self._queue.empty():
                    self.idle.set()
        finally:
            self.idle.set()
            if self._thread is not None:
                self._thread.close()

    def status(self) -> SubscriberStatus:
        """Return the subscriber's current counts and state."""
        return SubscriberStatus(
            name=self.name,
            delivered=self._delivered,
            failures=self._failures,
            failures_in_a_row=self._failures_in_a_row,
            dropped=self._dropped,
            queued=self._queue.qsize(),
            disabled=self._disabled,
        )

    def enforce_publish_limit(self, now: float) -> None:
        """Count an event that the handler publishes. Raise PreconditionError if it publishes too many."""
        if now - self._window_began >= PUBLISHES_WINDOW_S:
            self._window_began = now
            self._published = 0
        if self._published >= PUBLISHES_MAX:
            raise PreconditionError(
                f"{self.name} published more than {PUBLISHES_MAX} events in {PUBLISHES_WINDOW_S:g} s; check for a "
                "handler that publishes the event it subscribes to, which loops forever"
            )
        self._published += 1

    async def _handle(self, event: Event) -> None:
        """Run the handler for one event, within its time limit, and record the result."""
        call = asyncio.create_task(self._call_handler(event), name=f"{self.name} handles {event.type}")
        try:
            await asyncio.wait({call}, timeout=HANDLER_TIMEOUT_S)
            if call.done():
                self._record_result(event, call.result())
                return

            # The handler has timed out. If it cannot be cancelled, it gets no more events until it returns.
            self._record_result(event, TimeoutError(f"not finished after {HANDLER_TIMEOUT_S:g} s"))
            if not self.in_thread:  # a thread cannot be interrupted
                call.cancel()
                await asyncio.wait({call}, timeout=CANCEL_GRACE_S)
            if not call.done():
                self._disabled = f"its handler is still running after more than {HANDLER_TIMEOUT_S:g} s"
                logger.error("subscriber %s is no longer getting events: %s", self.name, self._disabled)
                self.idle.set()
                await asyncio.wait({call})
                self._disabled = None
                self.idle.clear()
                logger.warning("subscriber %s is getting events again", self.name)
        except asyncio.CancelledError:
            call.cancel()
            await asyncio.wait({call}, timeout=CANCEL_GRACE_S)
            raise

    async def _call_handler(self, event: Event) -> BaseException | None:
        """Run the handler; return what it raised, or None."""
        current_subscriber.set(self)
        try:
            if self.in_thread:
                self._thread = self._thread or _HandlerThread(self.name)
                result, error = await self._thread.call(self._handler, event)
                if error is not None:
                    return error
            else:
                result = self._handler(event)
            if inspect.isawaitable(result):
                await result
        except asyncio.CancelledError:
            task = asyncio.current_task()
            if task is not None and task.cancelling():
                raise
            return RuntimeError("it cancelled itself")
        except Exception as error:  # noqa: BLE001  any error of a handler becomes a dead letter
            return error
        return None

    def _record_result(self, event: Event, error: BaseException | None) -> None:
        if self._trace:
            logger.info("event %s %s at %s: %s", event.type, event.event_id, self.name, error or "handled")
        if error is None:
            self._delivered += 1
            self._failures_in_a_row = 0
            self._on_handled(event, self.name, None)
            return

        self._failures += 1
        self._failures_in_a_row += 1
        failures = self._failures_in_a_row
        if failures <= FAILURES_LOGGED_MAX:
            logger.error("%s failed at %s", self.name, event.type, exc_info=error)
        if failures == FAILURES_LOGGED_MAX:
            logger.error(
                "%s failed %d times in a row; further failures are not logged until it recovers", self.name, failures
            )
        self._on_handled(event, self.name, f"{type(error).__name__}: {error}"[:ERROR_CHARS_MAX])


HandlerResult = tuple[object, BaseException | None]  # what a handler returned, or raised


class _HandlerThread:
    """A daemon thread that runs one call after another; a call that never returns does not keep the process alive."""

    def __init__(self, name: str) -> None:
        self._calls: SimpleQueue[Callable[[], None] | None] = SimpleQueue()  # short: its only user awaits each call
        threading.Thread(target=self._run, name=name, daemon=True).start()

    async def call(self, handler: Handler, event: Event) -> HandlerResult:
        future: Future[HandlerResult] = Future()
        future.set_running_or_notify_cancel()  # so that nobody cancels it before the thread sets its result
        context = copy_context()
        self._calls.put(lambda: future.set_result(context.run(_call_and_catch, handler, event)))
        return await asyncio.wrap_future(future)

    def close(self) -> None:
        """Stop the thread after the current call."""
        self._calls.put(None)

    def _run(self) -> None:
        while (call := self._calls.get()) is not None:
            call()


def _call_and_catch(handler: Handler, event: Event) -> HandlerResult:
    try:
        return handler(event), None
    except BaseException as error:  # noqa: BLE001  even SystemExit would end only this thread
        return None, error


def _is_coroutine_function(handler: Handler) -> bool:
    return inspect.iscoroutinefunction(handler) or inspect.iscoroutinefunction(type(handler).__call__)
