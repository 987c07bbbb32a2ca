"""The timing of voters' connections, over socket pairs on virtual time."""

import asyncio
import socket
from dataclasses import replace
from types import SimpleNamespace

import pytest

from p2p.consensus.process import secure_channel, voter_connections
from p2p.consensus.process.pipe_messages import RaftPeer
from p2p.consensus.process.voter_connections import LINES_BURST, ConnectionTiming, VoterConnections
from tests.support.nodes.guarded_node import node_key
from tests.support.nodes.voter_channels import KEYS, A, B, voter_identity
from tests.support.system.threadless_loop import run_threadless

TIMING = ConnectionTiming(handshake_s=3, idle_s=5, keep_alive_s=2, pause_min_s=1, pause_max_s=4, larger_waits_s=0.5)


class Voter:
    def __init__(self, name, timing=TIMING, identity=None):
        self.events = []
        jitter = b"\x40"  # a factor of 0.75
        self.links = VoterConnections(identity or voter_identity(name), self, lambda _size: jitter, timing)

    def know(self, peer, *, dials):
        self.links.set_peers([RaftPeer(peer, (f"{peer}:1",) if dials else (), KEYS[peer])])

    def on_connected(self, _peer):
        self.events.append("connected")

    def on_disconnected(self, _peer):
        self.events.append("disconnected")

    def on_frame(self, _peer, frame):
        self.events.append(frame)


@pytest.fixture
def network(monkeypatch):
    network = SimpleNamespace(voters={}, dialled_at=[])

    open_connection = asyncio.open_connection

    async def connect(host, _port):
        network.dialled_at.append(asyncio.get_running_loop().time())
        if host not in network.voters:
            raise ConnectionRefusedError
        own_end, other_end = socket.socketpair()
        network.voters[host].links.accept(other_end)
        return await open_connection(sock=own_end)

    monkeypatch.setattr(asyncio, "open_connection", connect)
    return network


def run_connected(network, scenario, timing_of_b=TIMING):
    """Run a scenario after A has dialled B."""

    async def run():
        a = Voter(A)
        b = network.voters[B] = Voter(B, timing_of_b)
        await asyncio.sleep(100)
        async with a.links, b.links:
            a.know(B, dials=True)
            b.know(A, dials=False)
            await asyncio.sleep(0.1)
            await scenario(a, b)
            events = b.events.copy()
        await asyncio.sleep(1)
        assert b.events == events, "closing reports nothing"

    run_threadless(run())


@pytest.mark.parametrize(("name", "peer", "times"), [(A, B, [0, 0.75, 2.25, 5.25]), (B, A, [0.5, 1.75, 3.75])])
def test_dialling_backs_off_and_ends_when_the_peer_is_removed(network, name, peer, times):
    async def run():
        voter = Voter(name)
        async with voter.links:
            voter.know(peer, dials=True)
            await asyncio.sleep(6)
            voter.links.set_peers([])
            await asyncio.sleep(6)

    run_threadless(run())
    assert network.dialled_at == times


def test_an_idle_connection_is_kept_alive_by_a_few_unreported_frames(network, monkeypatch):
    frames = []
    encode = secure_channel.encode_frame
    monkeypatch.setattr(secure_channel, "encode_frame", lambda frame: frames.append(frame) or encode(frame))

    async def scenario(a, b):
        await asyncio.sleep(11)
        assert a.links.send(B, b"frame")
        await asyncio.sleep(0.1)
        assert b.events == ["connected", b"frame"]

    run_connected(network, scenario)
    assert frames.count(b"") == 10


@pytest.mark.parametrize("is_stalled", [False, True])
def test_a_silent_peer_is_disconnected_unless_this_process_was_stalled(network, monkeypatch, caplog, is_stalled):
    if is_stalled:
        monkeypatch.setattr(voter_connections, "CHECK_S", 6)

    async def scenario(a, _b):
        await asyncio.sleep(7)
        assert a.events == (["connected"] if is_stalled else ["connected", "disconnected", "connected"])

    run_connected(network, scenario, replace(TIMING, keep_alive_s=1000))
    assert (f"{B}: connection ended: nothing was received" in caplog.text) != is_stalled


def test_a_peer_that_does_not_read_is_disconnected_at_once(network, monkeypatch):
    async def scenario(a, _b):
        monkeypatch.setattr(voter_connections, "WRITE_BYTES_MAX", -1)
        assert not a.links.send(B, b"frame")
        assert a.links.connected_peers == ()

    run_connected(network, scenario)


def test_a_round_trip_is_remembered_until_its_peer_is_removed(network, monkeypatch):
    monkeypatch.setattr(voter_connections, "read_round_trip_s", lambda _transport: 0.05)

    async def scenario(a, _b):
        assert a.links.longest_round_trip_s() == 0.05
        a.links.disconnect(B, "")
        assert (a.links.connected_peers, a.links.longest_round_trip_s()) == ((), 0.05)
        a.links.set_peers([])
        assert a.links.longest_round_trip_s() == 0

    run_connected(network, scenario)


def connect_strangers(network, a, b, *, b_knows_a=True):
    """Let A dial B, and check that neither is told of a connection."""

    async def run():
        network.voters[B] = b
        async with a.links, b.links:
            b.know(A, dials=False)
            if not b_knows_a:
                b.links.set_peers([])
            a.know(B, dials=True)
            await asyncio.sleep(2)

    run_threadless(run())
    assert a.events == b.events == []


@pytest.mark.parametrize(
    ("dialler", "acceptor", "warning"),
    [
        (voter_identity(A, key=node_key("other")), None, "its key is not that of a known voter"),
        (None, voter_identity(B, key=node_key("other")), f"the key does not match the member record of {B}"),
        (voter_identity("voter-c", key=node_key(A)), None, "'voter-c' is not a known voter"),
        (voter_identity(A, cluster="d" * 32), None, f"{A} belongs to the cluster '{'d' * 32}'"),
    ],
)
def test_a_node_with_another_key_name_or_cluster_is_refused(network, caplog, dialler, acceptor, warning):
    connect_strangers(network, Voter(A, identity=dialler), Voter(B, identity=acceptor))
    assert warning in caplog.text


def test_a_former_voter_is_refused(network, caplog):
    connect_strangers(network, Voter(A), Voter(B), b_knows_a=False)
    assert f"'{A}' is not a known voter" in caplog.text


def test_a_voter_cannot_take_the_name_of_another(network, caplog):
    b = Voter(B)
    b.know = lambda *_, **_options: b.links.set_peers([RaftPeer(name, (), node_key(name).public) for name in (A, "c")])
    connect_strangers(network, Voter(A, identity=voter_identity(A, key=node_key("c"))), b)
    assert f"the key does not match the member record of {A}" in caplog.text


def test_a_voter_of_another_release_is_refused(network, monkeypatch, caplog):
    with monkeypatch.context() as patch:
        patch.setattr(secure_channel, "VERSION", "99.0.0")
        a = Voter(A)
    connect_strangers(network, a, Voter(B))
    assert f"{A} does not run RingRift" in caplog.text


def test_a_frame_that_is_too_large_ends_the_connection(network, monkeypatch, caplog):
    async def scenario(a, b):
        monkeypatch.setattr(secure_channel, "FRAME_BYTES_MAX", 4)
        for frame in (b"1234", b"12345"):
            a.links.send(B, frame)
        await asyncio.sleep(0.1)
        assert b.events == ["connected", b"1234", "disconnected"]

    run_connected(network, scenario)
    assert "a frame of 5 bytes is too large" in caplog.text


def test_suppressed_warnings_are_counted_in_the_next_line(caplog):
    async def run():
        links = Voter(A).links
        for count in (int(LINES_BURST) + 3, 2):
            caplog.clear()
            for _ in range(count):
                links.warn_rate_limited("warning")
            await asyncio.sleep(100)

    run_threadless(run())
    assert "3 earlier warnings" in caplog.messages[0]
    assert caplog.messages[1] == "warning"


def test_a_connection_that_arrives_just_before_the_end_is_closed():
    async def run():
        async with Voter(A).links as links:
            links.accept(own_end)

    own_end, other_end = socket.socketpair()
    with own_end, other_end:
        run_threadless(run())
        assert own_end.fileno() == -1
