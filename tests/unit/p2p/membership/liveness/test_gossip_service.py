"""Nodes that gossip over WebSockets on real ports of loopback, with real keys and the real guard."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from functools import partial
from types import SimpleNamespace

import pytest

from managers.events.base import Event
from managers.events.event_router import EventRouter
from managers.jobs.job_manager import NodeIdentity
from managers.state.commands import RemoveMember
from p2p.api.peer.liveness import gossip_handlers
from p2p.gossip.member_record import MemberHealth, NodeMetadata
from p2p.gossip.timing_profile import LAN
from p2p.membership.liveness import gossip_service
from p2p.membership.liveness.event_broadcast import EventBroadcaster
from p2p.membership.liveness.event_signing import EventSigner
from p2p.membership.liveness.gossip_service import (
    POLL_S,
    RETRY_S,
    SOCKETS_PER_MEMBER_MAX,
    GossipService,
    dial_probability,
)
from p2p.transport import member_websocket
from p2p.transport.client.signed_calls import CallError
from tests.support.nodes.in_process_mesh import InProcessMesh, node_key
from tests.support.nodes.scripted_parts import run_services, threadless_with_monotonic
from tests.support.system.waiting import until

QUICK = replace(LAN, probe_interval_s=0.1, timeout_min_s=0.3, timeout_max_s=0.3, indirect_s=0.1, gossip_interval_s=0.01)
NAMES = ("a", "b", "c", "d")


class Node:
    """A node that does nothing but gossip."""

    def __init__(self, name: str, mesh: InProcessMesh) -> None:
        self.name, self.mesh = name, mesh
        self.about = NodeMetadata(addresses=(f"{name}:8770",))

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Listen and gossip until the block ends."""
        async with self.mesh.calls(self.name) as calls:
            identity = NodeIdentity(self.name, 1)
            self.gossip = GossipService(identity, node_key(self.name), self.mesh, calls, QUICK)
            self.router = EventRouter(self.name, "1", lambda: 1.0)
            seal = EventSigner(self.name, node_key(self.name), self.mesh)
            spread = EventBroadcaster(self.router, calls, self.gossip, self.mesh, seal, lambda: 1.0)
            async with self.router, self.mesh.serving(self.name, gossip_handlers(self.gossip, spread)):
                self.begin()
                spreading = asyncio.create_task(spread.run(lambda: None))
                try:
                    yield
                finally:
                    spreading.cancel()
                    await self.end()

    def begin(self) -> None:
        """Start the service."""
        self.task = asyncio.create_task(self.gossip.run(lambda: self.about, lambda: None))

    async def end(self) -> None:
        """Leave in good order."""
        self.task.cancel()
        await asyncio.gather(self.task, return_exceptions=True)

    @property
    def heard(self) -> set[str]:
        """Whom it hears."""
        return {node for node, it in self.gossip.member_observations().items() if it.is_alive}


def run(test: Callable[[Node, list[Node]], Awaitable[None]]) -> None:
    """Let four nodes find each other, and test with one of them and the others."""

    async def body() -> None:
        mesh = InProcessMesh()
        mesh.join(*NAMES)
        nodes = [Node(name, mesh) for name in NAMES]
        async with AsyncExitStack() as stack:
            for node in nodes:
                await stack.enter_async_context(node.running())
            await until(lambda: all(it.heard == {*NAMES} - {it.name} for it in nodes))
            await test(nodes[0], nodes[1:])

    asyncio.run(body())


def test_members_find_each_other_and_hear_what_is_new():
    async def test(one: Node, others: list[Node]) -> None:
        assert all(it.gossip.get_addresses("a") == ("a:8770",) for it in others)
        one.about = replace(one.about, health=MemberHealth.DEGRADED, cause="paused")
        await until(
            lambda: all(it.gossip.member_observations()["a"].health_text == "degraded: paused" for it in others)
        )

    run(test)


def test_about_one_node_of_a_large_cluster_dials_a_newcomer_and_a_lone_node_dials_at_once():
    mesh = InProcessMesh()
    mesh.join(*NAMES)
    assert (dial_probability(0, mesh.state), dial_probability(1, mesh.state)) == (0, 1)
    mesh.join(*(f"n{number}" for number in range(96)))
    assert (99 * dial_probability(1, mesh.state), dial_probability(99, mesh.state)) == (0.99, 0.99)


def test_an_event_that_a_program_publishes_reaches_subscribers_on_all_nodes_once():
    async def test(one: Node, others: list[Node]) -> None:
        got: list[str] = []

        def subscribe(node: Node) -> None:
            async def handler(event: Event) -> None:
                got.append(f"{node.name} {event.event_id} {event.payload['reason']}")

            node.router.subscribe("TRAINING_FAILED", handler)

        for node in (one, *others):
            subscribe(node)
        one.router.publish_here("TRAINING_FAILED", {"config": "hex8_2p", "reason": "only here"})
        one.router.publish("TRAINING_FAILED", {"config": "hex8_2p", "reason": "everywhere"})
        others[0].router.publish("TRAINING_FAILED", {"config": "hex8_2p", "reason": "too"})
        await until(lambda: len(got) == 9)
        await asyncio.sleep(0.1)
        assert sorted(got) == sorted(
            ["a a/1/1 only here"] + [f"{it} a/1/2 everywhere" for it in NAMES] + [f"{it} b/1/1 too" for it in NAMES]
        )

    run(test)


def test_who_is_removed_is_left_by_all():
    async def test(one: Node, others: list[Node]) -> None:
        assert one.gossip.connected_peers()
        one.mesh.cluster.do(RemoveMember(node="a"))
        await until(lambda: not any("a" in it.gossip.connected_peers() for it in others))

    run(test)


def test_a_service_that_ends_says_so_and_may_begin_again():
    async def test(one: Node, others: list[Node]) -> None:
        await one.end()
        await until(lambda: all(it.gossip.member_observations()["a"].has_left for it in others))
        one.begin()
        await until(lambda: all("a" in it.heard for it in others) and len(one.heard) == len(others))
        assert "NodeDuplicated" not in {condition.type for condition in one.gossip.health_conditions}

    run(test)


def test_a_node_that_answers_no_more_is_not_heard():
    async def test(one: Node, others: list[Node]) -> None:
        one.gossip._execute_effect = one.gossip._on_frame = lambda *_: None
        await until(lambda: all("a" not in it.heard for it in others))

    run(test)


class MemorySocket:
    """One end of a connection whose handshake is done."""

    def __init__(self, other=None):
        self.frames = asyncio.Queue()
        self.other = other or MemorySocket(self)

    def queue_frame(self, frame):
        self.other.frames.put_nowait(frame)

    def close(self):
        self.queue_frame(None)
        self.frames.put_nowait(None)

    async def run(self, on_frame):
        while frame := await self.frames.get():
            on_frame(frame)


class MemoryNetwork(InProcessMesh):
    """Gossip services that are connected without ports."""

    def __init__(self):
        super().__init__()
        self.nodes = {}
        self.metadata = {}
        self.dialled = []
        self.accepted = {}

    def service(self, name, session=1):
        calls = SimpleNamespace(open_websocket=partial(self.connect, name))
        self.nodes[name] = GossipService(NodeIdentity(name, session), node_key(name), self, calls)
        return SimpleNamespace(run=partial(self.nodes[name].run, lambda: self.metadata.get(name, NodeMetadata())))

    async def connect(self, caller, peer, *_, **__):
        self.dialled.append(peer)
        if peer not in self.nodes:
            raise CallError(peer, "no connection")
        socket = MemorySocket()
        self.accepted[socket] = asyncio.create_task(self.nodes[peer].accept_connection(caller, socket.other, b""))
        return socket


@pytest.fixture
def network(monkeypatch):
    for handshake in ("client_handshake", "server_handshake"):
        monkeypatch.setattr(member_websocket, handshake, lambda socket, *_: asyncio.sleep(0, socket))
    monkeypatch.setattr(gossip_service, "seconds_since_boot", lambda: asyncio.get_running_loop().time())
    monkeypatch.setattr(gossip_service, "secrets", SimpleNamespace(randbits=lambda _: 1))
    network = MemoryNetwork()
    network.join("a", "b")
    return network


@threadless_with_monotonic
async def test_changed_metadata_spreads_and_a_removed_member_is_disconnected(network):
    async with run_services(network.service("a"), network.service("b")):
        gossip = network.nodes["a"]
        await asyncio.sleep(1)
        assert gossip.member_observations()["b"].files == ""
        network.dialled.clear()
        network.metadata["b"] = NodeMetadata(addresses=("new:1",), manifest=b"1", champions=b"2")
        await asyncio.sleep(2 * RETRY_S)
        assert (gossip.get_addresses("b"), gossip.member_observations()["b"].files) == (("new:1",), "3132")
        assert network.dialled == []

        del network.nodes["a"]  # its server refuses a removed member
        network.cluster.do(RemoveMember(node="b"))
        await asyncio.sleep(2 * POLL_S)
        assert gossip.connected_peers() == network.nodes["b"].connected_peers() == ()
        assert "b" not in network.dialled
    assert gossip.member_observations() == {}


@threadless_with_monotonic
async def test_a_missing_member_is_retried_rarely_and_only_if_it_has_an_address(network):
    network.cluster.join("hidden", public_key=node_key("hidden").text)
    async with run_services(network.service("a")):
        await asyncio.sleep(0.4 * RETRY_S)
        assert network.dialled == ["b"]
        await asyncio.sleep(1.2 * RETRY_S)
        assert network.dialled[:2] == ["b", "b"]


@pytest.mark.parametrize(("more_members", "conditions"), [("", []), ("c", ["NodeIsolated"])])
@threadless_with_monotonic
async def test_a_node_that_is_cut_off_keeps_dialling_and_reports_it_unless_in_a_pair(network, more_members, conditions):
    async with run_services(network.service("a"), network.service("b")):
        gossip = network.nodes["a"]
        await asyncio.sleep(1)
        network.join(*more_members)
        assert list(gossip.health_conditions) == []
        network.nodes.clear()
        network.dialled.clear()
        for socket in network.accepted:
            socket.close()
        await asyncio.sleep(10)
        assert gossip.is_cut_off
        assert [condition.type for condition in gossip.health_conditions] == conditions
        assert network.dialled.count("b") > 1


@threadless_with_monotonic
async def test_a_node_learns_that_a_later_session_runs_under_its_name(network):
    async with run_services(network.service("a"), network.service("b", session=2)):
        await asyncio.sleep(1)
        async with run_services(network.service("b", session=1)):
            await asyncio.sleep(5)
            (condition,) = network.nodes["b"].health_conditions
    assert condition.message == "another process is running as b, in session 2"


@threadless_with_monotonic
async def test_the_oldest_of_too_many_connections_is_closed_and_all_are_at_the_end(network):
    async with run_services(network.service("a")):
        for _ in range(SOCKETS_PER_MEMBER_MAX + 1):
            await network.connect("b", "a")
        await asyncio.sleep(1)
        assert [task.done() for task in network.accepted.values()] == [True] + [False] * SOCKETS_PER_MEMBER_MAX
        assert network.nodes["a"].connected_peers() == ("b",)
    await asyncio.gather(*network.accepted.values())
