"""Connections between voters on loopback: who dials whom, which one stays, and what ends one."""

import asyncio
import secrets
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import replace
from functools import partial

import pytest

from p2p.consensus.process import voter_connections as module
from p2p.consensus.process.pipe_messages import RaftPeer
from p2p.consensus.process.secure_channel import LocalIdentity
from p2p.consensus.process.voter_connections import ConnectionTiming, VoterConnections
from tests.support.nodes.guarded_node import CLUSTER, node_key
from tests.support.nodes.standalone_voter import accept_connections
from tests.support.system import waiting

A, B = "voter-a", "voter-b"
WAIT_S = 60.0
SOON = ConnectionTiming(
    handshake_s=1.0,
    idle_s=WAIT_S,
    keep_alive_s=0.1,
    pause_min_s=0.02,
    pause_max_s=0.1,
    larger_waits_s=0.0,
)


class Told:
    """What one voter is told, in order."""

    def __init__(self) -> None:
        self.heard: list[tuple[str, object]] = []

    def on_connected(self, peer: str) -> None:
        assert self.last(peer) in {None, "-"}, "connected twice"
        self.heard.append((peer, "+"))

    def on_disconnected(self, peer: str) -> None:
        assert self.last(peer) != "-", "disconnected twice"
        self.heard.append((peer, "-"))

    def on_frame(self, peer: str, frame: bytes) -> None:
        assert self.last(peer) not in {None, "-"}, "a frame of nobody"
        self.heard.append((peer, frame))

    def last(self, peer: str) -> object:
        return next((what for who, what in reversed(self.heard) if who == peer), None)


class End:
    """One voter's end."""

    def __init__(self, node: str, links: VoterConnections, told: Told, port: int) -> None:
        self.node, self.links, self.told, self.port = node, links, told, port

    def peer(self, key: str | None = None) -> RaftPeer:
        return RaftPeer(self.node, (f"127.0.0.1:{self.port}",), node_key(key or self.node).public)

    def nowhere(self) -> RaftPeer:
        """Known, but where nobody listens."""
        return RaftPeer(self.node, ("127.0.0.1:1",), node_key(self.node).public)


@asynccontextmanager
async def ends(
    *nodes: str, timing: ConnectionTiming = SOON, keys: dict[str, str] | None = None
) -> AsyncIterator[list[End]]:
    found = []
    async with AsyncExitStack() as stack:
        for node in nodes:
            told = Told()
            me = LocalIdentity(CLUSTER, node, node_key((keys or {}).get(node, node)))
            links = await stack.enter_async_context(VoterConnections(me, told, secrets.token_bytes, timing))
            found.append(End(node, links, told, await stack.enter_async_context(accept_connections(0, links.accept))))
        yield found


until = partial(waiting.until, limit_s=WAIT_S, poll_s=0.005)


def is_settled(a: End, b: End) -> bool:
    """If both dial, the second connection may replace the first, whose frames in flight are lost."""
    is_connected = all(end.links._live and not end.links._accepting for end in (a, b))
    return is_connected and dialler_at(a) == dialler_at(b)


def test_two_voters_connect_whichever_can_dial():
    async def run(first_dials: bool, second_dials: bool) -> None:
        async with ends(A, B) as (a, b):
            a.links.set_peers([b.peer() if first_dials else b.nowhere()])
            b.links.set_peers([a.peer() if second_dials else a.nowhere()])
            await until(lambda: is_settled(a, b))
            assert a.links.send(B, b"there")
            await until(lambda: (A, b"there") in b.told.heard)
            assert b.links.send(A, b"x" * 3_000_000)
            await until(lambda: (B, b"x" * 3_000_000) in a.told.heard)
            assert a.links.longest_round_trip_s() > 0
            a.links.disconnect(B, "")
            assert a.links.longest_round_trip_s() > 0, "timeouts must not shrink when a distant voter is lost"
            a.links.set_peers([])
            assert a.links.longest_round_trip_s() == 0

    for dials in ((True, True), (True, False), (False, True)):
        asyncio.run(run(*dials))


def test_where_both_dial_the_one_of_the_smaller_id_stays_on_both_sides():
    async def run() -> None:
        for _ in range(5):
            async with ends(A, B) as (a, b):
                a.links.set_peers([b.nowhere()])
                b.links.set_peers([a.nowhere()])
                await asyncio.gather(dial(a.links, b), dial(b.links, a))
                await until(lambda: all(end.links._live and dialler_at(end) == A for end in (a, b)))

    asyncio.run(run())


def test_the_smaller_ids_dial_takes_the_place_of_the_larger_ones():
    async def run() -> None:
        async with ends(A, B) as (a, b):
            a.links.set_peers([b.nowhere()])
            b.links.set_peers([a.peer()])
            await until(lambda: a.links.connected_peers and b.links.connected_peers)
            assert a.links._live[B].dialler_id == B
            await dial(a.links, b)
            link = a.links._live[B]
            await until(lambda: b.links._live.get(A) is not None and b.links._live[A].dialler_id == A)
            assert link.dialler_id == A
            for end, other in ((a, B), (b, A)):
                assert [what for _, what in end.told.heard] == ["+", "-", "+"]
                assert {who for who, _ in end.told.heard} == {other}
            await dial(b.links, a)
            assert a.links._live[B] is link

    asyncio.run(run())


async def dial(links: VoterConnections, to: End) -> None:
    """One more connection, whether there is one or not."""
    links._peers[to.node] = to.peer()
    await links._dial_peer(to.node)
    links._peers[to.node] = to.nowhere()


def dialler_at(end: End) -> str:
    (link,) = end.links._live.values()
    return link.dialler_id


def same_dialler(a: End, b: End) -> bool:
    return a.links._live[b.node].dialler_id == b.links._live[a.node].dialler_id


def test_a_peer_that_goes_is_told_of_and_comes_back_by_itself():
    async def run() -> None:
        async with ends(A, B) as (a, b):
            a.links.set_peers([b.peer()])
            b.links.set_peers([a.peer()])
            # both dial, so for a moment each may hold a different connection
            await until(lambda: B in a.links._live and A in b.links._live and same_dialler(a, b))
            before = len(a.told.heard)
            b.links.disconnect(A, "for the test")
            assert b.told.last(A) == "-"
            await until(lambda: a.told.heard[before : before + 1] == [(B, "-")] and a.told.last(B) == "+")

    asyncio.run(run())


def test_a_peer_that_is_silent_is_given_up_and_one_that_has_nothing_to_say_is_not(monkeypatch):
    now = 0.0
    monkeypatch.setattr(VoterConnections, "now", lambda _: now)

    def tick() -> None:
        nonlocal now
        now += 0.25

    async def run() -> None:
        async with ends(A, B, timing=replace(SOON, idle_s=0.6)) as (a, b):
            a.links.set_peers([b.peer()])
            b.links.set_peers([a.nowhere()])
            await until(lambda: a.links.connected_peers and b.links.connected_peers)
            for _ in range(5):
                tick()
                await until(lambda: a.links._live[B].received_s == b.links._live[A].received_s == now)
            assert [what for _, what in a.told.heard] == ["+"]
            b.links._checking.cancel()  # says nothing any more
            for _ in range(3):
                tick()
            await until(lambda: a.told.last(B) == "-")

    asyncio.run(run())


def test_a_wrong_key_is_refused_by_either_side_and_logged_without_end_of_lines(caplog):
    async def run() -> None:
        async with ends(A, B, keys={B: "mallory"}) as (a, b):
            a.links.set_peers([b.peer()])
            b.links.set_peers([a.peer()])
            await until(
                lambda: "member record of voter-b" in caplog.text and "not that of a known voter" in caplog.text
            )
            await asyncio.sleep(0.5)
            assert a.told.heard == []
        assert len([it for it in caplog.records if it.name == module.__name__]) <= module.LINES_BURST + 1

    asyncio.run(run())


def test_a_voter_that_is_removed_or_gets_another_key_is_cut_off():
    async def run() -> None:
        async with ends(A, B) as (a, b):
            a.links.set_peers([b.peer()])
            b.links.set_peers([a.peer()])
            await until(lambda: a.links.connected_peers and b.links.connected_peers)
            a.links.set_peers([b.peer(key="another")])
            assert a.told.last(B) == "-"
            a.links.set_peers([b.peer()])
            await until(lambda: a.links.connected_peers)
            a.links.set_peers([])
            assert a.links.connected_peers == ()
            await asyncio.sleep(0.2)
            assert a.links.connected_peers == ()

    asyncio.run(run())


def test_strangers_are_kept_waiting_neither_too_many_nor_too_long(monkeypatch):
    monkeypatch.setattr(module, "HANDSHAKES_MAX", 3)

    async def ended(reader: asyncio.StreamReader) -> bool:
        async with asyncio.timeout(WAIT_S):
            try:
                return await reader.read(1) == b""
            except ConnectionError:
                return True

    async def run() -> None:
        async with ends(A, B) as (a, b):
            waiting = [await asyncio.open_connection("127.0.0.1", a.port) for _ in range(3)]
            late, writer = await asyncio.open_connection("127.0.0.1", a.port)
            assert await ended(late)
            assert len(a.links._accepting) == 3
            b.links.set_peers([a.nowhere()])
            a.links.set_peers([b.peer()])
            await until(lambda: a.links.connected_peers)  # dialling out goes on
            waiting[0][1].write(b"GET / HTTP/1.1\r\n\r\n")
            for reader, _ in waiting:
                assert await ended(reader)
            for it in (writer, *(writer for _, writer in waiting)):
                it.close()

    asyncio.run(run())


def test_a_peer_that_reads_nothing_is_cut_off_before_memory_ends(monkeypatch):
    monkeypatch.setattr(module, "WRITE_BYTES_MAX", 1 << 20)

    async def run() -> None:
        async with ends(A, B) as (a, b):
            a.links.set_peers([b.peer()])
            b.links.set_peers([a.nowhere()])
            await until(lambda: a.links.connected_peers and b.links.connected_peers)
            b.links._live[A].writer.transport.pause_reading()
            for _ in range(100):
                if not a.links.send(B, bytes(1 << 20)):
                    break
            assert a.told.last(B) == "-"

    asyncio.run(run())


@pytest.mark.parametrize("content", [b"\x00", b"ringrift", bytes(5000)])
def test_what_is_no_voter_gets_no_answer(content: bytes):
    async def run() -> None:
        async with ends(A) as (a,):
            reader, writer = await asyncio.open_connection("127.0.0.1", a.port)
            writer.write(content)
            async with asyncio.timeout(WAIT_S):
                with suppress(ConnectionError):
                    assert await reader.read() == b""
            writer.close()

    asyncio.run(run())
