"""Which relays a node uses and when, over socket pairs on virtual time."""

import asyncio
import contextlib
import socket
from types import SimpleNamespace

import pytest

from managers.state.commands import RemoveMember
from p2p.auth.lanes import Lane
from p2p.transport.client.signed_calls import UnreachableError
from p2p.transport.relay_client import BUSY_S, PARKED_EACH, POLL_S, RANK_CHECK_S, REFUSED_S, RelayClient
from p2p.transport.relay_server import NOT_PARKED, READY
from tests.support.builders.cluster_state import StateBuilder
from tests.support.nodes.exchange_node import RENTED, RENTED_2, refusal
from tests.support.system.threadless_loop import run_threadless


class Relays:
    """The client of the first member, and the other members as its relays."""

    def __init__(self, sockets):
        self.sockets = sockets
        self.cluster = StateBuilder()
        self.errors = {}
        self.tried = []
        self.ends = []

    def build_client(self, name, *others):
        for member in (name, *others):
            self.cluster.join(member, addresses=(f"{member}:1",))
        return RelayClient(SimpleNamespace(node=name), list, self.cluster)

    @contextlib.asynccontextmanager
    async def open_response(self, request):
        self.tried.append(request.node)
        if request.node in self.errors:
            raise self.errors[request.node]
        own_end, relay_end = map(self.sockets.enter_context, socket.socketpair())
        own_end.settimeout(0)
        self.ends.append(relay_end)
        yield SimpleNamespace(connection=SimpleNamespace(transport=own_end))


@pytest.fixture
def relays(monkeypatch):
    with contextlib.ExitStack() as sockets:
        relays = Relays(sockets)
        monkeypatch.setattr("p2p.transport.client.signed_calls.SignedClient", lambda *_, **_options: relays)
        monkeypatch.setattr("p2p.transport.relay_server.detach_socket", lambda connection: connection)
        monkeypatch.setattr("p2p.transport.relay_server.set_tcp_option", lambda *_: None)
        yield relays


@pytest.mark.parametrize(
    ("error", "tries"),
    [(refusal(404, NOT_PARKED), 4), (refusal(503), 3), (UnreachableError("b", "down"), 3), (refusal(404), 2)],
)
def test_a_busy_relay_is_skipped_briefly_and_an_outdated_one_for_long(relays, error, tries):
    client = relays.build_client("a", "b")
    relays.errors["b"] = error

    async def run():
        for after_s in (0, BUSY_S / 2, BUSY_S, REFUSED_S):
            await asyncio.sleep(after_s)
            with pytest.raises(OSError, match="no relay connection"):
                await client.dial("laptop")

    run_threadless(run())
    assert len(relays.tried) == tries


def test_files_prefer_rented_relays_and_each_lane_the_relay_that_worked_last(relays):
    client = relays.build_client("a", "b", "c", RENTED, RENTED_2)

    async def run():
        await client.dial(RENTED, Lane.FILE)
        assert relays.tried == [RENTED_2]
        for empty, working in ("bc", "cb"):
            relays.errors = {empty: refusal(404, NOT_PARKED)}
            await client.dial(RENTED)
            relays.tried.clear()
            await client.dial(RENTED)
            assert relays.tried == [working]

    run_threadless(run())


def test_a_used_connection_is_replaced_at_once_and_those_at_a_removed_relay_are_given_up(relays):
    client = relays.build_client(RENTED, "b", RENTED_2)
    served = []

    async def run():
        running = asyncio.create_task(client.run(lambda: True))
        await asyncio.sleep(POLL_S / 4)
        assert client.parked == 0, "nothing serves them yet"
        client.serve = lambda connection, relay: served.append(
            (relay, connection.recv(9), bool(connection.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)))
        )
        await asyncio.sleep(POLL_S)
        assert relays.ends[0].recv(9, socket.MSG_DONTWAIT) == READY
        relays.ends[0].send(b"request")
        await asyncio.sleep(0.01)
        assert served == [(relays.tried[0], b"request", True)]
        assert client.parked == 2 * PARKED_EACH
        relays.cluster.do(RemoveMember(node="b"))
        await asyncio.sleep(RANK_CHECK_S + POLL_S)
        assert (client.parked, len(relays.tried)) == (PARKED_EACH, 2 * PARKED_EACH + 1)
        assert not running.done()

    run_threadless(run())
