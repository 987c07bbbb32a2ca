"""Probes find the size and the direction of a path's packet loss, here on a simulated network."""

import asyncio
import socket
from types import SimpleNamespace

import pytest

from p2p.transport import path_mtu
from p2p.transport.path_mtu import FIRST_S, LOST_S, SAFE_BYTES, PathMtuProbe, connect_with_safe_mss
from tests.support.system.virtual_time import VirtualLoop, run_virtual

IPV4 = (socket.AF_INET, socket.SOCK_STREAM, 0, "", ("192.0.2.1", 8770))
IPV6 = (socket.AF_INET6, socket.SOCK_STREAM, 0, "", ("2001:db8::1", 8770))
LOOPBACK = (socket.AF_INET, socket.SOCK_STREAM, 0, "", ("127.0.0.1", 8770))
ROUND_TRIP_S = 0.2


class FakeConnection:
    """A socket and its stream writer."""

    def __init__(self, network):
        self.network = network
        self.segment_bytes = 1460
        self.transport = self
        self.reader = asyncio.StreamReader()
        self.is_blocking = True
        network.open.add(self)

    def setsockopt(self, _level, _option, value):
        self.segment_bytes = value

    def setblocking(self, is_blocking):
        self.is_blocking = is_blocking

    def write(self, request):
        response = b"HTTP/1.1 200 OK\r\n" + bytes(5000 if request.startswith(b"GET") else 0)
        arrives = min(len(request), self.segment_bytes) <= self.network.outward_max
        returns = min(len(response), self.segment_bytes) <= self.network.inward_max
        if arrives and returns:
            self.reader.feed_data(response)

    def close(self):
        self.network.open.remove(self)

    abort = close


@pytest.fixture
def network(monkeypatch):
    network = SimpleNamespace(outward_max=9000, inward_max=9000, addresses=[IPV6, IPV4], open=set())

    async def lookup(_host, _port):
        return network.addresses

    async def connect(_loop, connection, address):
        assert not connection.is_blocking
        await asyncio.sleep(ROUND_TRIP_S)
        if address == IPV6[4]:
            raise ConnectionRefusedError

    async def open_connection(*, sock, ssl, server_hostname):
        assert bool(ssl) == bool(server_hostname)
        return sock.reader, sock

    sockets = SimpleNamespace(**vars(socket) | {"socket": lambda *_: FakeConnection(network)})
    monkeypatch.setattr(path_mtu, "socket", sockets)
    monkeypatch.setattr(path_mtu, "RESOLVER", SimpleNamespace(lookup=lookup))
    monkeypatch.setattr(VirtualLoop, "sock_connect", connect)
    monkeypatch.setattr(asyncio, "open_connection", open_connection)
    return network


def create_probe(address="node.invalid:8770"):
    return run_virtual(PathMtuProbe.from_address(address, None))


@pytest.mark.parametrize(
    ("outward_max", "inward_max", "direction"),
    [(1300, 9000, "from a to b"), (9000, 1300, "from b to a"), (1300, 1400, "in both directions between a and b")],
)
def test_the_mtu_and_its_direction_are_measured(network, outward_max, inward_max, direction):
    network.outward_max = outward_max
    network.inward_max = inward_max
    hole = run_virtual(create_probe().measure_mtu())
    assert (hole.ip, hole.segment_bytes) == ("192.0.2.1", 1300)
    assert hole.describe("a", "b") == f"the network drops packets larger than 1340 bytes {direction}"
    assert not network.open


@pytest.mark.parametrize(("inward_max", "drops"), [(9000, False), (0, None)])
def test_neither_a_healthy_nor_a_dead_path_has_a_black_hole(network, inward_max, drops):
    network.inward_max = inward_max
    assert run_virtual(create_probe().drops_large_packets()) is drops
    assert run_virtual(create_probe().measure_mtu()) is None


def test_the_second_lost_probe_is_given_up_after_ten_round_trips_and_a_margin(network):
    network.inward_max = 1300
    probe = create_probe()

    async def time_detection():
        assert await probe.drops_large_packets()
        return asyncio.get_running_loop().time()

    assert run_virtual(time_detection()) == pytest.approx(FIRST_S + LOST_S + 12 * ROUND_TRIP_S)


def test_relayed_and_local_addresses_are_not_probed(network):
    assert create_probe("node.invalid:0") is None
    network.addresses = [LOOPBACK]
    assert create_probe() is None


@pytest.mark.parametrize(("address", "segment_bytes"), [(IPV4, SAFE_BYTES), (LOOPBACK, 1460)])
def test_a_safe_connection_skips_dead_addresses_and_limits_only_remote_ones(network, address, segment_bytes):
    network.addresses = [IPV6, address]
    connection = run_virtual(connect_with_safe_mss("node.invalid", 8770))
    assert connection.segment_bytes == segment_bytes
    assert network.open == {connection}
