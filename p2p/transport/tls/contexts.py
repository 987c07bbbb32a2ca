"""Loads the TLS contexts of a node from files, and warns if tokens would be sent without TLS.

Servers accept TLS 1.2 and newer. The key file must not be encrypted or world-readable.
"""

import ssl
import stat
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from p2p.auth.private_files import EXPOSED_ADVICE
from ringrift_core.config.address_parsing import is_loopback_host
from ringrift_core.config.environment import ConfigError

EVERYBODY_READS = 0o004


def create_server_context(cert: Path, key: Path, prefix: str = "node.tls_") -> ssl.SSLContext:
    """Create a server context with this certificate.

    Raises a ConfigError that says which file is wrong and what to do. `prefix` begins the names of their two options.
    """
    for name, path in ((f"{prefix}cert", cert), (f"{prefix}key", key)):
        try:
            with path.open("rb") as file:
                file.read(1)
            mode = path.stat().st_mode
        except OSError as error:
            raise ConfigError(f"{name}: {path} cannot be read ({error.strerror})") from error
        if path == key and stat.S_IMODE(mode) & EVERYBODY_READS:
            raise ConfigError(f"{name}: {path} is world-readable; {EXPOSED_ADVICE}")

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    try:
        context.load_cert_chain(cert, key, password=_reject_encrypted_key)
    except ssl.SSLError as error:
        if error.reason == "KEY_VALUES_MISMATCH":
            raise ConfigError(f"{prefix}key: {key} does not match the certificate {cert}") from error
        raise ConfigError(
            f"{prefix}cert, {prefix}key: {cert} and {key} are not a valid PEM certificate and key pair ({error.reason})"
        ) from error
    except ValueError as error:
        raise ConfigError(f"{prefix}key: {key} is encrypted; save it without a password") from error
    except OSError as error:  # replaced since the check above
        raise ConfigError(f"{prefix}cert, {prefix}key: {cert} or {key} cannot be read ({error.strerror})") from error
    return context


def create_client_context(cert: Path | None = None) -> ssl.SSLContext:
    """Return the context of a client that trusts the system's CAs and the certificates in a file.

    If SSL_CERT_FILE is set, OpenSSL reads the CAs from there.
    """
    context = ssl.create_default_context()
    if cert is not None:
        context.load_verify_locations(cert)
    return context


def client_context_with_cas(certificates: Sequence[bytes]) -> ssl.SSLContext:
    """Return the context of a client that trusts the system's CAs and these DER certificates."""
    context = create_client_context()
    if certificates:
        context.load_verify_locations(cadata=b"".join(certificates))
    return context


class SwappableTlsContext(ssl.SSLContext):
    """Hands each new connection to `current`, which can be replaced while listeners and pools hold this object.

    A context cannot be renewed in place: it never forgets a CA, and a failed load leaves it without a matching key.
    """

    current: ssl.SSLContext

    def wrap_bio(self, *args: Any, **kwargs: Any) -> ssl.SSLObject:  # noqa: ANN401 - passed on
        """Start an asyncio connection with the current context."""
        return self._current_context().wrap_bio(*args, **kwargs)

    def wrap_socket(self, *args: Any, **kwargs: Any) -> ssl.SSLSocket:  # noqa: ANN401 - passed on
        """Start a blocking connection."""
        return self._current_context().wrap_socket(*args, **kwargs)

    def _current_context(self) -> ssl.SSLContext:
        context = self.current
        if context.sni_callback is not self.sni_callback:
            context.sni_callback = self.sni_callback
        return context


class RelayedCertVerifier:
    """Verifies nodes that have no address.

    Such a node's certificate must either name the node, or have the same names as this node's certificate, as it does
    when all nodes share one.
    """

    def __init__(self) -> None:
        """Create a verifier that trusts nobody until `update_certificate` is called."""
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self._own_names: frozenset[object] = frozenset()

    def update_certificate(self, context: ssl.SSLContext, own: x509.Certificate) -> None:
        """Take over a new client context, and this node's certificate."""
        context.check_hostname = False
        own_names = _read_subject_names(own.public_bytes(Encoding.DER))
        self.context = context
        self._own_names = own_names

    def is_valid_for_node(self, connection: ssl.SSLObject, node: str) -> bool:
        """Return whether the certificate of a connection, which `context` has verified, is that of a node."""
        alt_names = (connection.getpeercert() or {}).get("subjectAltName", ())
        if node.lower() in {str(entry[1]).lower() for entry in alt_names}:
            return True
        return _read_subject_names(connection.getpeercert(binary_form=True) or b"") == self._own_names


def _read_subject_names(der: bytes) -> frozenset[object]:
    """Return all names of a certificate, which stay the same when it is renewed.

    A certificate without readable names is identified by its own bytes.
    """
    try:
        certificate = x509.load_der_x509_certificate(der)
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        return frozenset({certificate.subject, *names})
    except (
        ValueError, x509.InvalidVersion, x509.ExtensionNotFound, x509.DuplicateExtension,
        x509.UnsupportedGeneralNameType,
    ):  # fmt: skip
        return frozenset({der})


def plain_http_warning(host: str, *, tls: bool, token: bool) -> str | None:
    """Return a warning if a node that listens at `host` gets tokens over plain HTTP from other machines, else None."""
    if tls or not token or is_loopback_host(host):
        return None
    return (
        f"tokens are sent over plain HTTP to {host}, so anyone on the network path can read and use them; set "
        "node.tls_cert and node.tls_key, or listen on 127.0.0.1 and use a tunnel"
    )


def _reject_encrypted_key() -> str:
    raise ValueError("encrypted")
