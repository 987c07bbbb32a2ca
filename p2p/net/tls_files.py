"""ReloadingTlsContexts: the TLS contexts of a process, kept up to date with its certificate, key and CA file.

New connections use the renewed files; open ones stay open. Raft and pinned connections rest on node keys, which do not
expire.
"""

import ssl
import time
from collections.abc import Callable
from pathlib import Path

from cryptography import x509

from p2p.net.certificate_chain import build_chain, parse_leaf, read_certificates
from p2p.net.expiry import CertificateValidity, format_utc_time
from p2p.net.reloader import SecretReloader
from p2p.net.tls import RelayedNodeVerifier, RenewableContext, create_server_context, create_trusting_context
from ringrift_core.config.environment import ConfigError

NAME_CHARS_MAX = 100  # of a CA in a message


class ClientContext(RenewableContext):
    """Verifies servers by their address, and through `relayed` nodes that have none."""

    relayed: RelayedNodeVerifier


class ReloadingTlsContexts:
    """`server` presents the certificate; `client` trusts the CA file and the certificate's own file."""

    def __init__(
        self,
        reloader: SecretReloader,
        files: tuple[Path, Path] | None,
        load_server: Callable[[Path, Path], ssl.SSLContext] = create_server_context,
        wall: Callable[[], float] = time.time,  # noqa: TID251 - the clock by which OpenSSL verifies
    ) -> None:
        """`files` are certificate and key; None for a client only. Reads them; ConfigError if they cannot be used."""
        self.server = RenewableContext(ssl.PROTOCOL_TLS_SERVER)
        self.client = ClientContext(ssl.PROTOCOL_TLS_CLIENT)
        self.client.relayed = RelayedNodeVerifier()
        self.chain: tuple[CertificateValidity, ...] = ()  # of the certificate in use, then of its issuers
        self._load_server = load_server
        self._wall = wall
        self._leaf: x509.Certificate | None = None
        self._own: list[bytes] = []
        self._authorities: list[bytes] = []
        self._is_started = False
        if (ca_file := ssl.get_default_verify_paths().cafile) is not None:  # SSL_CERT_FILE, or the system's bundle
            reloader.watch_files("CA file", [Path(ca_file)], lambda: self._load_ca_file(Path(ca_file)), required=False)
        if files is not None:
            reloader.watch_files("TLS certificate or key", files, lambda: self._load_certificate(*files))
        self._is_started = True
        self._update_trust()

    def _load_ca_file(self, path: Path) -> None:
        self._authorities = read_certificates(path)
        self._update_trust()

    def _load_certificate(self, cert: Path, key: Path) -> None:
        server, own = self._load_server(cert, key), read_certificates(cert)
        leaf = parse_leaf(own, cert)
        validity = _read_validity(leaf, is_leaf=True)
        is_renewal = self._leaf is not None and leaf != self._leaf
        if is_renewal and not validity.not_before <= self._wall() < validity.not_after:
            raise ConfigError(
                f"{cert} is valid only from {format_utc_time(validity.not_before)} to {format_utc_time(validity.not_after)}"
            )
        self.server.current, self._leaf, self._own = server, leaf, own
        self._update_trust()

    def _update_trust(self) -> None:
        if not self._is_started:  # loading a system's CAs takes long enough to do it only once at the start
            return
        trusted = [*self._own, *self._authorities]  # from memory: one of the files may be half-written now
        self.client.current = create_trusting_context(trusted)
        if self._leaf is not None:
            self.client.relayed.update_certificate(create_trusting_context(trusted), self._leaf)
            chain = build_chain(self._leaf, trusted)
            self.chain = tuple(_read_validity(link, is_leaf=link is self._leaf) for link in chain)


def _read_validity(certificate: x509.Certificate, *, is_leaf: bool) -> CertificateValidity:
    name = "TLS certificate" if is_leaf else f"CA certificate {certificate.subject.rfc4514_string()[:NAME_CHARS_MAX]}"
    return CertificateValidity(
        name, certificate.not_valid_before_utc.timestamp(), certificate.not_valid_after_utc.timestamp()
    )
