"""Nodes that nobody can dial are called through others, and such calls never count as local."""

import asyncio
import contextlib
import json
import socket
from collections.abc import AsyncIterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from functools import partial
from pathlib import Path

import pytest
from aiohttp import web
from cryptography import x509

from managers.runtime.circuit_breaker import CircuitBreaker
from managers.state.commands import Join, RemoveMember
from managers.state.ports import BusyError
from p2p.api.auth_middleware import PEER, PRINCIPAL, SENDER
from p2p.api.peer.connection_relay import relay_handlers
from p2p.api.request_metrics import RequestMetrics
from p2p.api.server import build_node_app
from p2p.auth.lanes import Lane
from p2p.transport import relay_server
from p2p.transport.client import signed_calls
from p2p.transport.client.signed_calls import CallerIdentity, CallRefusedError, SignedClient, UnreachableError
from p2p.transport.relay_client import PARKED_EACH, RelayClient
from p2p.transport.relay_server import (
    IDLE_S,
    PARK_AGAIN_S,
    PARKED_PER_NODE_MAX,
    READY,
    STREAMS_PER_NODE_MAX,
    RelayServer,
    find_relays_for_node,
)
from p2p.transport.request_source import ConnectionLocality
from p2p.transport.server.connection_acceptor import ConnectionAcceptor, create_limited_runner
from p2p.transport.server.connection_slots import ConnectionLimits
from p2p.transport.server.error_responses import Handler, RequestError
from p2p.transport.tls.contexts import RelayedCertVerifier, create_client_context, create_server_context
from tests.support.nodes.in_process_mesh import CLUSTER, InProcessMesh, node_key
from tests.support.system import waiting
from tests.support.system.certificates import write_certificate
from tests.support.system.threadless_loop import run_threadless
from tests.support.system.waiting import DEADLINE_S

WAIT_S = DEADLINE_S
LIMITS = ConnectionLimits()
NOBODY = "127.0.0.1:1"  # a port that nobody listens at
Files = tuple[Path, Path]


def relayed_verifier(cert):
    verifier = RelayedCertVerifier()
    verifier.update_certificate(create_client_context(cert), x509.load_pem_x509_certificate(cert.read_bytes()))
    return verifier


class Node:
    """A running node of the tests."""

    def __init__(self, calls: SignedClient, relays: RelayClient) -> None:
        self.calls = calls
        self.relays = relays

    async def ask(self, node: str, path: str = "/jobs", method: str = "GET", body: bytes = b"") -> bytes:
        return await self.calls.request(node, method, path, body, timeout_s=WAIT_S, bytes_max=1 << 26)

    def parked(self, node: str) -> int:
        """How many connections of a node wait here."""
        found = self.relays.relay._nodes.get(node)
        return 0 if found is None else sum(found.parked.values())


class RelayNetwork(InProcessMesh):
    """Members `a` and `b` on loopback behind the real guard, and `l`, which has no address."""

    def __init__(self, certs: Mapping[str, Files] | None = None) -> None:
        super().__init__()
        self.certs = certs or {}
        self.contexts = {}  # of server and client by node, in place of those from its certificate
        self.pins = {}
        self.ports: dict[str, int] = {}
        self.join("a", "b")
        self.cluster.do(Join(node="l", session=1, cores=1, public_key=node_key("l").text))

    @asynccontextmanager
    async def node(self, name: str, handlers: Mapping[str, Handler], *, relays_too: bool = True) -> AsyncIterator[Node]:
        """A node that serves, calls, relays, and parks connections where it has no address."""
        gate, cert = self.gate(name), self.certs.get(name)
        caller = CallerIdentity(name, lambda: CLUSTER, node_key(name), lambda: self.epoch, lambda: self.wall(name))
        addresses = lambda node: self.addresses.get(node, ())  # noqa: E731
        relays = RelayClient(caller, addresses, self, cert and relayed_verifier(cert[0]))
        more = relay_handlers(relays.relay) if relays_too else {}
        runner = create_limited_runner(
            build_node_app({**handlers, **more}, gate, RequestMetrics({})), LIMITS, gate.refusals
        )
        await runner.setup()
        listener = socket.create_server(("127.0.0.1", 0))
        self.ports[name] = listener.getsockname()[1]
        if self.state.members[name].addresses:
            self.addresses[name] = (f"127.0.0.1:{self.ports[name]}",)
        tls, trust = self.contexts.get(name) or (
            cert and create_server_context(*cert),
            cert and create_client_context(cert[0]),
        )
        try:
            async with (
                ConnectionAcceptor(runner, listener, LIMITS, gate.refusals, tls) as acceptor,
                relays,
                SignedClient(
                    caller, addresses, CircuitBreaker(), tls=trust, dialler=relays, find_pin=self.pins.get
                ) as calls,
            ):
                relays.serve = acceptor.take_relayed
                running = asyncio.create_task(relays.run(lambda: name == "l" or name not in self.addresses))
                try:
                    yield Node(calls, relays)
                finally:
                    running.cancel()
                    with suppress(asyncio.CancelledError):
                        await running
        finally:
            await runner.cleanup()


async def who(request: web.Request) -> web.StreamResponse:
    """Who asks, by the guard."""
    peer = request[PEER]
    return web.json_response([request.get(SENDER), request[PRINCIPAL], peer.kind, peer.address])


HANDLERS: Mapping[str, Handler] = {"GET /jobs": who, "POST /admin/halt": who}


until = partial(waiting.until, limit_s=WAIT_S)


@asynccontextmanager
async def three(net: RelayNetwork, more: Mapping[str, Handler] | None = None) -> AsyncIterator[tuple[Node, Node, Node]]:
    """All nodes, with `l` parked at the other two."""
    async with AsyncExitStack() as stack:
        a, b, hidden = [await stack.enter_async_context(net.node(it, {**HANDLERS, **(more or {})})) for it in "abl"]
        await until(lambda: a.parked("l") == b.parked("l") == PARKED_EACH)
        yield a, b, hidden


def test_a_relayed_connection_never_counts_as_local():
    """The relay is on the same machine, and the node has no admin token: a local program could give orders."""

    async def run() -> None:
        async with three(RelayNetwork()) as (a, _, _hidden):
            reader, writer = await asyncio.open_connection(sock=await a.relays.relay.claim_connection("l"))
            for line in ("GET /jobs", "POST /admin/halt"):
                writer.write(f"{line} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n".encode())
                head = await reader.readuntil(b"\r\n\r\n")
                assert head.split()[1] == b"401", line
                await reader.readexactly(int(head.lower().split(b"content-length: ")[1].split()[0]))
            writer.close()

    asyncio.run(run())


def test_a_removed_node_loses_its_parked_connections():
    async def run() -> None:
        net = RelayNetwork()
        async with three(net) as (a, b, _hidden):
            net.cluster.do(RemoveMember(node="l"))
            await until(lambda: not a.parked("l") and not b.parked("l"))

    asyncio.run(run())


@pytest.mark.parametrize("over_tls", [False, True])
def test_a_node_without_an_address_is_called_through_others_and_by_them(tmp_path: Path, over_tls: bool):
    shared = write_certificate(tmp_path, "127.0.0.1")

    async def run() -> None:
        async with three(RelayNetwork(dict.fromkeys("abl", shared) if over_tls else None)) as (a, b, hidden):
            for name, node in (("a", a), ("b", b)):
                sender, principal, kind, address = json.loads(await node.ask("l"))
                assert (sender, principal, kind) == (name, "worker", ConnectionLocality.OUTSIDE)
                assert address in {"relay a", "relay b"}
            assert json.loads(await hidden.ask("a"))[0] == "l"
            with pytest.raises(CallRefusedError, match="worker may not POST"):
                await a.ask("l", "/admin/halt", "POST", b"{}")

    asyncio.run(run())


def test_over_tls_the_certificate_is_the_shared_one_or_has_the_name_of_the_node(tmp_path: Path):
    shared, named, other = (write_certificate(tmp_path, it) for it in ("127.0.0.1", "l", "other"))
    bundle = tmp_path / "bundle.pem"
    bundle.write_bytes(b"".join(it[0].read_bytes() for it in (shared, named, other)))
    known = (bundle, shared[1])

    async def ask(cert: Files) -> bytes:
        async with three(RelayNetwork({"a": known, "b": known, "l": cert})) as (a, _, _hidden):
            return await a.ask("l")

    assert asyncio.run(ask(named))
    with pytest.raises(UnreachableError, match="through other nodes: its certificate is not valid for l"):
        asyncio.run(ask(other))


def test_much_is_sent_both_ways_at_once_and_arrives_whole():
    content = bytes(range(256)) * (1 << 15)

    async def echo(request: web.Request) -> web.StreamResponse:
        return web.Response(body=await request.read())

    async def blob(_request: web.Request) -> web.StreamResponse:
        return web.Response(body=content)

    async def run() -> None:
        more = {"GET /metrics": blob, "POST /cluster/propose": echo}
        async with three(RelayNetwork(), more) as (a, b, _hidden):
            text = json.dumps("x" * 900_000).encode()
            calls = [it.ask("l", "/metrics") for it in (a, b) for _ in range(4)]
            calls += [it.ask("l", "/cluster/propose", "POST", text) for it in (a, b) for _ in range(4)]
            found = await asyncio.gather(*calls)
            assert found == [content] * 8 + [text] * 8
            copied = a.relays.relay.bytes + b.relays.relay.bytes
            assert copied >= 4 * len(content)  # a relay calls the node itself without copying

    asyncio.run(run())


def test_a_websocket_works_through_a_relay():
    async def echo(request: web.Request) -> web.StreamResponse:
        answer = web.WebSocketResponse()
        await answer.prepare(request)
        await answer.send_bytes(await answer.receive_bytes())
        return answer

    async def run() -> None:
        async with three(RelayNetwork(), {"GET /cluster/gossip": echo}) as (a, _, _hidden):
            opened = await a.calls.open_websocket("l", "/cluster/gossip", timeout_s=WAIT_S, bytes_max=100)
            await opened.send_bytes(b"frame")
            assert await opened.receive_bytes(timeout=WAIT_S) == b"frame"
            await opened.close()

    asyncio.run(run())


def test_a_relay_that_is_gone_or_of_an_older_version_is_passed_by():
    async def run() -> None:
        net = RelayNetwork()
        first, second = find_relays_for_node("l", net.state)
        async with net.node(second, HANDLERS) as other, net.node("l", HANDLERS):
            async with net.node(first, HANDLERS, relays_too=False) as old:
                await until(lambda: other.parked("l") == PARKED_EACH)
                assert await old.ask("l")
            assert await other.ask("l")
            assert len(net.addresses[first]) == 1  # nobody answers there any more

    asyncio.run(run())


def test_a_node_that_some_can_dial_is_called_directly_where_that_works(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(signed_calls, "RELAYED_S", 3.0)

    async def run() -> None:
        net = RelayNetwork()
        async with three(net) as (a, _, _hidden):
            net.addresses["l"] = (NOBODY,)
            assert json.loads(await a.ask("l"))[3].startswith("relay")
            net.addresses["l"] = (f"127.0.0.1:{net.ports['l']}",)
            assert json.loads(await a.ask("l"))[3].startswith("relay")  # kept for a while
            await asyncio.sleep(signed_calls.RELAYED_S)
            assert json.loads(await a.ask("l"))[3] == "127.0.0.1"

    asyncio.run(run())


def test_without_a_relay_the_call_fails_and_says_so():
    async def run() -> None:
        net = RelayNetwork()
        async with net.node("a", HANDLERS) as a:
            with pytest.raises(UnreachableError, match="l: through other nodes: it has no relay connection at"):
                await a.ask("l")

    asyncio.run(run())


def test_only_members_may_park_and_only_as_themselves():
    async def run() -> None:
        net = RelayNetwork()
        async with net.node("a", HANDLERS) as a, net.node("b", HANDLERS) as b:
            reader, writer = await asyncio.open_connection(*net.addresses["a"][0].split(":"))
            writer.write(
                b"GET /cluster/relay HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n"
            )
            assert (await reader.readline()).split()[1] == b"401"
            writer.close()
            with pytest.raises(CallRefusedError, match="Upgrade: tcp"):
                await b.ask("a", "/cluster/relay")
            connection = await b.relays._open_tunnel("a", "/cluster/relay")
            await asyncio.get_running_loop().sock_sendall(connection, READY)
            await until(lambda: a.parked("b"))
            assert a.relays.relay._nodes.keys() == {"b"}
            connection.close()
            await until(lambda: not a.parked("b"))

    asyncio.run(run())


@asynccontextmanager
async def working() -> AsyncIterator[RelayServer]:
    """A relay without a node."""
    made = RelayServer()
    running = asyncio.create_task(made.run())
    await asyncio.sleep(0)
    try:
        yield made
    finally:
        running.cancel()
        with suppress(asyncio.CancelledError):
            await running


def pair() -> tuple[socket.socket, socket.socket]:
    """Both ends of a TCP connection."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        ours = socket.create_connection(listener.getsockname())
        theirs, _ = listener.accept()
    for it in (ours, theirs):
        it.setblocking(False)
    return ours, theirs


async def park(at: RelayServer, node: str) -> socket.socket:
    """Park a connection; the node's end of it."""
    ours, theirs = pair()
    ours.send(READY)
    at.park_connection(node, theirs)
    await until(lambda: at._nodes[node].parked[theirs])
    return ours


def test_a_flood_of_parked_connections_takes_the_place_of_its_own_only(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(relay_server, "PARKED_MAX", PARKED_PER_NODE_MAX + 1)

    async def run() -> None:
        async with working() as made:
            loop, other = asyncio.get_running_loop(), await park(made, "other")
            flood = [await park(made, "l") for _ in range(3 * PARKED_PER_NODE_MAX)]
            for it in flood[:-PARKED_PER_NODE_MAX]:
                with suppress(ConnectionError):
                    assert await loop.sock_recv(it, 1) == b""
            with pytest.raises(BusyError):
                made.require_parking_capacity()
            await asyncio.sleep(0.05)
            for ours in (other, *flood):
                ours.close()
            await until(lambda: not any(it.parked for it in made._nodes.values()))
            made.require_parking_capacity()

    asyncio.run(run())


def test_streams_are_limited_and_a_closed_one_makes_room():
    async def run() -> None:
        async with working() as made:
            ends = []
            for _ in range(STREAMS_PER_NODE_MAX):
                ours, (caller, theirs) = await park(made, "l"), pair()
                made.splice_connections("l", await made.claim_connection("l"), theirs)
                ends += [ours, caller]
            ends.append(await park(made, "l"))
            with pytest.raises(BusyError):
                await made.claim_connection("l")
            for it in ends[:2]:
                it.close()
            await until(lambda: made._nodes["l"].streams.total() < STREAMS_PER_NODE_MAX)
            (await made.claim_connection("l")).close()
            for it in ends[2:]:
                it.close()

    asyncio.run(run())


def test_whoever_asks_waits_a_moment_for_a_node_whose_connections_were_just_used():
    async def run() -> None:
        async with working() as made:
            with pytest.raises(RequestError, match="l has no connection here"):
                await made.claim_connection("l")
            kept = [await park(made, "l")]
            (await made.claim_connection("l")).close()
            asked = asyncio.create_task(made.claim_connection("l"))
            await asyncio.sleep(0.05)
            assert not asked.done()
            ours, theirs = pair()
            made.park_connection("l", theirs)
            ours.send(READY)
            async with asyncio.timeout(WAIT_S):
                (await asked).close()
            for it in (ours, *kept):
                it.close()

    asyncio.run(run())


def test_a_stream_ends_in_each_direction_by_itself_and_when_it_is_silent(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(relay_server, "IDLE_S", 0.3)

    async def run() -> None:
        async with working() as made:
            loop, ours, (caller, theirs) = asyncio.get_running_loop(), await park(made, "l"), pair()
            made.splice_connections("l", await made.claim_connection("l"), theirs)
            await loop.sock_sendall(caller, b"question")
            caller.shutdown(socket.SHUT_WR)
            assert await loop.sock_recv(ours, 100) == b"question"
            assert await loop.sock_recv(ours, 100) == b""
            await loop.sock_sendall(ours, b"answer")
            assert await loop.sock_recv(caller, 100) == b"answer"
            async with asyncio.timeout(WAIT_S):
                assert await loop.sock_recv(caller, 100) == b""  # silent for too long
            ours.close()
            caller.close()

    asyncio.run(run())


def test_a_relay_reads_no_faster_than_the_other_end():
    async def run() -> None:
        async with working() as made:
            loop, ours, (caller, theirs) = asyncio.get_running_loop(), await park(made, "l"), pair()
            made.splice_connections("l", await made.claim_connection("l"), theirs)
            sending = asyncio.create_task(loop.sock_sendall(caller, bytes(1 << 26)))
            stood = None
            while not stood or made.bytes != stood:
                stood = made.bytes
                await asyncio.sleep(0.2)
            assert not sending.done()
            received = 0
            while received < 1 << 26:
                received += len(await loop.sock_recv(ours, 1 << 20))
            await sending
            ours.close()
            caller.close()

    asyncio.run(run())


def test_every_member_computes_the_same_relays_and_each_node_has_others():
    net = RelayNetwork()
    assert sorted(find_relays_for_node("l", net.state)) == ["a", "b"]
    assert find_relays_for_node("a", net.state) == ["b"]
    net.join("guest.0123abcd")
    assert sorted(find_relays_for_node("l", net.state)) == ["a", "b"]  # no machine of a stranger
    assert {find_relays_for_node(f"node-{number}", net.state)[0] for number in range(20)} == {"a", "b"}


@pytest.fixture
def socket_pair(monkeypatch):
    monkeypatch.setattr("p2p.transport.relay_server.set_tcp_option", lambda *_: None)

    def create():
        ends = tuple(map(sockets.enter_context, socket.socketpair()))
        for end in ends:
            end.settimeout(0)
        return ends

    with contextlib.ExitStack() as sockets:
        yield create


async def park_ready(server, ends, name="laptop"):
    server.park_connection(name, ends[0])
    ends[1].send(b"\n")
    await asyncio.sleep(0.1)
    return ends


def test_parked_connections_are_closed_when_replaced_out_of_protocol_or_no_longer_needed(socket_pair, monkeypatch):
    monkeypatch.setattr("p2p.transport.relay_server.PARKED_PER_NODE_MAX", 1)
    monkeypatch.setattr("p2p.transport.relay_server.PARKED_MAX", 3)

    async def test():
        server = RelayServer()
        running = asyncio.create_task(server.run())
        pairs = [await park_ready(server, socket_pair(), name) for name in ("kept", "kept", "noisy", "removed")]
        with pytest.raises(BusyError):
            server.require_parking_capacity()
        pairs[2][1].send(b"\n")
        server.drop_non_members({"kept", "noisy"})
        await asyncio.sleep(1)
        assert [parked.fileno() == -1 for parked, _ in pairs] == [True, False, True, True]
        running.cancel()
        await asyncio.wait([running])
        with pytest.raises(BusyError):
            server.require_parking_capacity()
        late = socket_pair()
        server.splice_connections("kept", *late)
        assert {end.fileno() for end in (pairs[1][0], *late)} == {-1}

    run_threadless(test())


@pytest.mark.parametrize(
    ("limit", "lane", "paced_sizes"), [("STREAMS_MAX", Lane.FILE, [3, 3]), ("STREAMS_PER_NODE_MAX", Lane.CONTROL, [])]
)
def test_a_stream_takes_a_place_until_it_has_been_idle_for_long(socket_pair, monkeypatch, limit, lane, paced_sizes):
    monkeypatch.setattr(f"p2p.transport.relay_server.{limit}", 1)
    paced = []

    async def pace(size):
        paced.append(size)

    async def test():
        server = RelayServer(pace)
        running = asyncio.create_task(server.run())
        _, laptop = await park_ready(server, socket_pair())
        accepted, caller = socket_pair()
        server.splice_connections("laptop", await server.claim_connection("laptop", lane), accepted, lane)
        for _ in range(2):
            caller.send(b"abc")
            await asyncio.sleep(IDLE_S - 1)
        caller.shutdown(socket.SHUT_WR)
        await park_ready(server, socket_pair())
        assert (laptop.recv(9), laptop.recv(9), server.bytes, paced) == (b"abcabc", b"", 6, paced_sizes)
        with pytest.raises(BusyError):
            await server.claim_connection("laptop", lane)
        await asyncio.sleep(2)
        await server.claim_connection("laptop", lane)
        waiting = asyncio.create_task(server.claim_connection("laptop", lane))
        await asyncio.sleep(PARK_AGAIN_S - 1)
        parked, _ = await park_ready(server, socket_pair())
        assert await waiting is parked
        running.cancel()

    run_threadless(test())
