"""The channel between two voters: frames over TLS 1.3, in which both sides present the certificates of their node keys.

The dialler first sends VOTER_FIRST_BYTE, by which the node's port tells a voter from an HTTPS client. After the TLS
handshake, each side checks the other's pin and sends a hello. A frame is its length, followed by its content.
"""

import asyncio
import socket
import ssl
import struct
from collections.abc import Callable, Iterable
from dataclasses import dataclass

import msgspec

from p2p.auth.node_key import NodeKey, encode_base64url
from p2p.auth.release_check import ONE_RELEASE_REMEDY
from p2p.consensus.process.pipe_messages import RaftPeer
from p2p.transport.tcp import VOTER_FIRST_BYTE
from p2p.transport.tls.key_pins import KeyPin, load_node_key
from ringrift_core.config.version import VERSION
from ringrift_core.errors import RingriftError

HELLO_BYTES_MAX = 4 << 10
FRAME_BYTES_MAX = 68 << 20  # a leader may send all entries since its snapshot in one message
LENGTH = struct.Struct(">I")


class ChannelError(RingriftError):
    """The other side of a connection is not who or what it should be."""


@dataclass(frozen=True, slots=True)
class LocalIdentity:
    """The identity of this node."""

    cluster_id: str
    node: str
    key: NodeKey


class Hello(msgspec.Struct, frozen=True):
    """The first frame of each side."""

    release: str
    cluster_id: str
    node: str


class VoterTls:
    """Runs the handshakes of one voter. They raise ChannelError, or OSError or EOFError if the connection fails."""

    def __init__(self, me: LocalIdentity) -> None:
        self._me = me
        self._hello = encode_frame(msgspec.json.encode(Hello(VERSION, me.cluster_id, me.node)))
        self._pins: dict[str, KeyPin] = {}

        self._client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self._client.check_hostname = False
        self._client.verify_mode = ssl.CERT_NONE  # the pin decides
        self._server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self._server.verify_mode = ssl.CERT_REQUIRED
        self._server.num_tickets = 0
        for context in (self._client, self._server):
            context.minimum_version = ssl.TLSVersion.TLSv1_3
            load_node_key(context, me.key)

    def set_peers(self, peers: Iterable[RaftPeer]) -> None:
        """Replace the voters that may connect."""
        self._pins = {}
        for peer in peers:
            self._pins[peer.node] = KeyPin(encode_base64url(peer.public_key))
            # ssl cannot ask for a client's certificate without verifying it. Roots of former voters stay; pins do not.
            self._server.load_verify_locations(cadata=self._me.key.create_trust_anchor(peer.public_key))

    async def secure_dialled(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, node: str) -> None:
        """Secure a connection that this voter has opened to `node`."""
        writer.write(VOTER_FIRST_BYTE)
        await writer.start_tls(self._client)
        self._check_pin(writer, node)
        writer.write(self._hello)
        hello = await _read_hello(reader)
        if hello.node != node:
            raise ChannelError(f"expected {node} at this address, but {hello.node!a} responded")
        self._check_hello(writer, hello)

    async def open_accepted(self, connection: socket.socket) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Start TLS on a connection that another node has opened. The streams get their own copy of the socket."""
        loop = asyncio.get_running_loop()
        connection.settimeout(0)
        await loop.sock_recv(connection, len(VOTER_FIRST_BYTE))
        reader = asyncio.StreamReader()
        protocol = asyncio.StreamReaderProtocol(reader)
        try:
            transport, _ = await loop.connect_accepted_socket(lambda: protocol, connection.dup(), ssl=self._server)
        except ssl.SSLCertVerificationError:
            raise ChannelError("its key is not that of a known voter") from None
        return reader, asyncio.StreamWriter(transport, protocol, reader, loop)

    async def identify_dialler(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> str:
        """Exchange hellos over streams of `open_accepted`, and return the voter at their other end."""
        hello = await _read_hello(reader)
        self._check_hello(writer, hello)
        writer.write(self._hello)
        return hello.node

    def _check_hello(self, writer: asyncio.StreamWriter, hello: Hello) -> None:
        self._check_pin(writer, hello.node)
        if hello.cluster_id != self._me.cluster_id:
            clusters = f"{hello.cluster_id!a}, this node to {self._me.cluster_id}"
            raise ChannelError(f"{hello.node} belongs to the cluster {clusters}")
        if hello.release != VERSION:
            raise ChannelError(f"{hello.node} does not run RingRift {VERSION} like this node: {ONE_RELEASE_REMEDY}")

    def _check_pin(self, writer: asyncio.StreamWriter, node: str) -> None:
        if node not in self._pins:
            raise ChannelError(f"{node!a} is not a known voter")
        if not self._pins[node].matches(writer.transport):
            raise ChannelError(f"the key does not match the member record of {node}; another node may have its address")


def encode_frame(content: bytes) -> bytes:
    """Return the bytes to send for a frame."""
    return LENGTH.pack(len(content)) + content


async def read_frame(reader: asyncio.StreamReader, bytes_max: int, on_progress: Callable[[], None]) -> bytes:
    """Read a frame, and call `on_progress` as its parts arrive. Raises EOFError if the connection ends first."""
    (size,) = LENGTH.unpack(await reader.readexactly(LENGTH.size))
    on_progress()
    if size > bytes_max:
        raise ChannelError(f"a frame of {size} bytes is too large; the maximum is {bytes_max}")
    content = bytearray()
    while len(content) < size:
        part = await reader.read(size - len(content))
        if not part:
            raise EOFError
        content += part
        on_progress()
    return bytes(content)


async def _read_hello(reader: asyncio.StreamReader) -> Hello:
    content = await read_frame(reader, HELLO_BYTES_MAX, lambda: None)
    try:
        return msgspec.json.decode(content, type=Hello)
    except ValueError, RecursionError:
        raise ChannelError("it did not start with a voter's hello") from None
