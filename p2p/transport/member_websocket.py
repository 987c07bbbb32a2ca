"""MemberSocket: small frames between two members of the cluster over a WebSocket, with or without TLS.

The caller's signed request proves who it is; its query has a fresh X25519 key. The called node responds with a fresh
key too, signed with its own. Both derive a secret for each direction, and every frame carries a tag made with the
sender's secret and the number of the frame. So nobody on the network path can change, repeat or add a frame.
"""

import asyncio
import hmac
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from hashlib import blake2b
from typing import NamedTuple

import aiohttp
from aiohttp import web
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey

from p2p.auth.node_key import NodeKey, verify_signature

DOMAIN = b"ringrift-member-socket/1"
KEY_BYTES = 32
TAG_BYTES = 16
WAITING_MAX = 512  # a peer is disconnected if this many frames are waiting to be sent to it
HELLO_S = 3.0  # how long to wait for the first frame of the called node
CLOSE_S = 1.0  # how long to wait for the peer's close frame

WebSocket = web.WebSocketResponse | aiohttp.ClientWebSocketResponse


class MemberSocketError(Exception):
    """The peer is not who it should be, or the connection is gone."""


class HandshakeParties(NamedTuple):
    """The cluster and the two ends of a connection."""

    cluster_id: str
    caller: str
    called: str


class EphemeralKey:
    """The X25519 key pair that this end generates for one connection."""

    def __init__(self) -> None:
        self._private = X25519PrivateKey.generate()
        self.public = self._private.public_key().public_bytes_raw()

    def derive_shared_secret(self, theirs: bytes) -> bytes:
        """Compute the shared secret from the peer's public key. Raises ValueError if that key is invalid."""
        return self._private.exchange(X25519PublicKey.from_public_bytes(theirs))


class FrameAuthenticator:
    """Adds tags to the frames that this end sends, and checks those that it receives."""

    def __init__(self, shared: bytes, transcript: bytes, *, is_caller: bool) -> None:
        key_material = blake2b(shared + transcript, digest_size=2 * KEY_BYTES).digest()
        caller_key = key_material[:KEY_BYTES]
        called_key = key_material[KEY_BYTES:]
        self._send_key = caller_key if is_caller else called_key
        self._receive_key = called_key if is_caller else caller_key
        self._sent = 0
        self._received = 0

    def sign_frame(self, content: bytes) -> bytes:
        """Return the next frame to send: a tag, followed by the content."""
        self._sent += 1
        return _compute_mac(self._send_key, self._sent, content) + content

    def verify_frame(self, frame: bytes) -> bytes | None:
        """Return the content of a received frame, or None if the frame is forged or out of order."""
        self._received += 1
        tag = frame[:TAG_BYTES]
        content = frame[TAG_BYTES:]
        return content if hmac.compare_digest(tag, _compute_mac(self._receive_key, self._received, content)) else None


class MemberSocket:
    """One end of an open connection."""

    def __init__(self, socket: WebSocket, tags: FrameAuthenticator) -> None:
        self._socket = socket
        self._tags = tags
        self._waiting: deque[bytes] = deque()
        self._wake = asyncio.Event()
        self._tasks: tuple[asyncio.Task[None], ...] = ()

    def queue_frame(self, content: bytes) -> None:
        """Send a frame soon, without waiting."""
        if len(self._waiting) >= WAITING_MAX:
            self.close()
            return
        self._waiting.append(self._tags.sign_frame(content))
        self._wake.set()

    def close(self) -> None:
        """End `run`."""
        for task in self._tasks:
            task.cancel()

    async def run(self, received: Callable[[bytes], None]) -> None:
        """Call `received` with each frame until either end closes the connection."""
        self._tasks = (asyncio.create_task(self._read_loop(received)), asyncio.create_task(self._write_loop()))
        try:
            done, _ = await asyncio.wait(self._tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            self.close()
            await asyncio.wait(self._tasks)
            await self._socket.close()
        for task in done:
            error = None if task.cancelled() else task.exception()
            if error is not None:
                raise error

    async def _read_loop(self, received: Callable[[bytes], None]) -> None:
        async for message in self._socket:
            content = self._tags.verify_frame(message.data) if message.type is aiohttp.WSMsgType.BINARY else None
            if content is None:
                return
            received(content)

    async def _write_loop(self) -> None:
        with suppress(ConnectionError, aiohttp.ClientError):
            while True:
                while self._waiting:
                    await self._socket.send_bytes(self._waiting.popleft())
                self._wake.clear()
                await self._wake.wait()


async def server_handshake(socket: WebSocket, parties: HandshakeParties, key: NodeKey, theirs: bytes) -> MemberSocket:
    """Prove to a caller who this node is.

    Raises ValueError if `theirs`, the key in its query, is invalid.
    """
    own_key = EphemeralKey()
    shared_secret = own_key.derive_shared_secret(theirs)
    transcript = _build_transcript(parties, theirs, own_key.public)
    await socket.send_bytes(own_key.public + key.sign(transcript))
    return MemberSocket(socket, FrameAuthenticator(shared_secret, transcript, is_caller=False))


async def client_handshake(
    socket: WebSocket, parties: HandshakeParties, own: EphemeralKey, public: bytes
) -> MemberSocket:
    """Wait for the called node to prove that it has the private key for `public`.

    Raises MemberSocketError if no valid proof arrives in time.
    """
    try:
        async with asyncio.timeout(HELLO_S):
            message = await socket.receive()
    except TimeoutError:
        raise MemberSocketError(f"{parties.called}: no handshake response within {HELLO_S:g} s") from None

    hello = message.data if message.type is aiohttp.WSMsgType.BINARY else b""
    peer_key = hello[:KEY_BYTES]
    transcript = _build_transcript(parties, own.public, peer_key)
    if len(peer_key) != KEY_BYTES or not verify_signature(public, transcript, hello[KEY_BYTES:]):
        raise MemberSocketError(f"{parties.called}: this address now belongs to another node")
    try:
        return MemberSocket(socket, FrameAuthenticator(own.derive_shared_secret(peer_key), transcript, is_caller=True))
    except ValueError:
        raise MemberSocketError(f"{parties.called}: its handshake response contains an invalid key") from None


def _build_transcript(parties: HandshakeParties, caller_key: bytes, called_key: bytes) -> bytes:
    """Return the bytes that the called node signs. Each field is prefixed with its length, to avoid ambiguity."""
    fields = (DOMAIN, *(text.encode() for text in parties), caller_key, called_key)
    return b"".join(len(field).to_bytes(2) + field for field in fields)


def _compute_mac(secret: bytes, number: int, content: bytes) -> bytes:
    return blake2b(number.to_bytes(8) + content, key=secret, digest_size=TAG_BYTES).digest()
