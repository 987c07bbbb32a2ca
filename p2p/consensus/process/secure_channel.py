"""The secure channel between two voters, without I/O: takes received bytes, returns frames and bytes to send.

    dialler                                   acceptor
    hello (cluster, node, versions, X25519) ->
                                           <- hello, proof
    proof                                  ->
    frames                                <->  frames

A proof is an Ed25519 signature by the node's key over both hellos and the signer's side; it is sent encrypted. Every
part after the hellos is encrypted with ChaCha20-Poly1305, under one key per direction (X25519, HKDF-SHA256 over both
hellos) with a counter as nonce. Its length is encrypted separately and sent first. So forged, replayed or reordered
parts, and those of another connection, are never accepted: they raise a ChannelError at once, and the connection must
be closed. A frame that is cut off by the end of the connection is lost silently.

docs/design/security.md.
"""

import hashlib
import struct
from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum

import msgpack
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from p2p.auth.node_key import KEY_BYTES, SIGNATURE_BYTES, NodeKey, verify_signature
from p2p.auth.release_check import ONE_RELEASE_REMEDY
from ringrift_core.config.version import VERSION
from ringrift_core.errors import RingriftError

# The protocol version is the release as a number, such as 1203 for 0.12.3, so voters of two releases never connect.
PROTOCOL_VERSION = int("".join(part.zfill(2) for part in VERSION.split(".")))
HELLO_DOMAIN = "ringrift-raft/1"  # no other protocol begins with this
PROOF_DOMAIN = b"ringrift-raft-proof/1"  # so that no signature made for another purpose is a valid proof
KEYS_DOMAIN = b"ringrift-raft-keys/1"
NONCE_BYTES = 16
TAG_BYTES = 16
NAME_CHARS_MAX = 64
HELLO_BYTES_MAX = 4 << 10
FRAME_BYTES_MAX = 68 << 20  # a leader may send all entries since its snapshot in one message
LENGTH = struct.Struct(">I")
COUNTER = struct.Struct(">4xQ")  # the nonce of an encrypted part
LENGTH_SEALED_BYTES = LENGTH.size + TAG_BYTES

PublicKeys = Callable[[str], bytes | None]  # the public key of a voter; None for any other node
RandomBytes = Callable[[int], bytes]


class ChannelError(RingriftError):
    """The other side of a connection is not who or what it should be, or the bytes were tampered with in transit."""


class HandshakeSide(StrEnum):
    """The two sides of a connection."""

    DIALLER = "dialler"
    ACCEPTOR = "acceptor"


@dataclass(frozen=True, slots=True)
class HandshakeHello:
    """The first message of each side, not encrypted."""

    side: str
    oldest: int
    newest: int
    cluster_id: str
    node: str
    ephemeral: bytes  # public key, X25519
    nonce: bytes


@dataclass(frozen=True, slots=True)
class LocalIdentity:
    """The identity of this node."""

    cluster_id: str
    node: str
    key: NodeKey


@dataclass(frozen=True, slots=True)
class FramesAndReply:
    """The result of received bytes."""

    frames: tuple[bytes, ...] = ()
    reply: bytes = b""  # bytes to send back


class FrameCipher:
    """Encrypts or decrypts one direction of a channel; the counter never repeats under one key."""

    __slots__ = ("_cipher", "_count")

    def __init__(self, key: bytes) -> None:
        self._cipher = ChaCha20Poly1305(key)
        self._count = 0

    def encrypt(self, content: bytes) -> bytes:
        """Encrypt the next part."""
        return self._cipher.encrypt(self._next_nonce(), content, None)

    def decrypt(self, sealed: bytes) -> bytes:
        """Decrypt the next part. Raises ChannelError if it was changed or is not the next one."""
        try:
            return self._cipher.decrypt(self._next_nonce(), sealed, None)
        except InvalidTag:
            raise ChannelError("the message failed authentication, or arrived out of order") from None

    def _next_nonce(self) -> bytes:
        self._count += 1
        return COUNTER.pack(self._count)


class SecureChannel:
    """One side of one connection. After a ChannelError it can no longer be used and the connection must be closed."""

    def __init__(
        self,
        me: LocalIdentity,
        keys: PublicKeys,
        random_bytes: RandomBytes,
        *,
        dialled: str | None = None,
    ) -> None:
        """Prepare one side of a handshake.

        `dialled` is the node that this side has dialled, or None if the other side dialled.
        """
        self.peer: str | None = None  # the id of the other node, once it has proven its identity
        self._me = me
        self._keys = keys
        self._dialled = dialled
        self._side = HandshakeSide.ACCEPTOR if dialled is None else HandshakeSide.DIALLER
        self._private = X25519PrivateKey.from_private_bytes(random_bytes(KEY_BYTES))
        public_key = self._private.public_key().public_bytes_raw()
        versions = PROTOCOL_VERSION, PROTOCOL_VERSION
        nonce = random_bytes(NONCE_BYTES)
        self._hello = HandshakeHello(self._side.value, *versions, me.cluster_id, me.node, public_key, nonce)
        self._claimed = ""  # the id that the other side claims, not proven yet
        self._transcript = b""
        self._out: FrameCipher | None = None
        self._in: FrameCipher | None = None
        self._buffer = bytearray()
        self._next_size: int | None = None  # encrypted size of the next part, once its length has arrived

    def start_handshake(self) -> bytes:
        """Return the dialler's hello, or no bytes on the accepting side."""
        return _prefix_length(encode_hello(self._hello)) if self._side is HandshakeSide.DIALLER else b""

    def encrypt_frame(self, frame: bytes) -> bytes:
        """Encrypt a frame for the other side. Only allowed once `peer` is set."""
        assert self.peer is not None
        if len(frame) > FRAME_BYTES_MAX:
            raise ChannelError(f"a frame of {len(frame)} bytes is too large; the maximum is {FRAME_BYTES_MAX}")
        return self._encrypt_part(frame)

    def receive(self, content: bytes) -> FramesAndReply:
        """Process received bytes. A ChannelError ends the connection, and no frame that came with them is delivered."""
        self._buffer += content
        frames: list[bytes] = []
        reply = b""
        while True:
            if self._in is None:
                if (hello := self._read_hello()) is None:
                    break
                reply += self._accept_hello(decode_hello(hello), hello)
            elif (part := self._read_encrypted_part(self._in)) is None:
                break
            elif self.peer is None:
                reply += self._verify_identity_proof(part)
            else:
                frames.append(part)
        return FramesAndReply(tuple(frames), reply)

    def _read_hello(self) -> bytes | None:
        if len(self._buffer) < LENGTH.size:
            return None
        (size,) = LENGTH.unpack_from(self._buffer)
        if size > HELLO_BYTES_MAX:
            raise ChannelError("did not start with a voter's handshake")
        if len(self._buffer) < LENGTH.size + size:
            return None
        hello = bytes(self._buffer[LENGTH.size : LENGTH.size + size])
        del self._buffer[: LENGTH.size + size]
        return hello

    def _read_encrypted_part(self, cipher: FrameCipher) -> bytes | None:
        """Return the next part decrypted, None until all of it has arrived."""
        if self._next_size is None:
            if len(self._buffer) < LENGTH_SEALED_BYTES:
                return None
            (size,) = LENGTH.unpack(cipher.decrypt(bytes(self._buffer[:LENGTH_SEALED_BYTES])))
            if size > (SIGNATURE_BYTES if self.peer is None else FRAME_BYTES_MAX):
                raise ChannelError(f"a part of {size} bytes is too large for a message between voters")
            del self._buffer[:LENGTH_SEALED_BYTES]
            self._next_size = size + TAG_BYTES
        if len(self._buffer) < self._next_size:
            return None
        part = cipher.decrypt(bytes(self._buffer[: self._next_size]))
        del self._buffer[: self._next_size]
        self._next_size = None
        return part

    def _accept_hello(self, peer_hello: HandshakeHello, content: bytes) -> bytes:
        """Check the other side's hello and derive the keys, and return the bytes to send."""
        self._check_hello(peer_hello)
        own_content = encode_hello(self._hello)
        first, second = (own_content, content) if self._side is HandshakeSide.DIALLER else (content, own_content)
        self._transcript = hashlib.sha256(_prefix_length(first) + _prefix_length(second)).digest()

        try:
            shared_secret = self._private.exchange(X25519PublicKey.from_public_bytes(peer_hello.ephemeral))
        except ValueError:
            raise ChannelError(f"{peer_hello.node}: handshake failed because its key is unusable") from None
        keys = HKDF(SHA256(), 2 * KEY_BYTES, self._transcript, KEYS_DOMAIN).derive(shared_secret)
        ciphers = FrameCipher(keys[:KEY_BYTES]), FrameCipher(keys[KEY_BYTES:])  # the dialler's, then the acceptor's
        self._out, self._in = ciphers if self._side is HandshakeSide.DIALLER else ciphers[::-1]
        self._claimed = peer_hello.node
        return (
            b"" if self._side is HandshakeSide.DIALLER else _prefix_length(own_content) + self._build_identity_proof()
        )

    def _check_hello(self, peer_hello: HandshakeHello) -> None:
        own_hello = self._hello
        name = ascii(peer_hello.node)
        if (
            peer_hello.side == own_hello.side
            or peer_hello.node == own_hello.node
            or peer_hello.ephemeral == own_hello.ephemeral
        ):
            raise ChannelError(f"{name}: echoed this node's handshake, or has the same name as this node")
        if peer_hello.cluster_id != own_hello.cluster_id:
            clusters = f"{peer_hello.cluster_id!a}, this node to {own_hello.cluster_id}"
            raise ChannelError(f"{name} belongs to the cluster {clusters}")
        if self._dialled not in {None, peer_hello.node}:
            raise ChannelError(f"expected {self._dialled} at this address, but {name} responded")
        if (peer_hello.oldest, peer_hello.newest) != (own_hello.oldest, own_hello.newest):
            raise ChannelError(f"{name} does not run RingRift {VERSION} like this node: {ONE_RELEASE_REMEDY}")
        if self._keys(peer_hello.node) is None:
            raise ChannelError(f"{name} is not a known voter")

    def _build_identity_proof(self) -> bytes:
        return self._encrypt_part(self._me.key.sign(_build_signed_bytes(self._side, self._transcript)))

    def _verify_identity_proof(self, part: bytes) -> bytes:
        """Verify the proof of the other side, and return the dialler's own proof, to be sent."""
        peer_side = HandshakeSide.DIALLER if self._side is HandshakeSide.ACCEPTOR else HandshakeSide.ACCEPTOR
        public_key = self._keys(self._claimed)
        if public_key is None or not verify_signature(
            public_key, _build_signed_bytes(peer_side, self._transcript), part
        ):
            raise ChannelError(f"{self._claimed}: its key does not match its member record")
        self.peer = self._claimed
        return self._build_identity_proof() if self._side is HandshakeSide.DIALLER else b""

    def _encrypt_part(self, content: bytes) -> bytes:
        assert self._out is not None
        return self._out.encrypt(LENGTH.pack(len(content))) + self._out.encrypt(content)


def encode_hello(hello: HandshakeHello) -> bytes:
    """Encode a hello."""
    fields = (hello.side, hello.oldest, hello.newest, hello.cluster_id, hello.node, hello.ephemeral, hello.nonce)
    packed: bytes = msgpack.packb((HELLO_DOMAIN, *fields))
    return packed


def decode_hello(content: bytes) -> HandshakeHello:
    """Decode a hello. Raises ChannelError if it is invalid or `encode_hello` would write it differently."""
    try:
        record: object = msgpack.unpackb(content, use_list=False, max_ext_len=0)
    except ValueError, TypeError, RecursionError, msgpack.UnpackException:
        record = None
    match record:
        case (str(domain), str(side), int(oldest), int(newest), str(cluster_id), str(node), bytes(key), bytes(nonce)):
            hello = HandshakeHello(side, oldest, newest, cluster_id, node, key, nonce)
            has_names = all(0 < len(name) <= NAME_CHARS_MAX for name in (cluster_id, node))
            has_sizes = len(key) == KEY_BYTES and len(nonce) == NONCE_BYTES
            has_versions = type(oldest) is type(newest) is int and 1 <= oldest <= newest
            is_our_protocol = domain == HELLO_DOMAIN and side in set(HandshakeSide)
            if is_our_protocol and has_names and has_sizes and has_versions and encode_hello(hello) == content:
                return hello
    raise ChannelError("did not start with a voter's handshake")


def _build_signed_bytes(side: HandshakeSide, transcript: bytes) -> bytes:
    return PROOF_DOMAIN + b"/" + side.encode() + b"/" + transcript


def _prefix_length(content: bytes) -> bytes:
    return LENGTH.pack(len(content)) + content
