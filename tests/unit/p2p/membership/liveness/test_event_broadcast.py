"""A node publishes events in its own name only, dated now, and no more than its share, whoever passes them on."""

import asyncio
from collections.abc import Awaitable, Callable
from types import SimpleNamespace

import pytest

from managers.events.catalog import make_event_by_name
from managers.events.event_router import EventRouter
from managers.state.ports import BusyError
from p2p.membership.liveness import event_broadcast
from p2p.membership.liveness.event_broadcast import EVENTS_PER_NODE_MAX, EventBroadcaster
from p2p.membership.liveness.event_signing import BroadcastEvent, EventSigner
from p2p.transport.client.signed_calls import UnreachableError
from p2p.transport.server.rate_limiter import RateLimit
from ringrift_core.errors import RulesError
from tests.support.nodes.in_process_mesh import WALL, InProcessMesh, node_key
from tests.support.nodes.scripted_parts import run_services, threadless_with_monotonic
from tests.support.system.threadless_loop import loop_time

ENDLESS = 10.0**17  # seconds: no browser can show this date


class Receiver:
    """Node `c`, which hears of the events of `a` and `b`."""

    def __init__(self) -> None:
        self.mesh = InProcessMesh()
        self.mesh.join("a", "b", "c")
        self.router = EventRouter("c", "1", lambda: WALL)
        self.spread = EventBroadcaster(
            self.router, None, SimpleNamespace(connected_peers=tuple), self.mesh, self.seal("c"), lambda: WALL
        )  # type: ignore[arg-type]

    def seal(self, node: str) -> EventSigner:
        return EventSigner(node, node_key(node), self.mesh)

    def event(self, node: str, number: int = 1, *, source: str = "", at: float = WALL) -> BroadcastEvent:
        """What a node sends that has published an event."""
        event = make_event_by_name("LOOP_HALTED", {"reason": "a test", "by": node}, source or node, at)
        return self.seal(node).sign_event(event.model_copy(update={"event_id": f"{node}/1700000000000/{number}"}))

    @property
    def got(self) -> list[str]:
        return [it.event_id for it in self.router.get_recent_events(10_000)]


def run(test: Callable[[Receiver], Awaitable[None]]) -> None:
    async def body() -> None:
        await test(Receiver())

    asyncio.run(body())


def unsigned(event: BroadcastEvent) -> BroadcastEvent:
    return event.model_copy(update={"event_id": event.unsigned_id})


def test_a_crash_is_kept_in_the_history_if_the_node_itself_reports_it():
    async def test(receiver):
        for number, crashed in enumerate("ab"):
            event = make_event_by_name("NODE_RESTARTED", {"node_id": crashed}, "a", WALL)
            signed = receiver.seal("a").sign_event(event.model_copy(update={"event_id": f"a/1700000000000/{number}"}))
            receiver.spread.handle_remote_event("a", signed)
        assert [entry.event.node_id for entry in receiver.router.journal.retained] == ["a"]

    run(test)


def test_an_event_comes_from_whoever_has_signed_it_through_whomever():
    async def test(c: Receiver) -> None:
        event = c.event("a", source="my-script")
        for sender in ("b", "a"):
            c.spread.handle_remote_event(sender, event)
        assert c.got == ["a/1700000000000/1"]
        (entry,) = c.router.journal.latest(9)
        assert (entry.event.source, entry.row.text) == ("my-script", "a reports: a halted all jobs: a test.")

    run(test)


def test_nobody_speaks_in_the_name_of_another_or_for_another_time():
    async def test(c: Receiver) -> None:
        good = c.event("a", 2)
        forged = [
            c.event("b", source="a"),
            c.event("b", source="cluster"),
            good.model_copy(update={"payload": {"reason": "another one"}}),
            good.model_copy(update={"event_id": c.event("b", 2).event_id}),
            unsigned(good),
            unsigned(c.event("b")),
            c.event("b", at=WALL - 3600),
            c.event("b", at=WALL + 3600),
        ]
        for event in forged:
            with pytest.raises(RulesError):
                c.spread.handle_remote_event("b", event)
        assert c.got == []

    run(test)


def test_no_event_has_a_date_that_pages_cannot_show():
    with pytest.raises(RulesError, match="at: Input should be less than"):
        make_event_by_name("LOOP_RESUMED", {}, "a", ENDLESS)


def test_a_node_that_publishes_endlessly_does_not_displace_the_others():
    async def test(c: Receiver) -> None:
        c.spread.handle_remote_event("a", c.event("a"))
        refused = 0
        for number in range(3 * EVENTS_PER_NODE_MAX):
            try:
                c.spread.handle_remote_event("b", c.event("b", number))
            except BusyError:
                refused += 1
        assert refused
        c.spread.handle_remote_event("a", c.event("a", 2))
        assert len(c.got) <= EVENTS_PER_NODE_MAX + 2
        assert [it for it in c.got if it.startswith("a/")] == ["a/1700000000000/1", "a/1700000000000/2"]

    run(test)


@threadless_with_monotonic
async def test_an_event_is_forwarded_to_all_but_its_sender_with_one_retry():
    attempts = []

    async def request(peer, *_, **__):
        attempts.append((peer, loop_time()))
        if peer == "down":
            raise UnreachableError(peer, "no connection")

    node = Receiver()
    gossip = SimpleNamespace(connected_peers=lambda: ("a", "b", "down"))
    calls = SimpleNamespace(request=request)
    broadcaster = EventBroadcaster(node.router, calls, gossip, node.mesh, node.seal("c"), lambda: WALL)
    async with run_services(broadcaster):
        broadcaster.handle_remote_event("a", node.event("a"))
        await asyncio.sleep(60)
    assert attempts == [("b", 0), ("down", 0), ("down", event_broadcast.RETRY_S)]


@threadless_with_monotonic
async def test_events_are_limited_per_node(monkeypatch):
    monkeypatch.setattr(event_broadcast, "NODE_RATE", RateLimit(burst=3, per_s=1))
    monkeypatch.setattr(event_broadcast, "EVENTS_PER_NODE_MAX", 1)
    node = Receiver()
    for number in range(3):
        node.spread.handle_remote_event("b", node.event("b", number))
    with pytest.raises(BusyError, match="b is publishing too many"):
        node.spread.handle_remote_event("b", node.event("b", 3))
    assert node.got == ["b/1700000000000/2"]
