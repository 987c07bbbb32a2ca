"""One subscriber's counts, limits and shutdown."""

import asyncio

import pytest

from managers.events import delivery
from managers.events.catalog import make_event_by_name
from managers.events.delivery import FAILURES_LOGGED_MAX, HANDLER_TIMEOUT_S, PUBLISHES_WINDOW_S, Subscriber
from ringrift_core.errors import PreconditionError
from tests.support.system.threadless_loop import threadless

EVENT = make_event_by_name("LOOP_RESUMED", {}, "a", 1.0)


def test_a_handler_may_publish_again_in_the_next_window(monkeypatch):
    monkeypatch.setattr(delivery, "PUBLISHES_MAX", 1)
    subscriber = Subscriber("chatty", print, print)
    for began in (1000, 1000 + PUBLISHES_WINDOW_S):
        subscriber.enforce_publish_limit(began)
        with pytest.raises(PreconditionError, match="chatty"):
            subscriber.enforce_publish_limit(began + PUBLISHES_WINDOW_S - 1)


@threadless
async def test_all_failures_are_counted_but_only_the_first_are_logged(caplog):
    outcomes = ["handled"]

    async def handler(_event):
        if not outcomes:
            raise asyncio.CancelledError
        outcomes.pop()

    subscriber = Subscriber("flaky", handler, lambda *_: None)
    assert subscriber.idle.is_set()
    for _ in range(FAILURES_LOGGED_MAX + 3):
        subscriber.put(EVENT)
    task = asyncio.create_task(subscriber.run())
    await subscriber.idle.wait()
    subscriber.close()
    await task
    assert (subscriber.status().delivered, subscriber.status().failures) == (1, FAILURES_LOGGED_MAX + 2)
    assert sum(record.name == delivery.logger.name for record in caplog.records) == FAILURES_LOGGED_MAX + 1


@pytest.mark.parametrize(("cleanup_s", "is_disabled"), [(0.5, False), (10, True)])
@threadless
async def test_a_timed_out_handler_is_disabled_only_while_it_outlasts_its_grace(cleanup_s, is_disabled, caplog):
    cleanups = []

    async def handler(event):
        try:
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(0.5 if cleanups else cleanup_s)
            cleanups.append(event)

    subscriber = Subscriber("slow", handler, lambda *_: None)
    subscriber.put(EVENT)
    subscriber.put(EVENT)
    task = asyncio.create_task(subscriber.run())
    await asyncio.sleep(HANDLER_TIMEOUT_S + 5)
    assert subscriber.idle.is_set() is is_disabled
    assert ("no longer getting events" in caplog.text) is is_disabled
    await asyncio.sleep(10)
    assert not subscriber.idle.is_set()
    task.cancel()
    await subscriber.idle.wait()
    assert len(cleanups) == 2
