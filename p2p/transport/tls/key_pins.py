"""TLS for nodes without a configured certificate: certificates that node keys issue for themselves, and pins.

Every node with TLS presents such a certificate to clients that send SERVER_NAME. They compare its public key with the
node's member record or, until they have the replicated state, with the pins from their join token. Names, addresses and
dates play no part, so a guest can prove only its own identity, and renewing `node.tls_cert` changes nothing.
"""

import asyncio
import os
import ssl
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache
from pathlib import Path

import aiohttp
from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

from p2p.auth.node_key import KEY_BYTES, NodeKey, encode_base64url, load_or_create_key
from ringrift_core.errors import RingriftError

SERVER_NAME = "node-key.ringrift.invalid"  # sent by SNI, never resolved


class PinMismatchError(RingriftError):
    """A server has presented a certificate for another key than the pinned one."""


class KeyPin(aiohttp.Fingerprint):
    """Accepts only the certificate of one node key. Equal pins share pooled connections."""

    def __init__(self, public_key: str) -> None:
        super().__init__(bytes(KEY_BYTES))  # unused: `check` compares keys, not digests
        self._public_key = public_key

    def __eq__(self, other: object) -> bool:
        return isinstance(other, KeyPin) and other._public_key == self._public_key

    def __hash__(self) -> int:
        return hash(self._public_key)

    def matches(self, transport: asyncio.BaseTransport) -> bool:
        """Return whether the other side of a TLS connection has the pinned key."""
        connection = transport.get_extra_info("ssl_object")
        certificate = None if connection is None else connection.getpeercert(binary_form=True)
        return _read_public_key(certificate or b"") == self._public_key

    def check(self, transport: asyncio.Transport) -> None:
        """Abort a new TLS connection and raise PinMismatchError, unless its server has the pinned key."""
        if not self.matches(transport):
            transport.abort()
            raise PinMismatchError("its certificate does not match its node key")


FindPin = Callable[[str], KeyPin | None]  # None means that only a trusted certificate is accepted


def no_pin(_subject: str) -> None:
    """Pin nothing."""


@cache
def unverified_tls_context() -> ssl.SSLContext:
    """Return a client context that accepts any certificate.

    Use it only with a pin, or where no data is trusted or secret.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


def create_node_key_context(data_dir: Path, configured: ssl.SSLContext | None) -> ssl.SSLContext:
    """Return a server context that presents a certificate for the node key.

    With a `configured` context, that certificate is presented only to clients that ask for SERVER_NAME. Raises
    StorageError if the key file cannot be used.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    load_node_key(context, load_or_create_key(data_dir))
    if configured is None:
        return context

    def select(connection: ssl.SSLObject, name: str | None, _context: ssl.SSLContext) -> None:
        if name == SERVER_NAME:
            connection.context = context

    configured.sni_callback = select
    return configured


def load_node_key(context: ssl.SSLContext, key: NodeKey) -> None:
    """Make a context present the certificate of a node key."""
    with _as_file(key.create_certificate(SERVER_NAME)) as certificate, _as_file(key.export_private_key()) as private:
        context.load_cert_chain(certificate, private)


@contextmanager
def _as_file(content: bytes) -> Iterator[str]:
    """Yield the path of a pipe with a short content. ssl loads only files, and a voter must start on a full disk."""
    read_end, write_end = os.pipe()
    os.write(write_end, content)
    os.close(write_end)
    try:
        yield f"/dev/fd/{read_end}"
    finally:
        os.close(read_end)


def _read_public_key(certificate: bytes) -> str | None:
    try:
        key = x509.load_der_x509_certificate(certificate).public_key()
    except ValueError, UnsupportedAlgorithm, x509.InvalidVersion:
        return None
    return encode_base64url(key.public_bytes_raw()) if isinstance(key, Ed25519PublicKey) else None
