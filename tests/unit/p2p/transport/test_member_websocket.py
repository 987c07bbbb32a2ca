"""Frames between two members: only what the other end has sent counts, in its order."""

import asyncio
from functools import partial

import aiohttp
import pytest

from p2p.auth.node_key import NodeKey
from p2p.transport import member_websocket
from p2p.transport.member_websocket import (
    EphemeralKey,
    FrameAuthenticator,
    HandshakeParties,
    MemberSocket,
    MemberSocketError,
    client_handshake,
    server_handshake,
)
from tests.support.system.threadless_loop import run_threadless
from tests.support.system.waiting import DEADLINE_S

PARTIES = HandshakeParties("cluster", "a", "b")
KEY = NodeKey(b"b" * 32)


class Pipe:
    """One end of a WebSocket in memory."""

    def __init__(self) -> None:
        self.frames: asyncio.Queue[bytes] = asyncio.Queue()
        self.other = self

    async def send_bytes(self, content: bytes) -> None:
        self.other.frames.put_nowait(content)

    async def receive(self) -> aiohttp.WSMessage:
        return aiohttp.WSMessage(aiohttp.WSMsgType.BINARY, await self.frames.get(), None)

    def __aiter__(self):
        return self

    async def __anext__(self):
        return await self.receive()

    async def close(self) -> None:
        pass


async def connected(parties: HandshakeParties = PARTIES) -> tuple[MemberSocket, MemberSocket, Pipe]:
    """The ends of caller and called node, and what the latter receives from."""
    caller, called, own = Pipe(), Pipe(), EphemeralKey()
    caller.other, called.other = called, caller
    theirs = await server_handshake(called, parties, KEY, own.public)
    return await client_handshake(caller, PARTIES, own, KEY.public), theirs, called


def test_frames_arrive_both_ways_until_one_is_repeated_changed_or_added():
    async def test() -> None:
        for harm in (lambda frame: frame, lambda frame: frame[:-1] + b"x", lambda _: b"", lambda _: b"x" * 40):
            (mine, theirs, pipe), got, answers = await connected(), [], []
            running = asyncio.gather(mine.run(answers.append), theirs.run(got.append))
            taken = []
            put = pipe.frames.put_nowait
            pipe.frames.put_nowait = lambda frame, taken=taken, put=put: (taken.append(frame), put(frame))
            for content in (b"1", b"", b"3"):
                mine.queue_frame(content)
                theirs.queue_frame(content)
            while len(got) < 3 or len(answers) < 3:  # noqa: ASYNC110 - nobody announces it
                await asyncio.sleep(0)
            assert got == answers == [b"1", b"", b"3"]
            put(harm(taken[0]))
            mine.close()
            async with asyncio.timeout(DEADLINE_S):
                await running
            assert len(got) == 3

    asyncio.run(test())


def test_another_node_at_the_address_cannot_greet():
    async def test() -> None:
        for parties in (PARTIES._replace(called="c"), PARTIES._replace(caller="c"), PARTIES._replace(cluster_id="x")):
            with pytest.raises(MemberSocketError, match="this address now belongs to another node"):
                await connected(parties)

    asyncio.run(test())


def test_a_key_that_is_none_is_refused():
    with pytest.raises(ValueError, match="shared key"):
        EphemeralKey().derive_shared_secret(bytes(32))
    with pytest.raises(ValueError, match="32 bytes"):
        EphemeralKey().derive_shared_secret(b"short")


def test_the_two_directions_have_different_secrets():
    caller, called = (FrameAuthenticator(b"s" * 32, b"greeting", is_caller=it) for it in (True, False))
    frame = caller.sign_frame(b"x")
    assert caller.verify_frame(frame) is None
    assert called.verify_frame(frame) == b"x"


@pytest.mark.parametrize(
    ("hello", "reason"), [(None, "no handshake response"), (bytes(96), "invalid key")], ids=["silence", "zeros"]
)
def test_a_missing_or_unusable_greeting_fails_the_handshake(monkeypatch, hello, reason):
    monkeypatch.setattr(member_websocket, "verify_signature", lambda *_: True)
    pipe = Pipe()
    if hello:
        pipe.frames.put_nowait(hello)
    with pytest.raises(MemberSocketError, match=reason):
        run_threadless(client_handshake(pipe, PARTIES, EphemeralKey(), KEY.public))


def test_a_failing_receiver_or_a_full_queue_ends_the_connection(monkeypatch):
    async def test():
        mine, theirs, pipe = await connected()
        pipe.close = partial(pipe.frames.put, "closed")
        sending = asyncio.create_task(mine.run(print))
        asyncio.get_running_loop().call_later(1, mine.queue_frame, b"not a number")
        with pytest.raises(ValueError, match="not a number"):
            await theirs.run(int)
        assert pipe.frames.get_nowait() == "closed"
        monkeypatch.setattr(member_websocket, "WAITING_MAX", 0)
        mine.queue_frame(b"")
        await sending

    run_threadless(test())
