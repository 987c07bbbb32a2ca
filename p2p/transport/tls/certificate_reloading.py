"""Reads PEM certificates and their chain, and keeps the TLS contexts up to date when those files change.

New connections use renewed files; open ones stay open. Raft and pinned connections use node keys, which never expire.
"""

import base64
import re
import ssl
import time
from collections.abc import Callable, Collection, Iterator, Sequence
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm

from managers.runtime.condition import Condition, ConditionType
from p2p.auth.expiry_warnings import CertificateValidity, format_utc_time
from p2p.auth.secret_reloader import SecretReloader
from p2p.transport.tls.contexts import (
    RelayedCertVerifier,
    SwappableTlsContext,
    client_context_with_cas,
    create_server_context,
)
from p2p.transport.tls.peer_check import PeerCheck
from ringrift_core.config.environment import ConfigError

PEM_BLOCK = re.compile(rb"-----BEGIN (?:X509 )?CERTIFICATE-----([^-]+)-----END")
CHAIN_MAX = 10  # most certificates in a chain, because CAs that sign each other form a cycle
NAME_CHARS_MAX = 100  # the longest name of a CA in a message


class RelayAwareClientContext(SwappableTlsContext):
    """A client context that verifies servers by their address. `relayed` verifies nodes that have no address."""

    relayed: RelayedCertVerifier


class ReloadingTlsContexts:
    """A server and a client TLS context that are reloaded when their files change.

    `server` presents the certificate. `client` trusts the CA file and the certificate's own file.
    """

    def __init__(
        self,
        reloader: SecretReloader,
        files: tuple[Path, Path] | None,
        load_server: Callable[[Path, Path], ssl.SSLContext] = create_server_context,
        wall: Callable[[], float] = time.time,  # noqa: TID251 - the clock by which OpenSSL verifies
        hosts: Collection[str] = (),
    ) -> None:
        """Load the files, and have `reloader` watch them.

        `files` are the certificate and the key, or None for a process that is only a client. `hosts` are the names and
        addresses that the settings give this server. Raises ConfigError if the files cannot be used.
        """
        # Returns the hosts at which members dial this server.
        self.published_hosts: Callable[[], Collection[str]] = tuple
        self._hosts = hosts
        self._peer_check: PeerCheck | None = None
        self.server = SwappableTlsContext(ssl.PROTOCOL_TLS_SERVER)
        self.client = RelayAwareClientContext(ssl.PROTOCOL_TLS_CLIENT)
        self.client.relayed = RelayedCertVerifier()
        self.chain: tuple[CertificateValidity, ...] = ()  # the validity of the certificate in use, then of its issuers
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

    def refusal_conditions(self, node: str) -> Iterator[Condition]:
        """Yield a condition if peers would refuse the current certificate at every published host."""
        peer_check = self._peer_check
        refusals = [peer_check.refusal(host) for host in self.published_hosts()] if peer_check else []
        if refusals and all(refusals):
            yield Condition(
                type=ConditionType.CERTIFICATE_INVALID,
                reason="VerificationFailed",
                message="the TLS certificate cannot be verified at this node's address",
                detail=refusals[0],
                remedy="use a certificate for that address, with its intermediates, from a CA that all nodes trust",
                node=node,
            )

    def _load_ca_file(self, path: Path) -> None:
        self._authorities = read_certificates(path)
        self._update_trust()

    def _load_certificate(self, cert: Path, key: Path) -> None:
        server = self._load_server(cert, key)
        own_certificates = read_certificates(cert)
        leaf = parse_leaf(own_certificates, cert)

        # On a reload, do not replace a working certificate with one that clients would refuse.
        if self._peer_check is not None:
            chain = build_chain(leaf, [*own_certificates, *self._authorities])
            if leaf != self._leaf:
                self._require_valid_dates(chain, cert)
            self._require_accepted(PeerCheck(server, chain), self._peer_check, cert)

        self.server.current = server
        self._leaf = leaf
        self._own = own_certificates
        self._update_trust()

    def _require_valid_dates(self, chain: Sequence[x509.Certificate], cert: Path) -> None:
        for link in chain:
            validity = _read_validity(link, is_leaf=link is chain[0])
            if not validity.not_before <= self._wall() < validity.not_after:
                period = f"from {format_utc_time(validity.not_before)} to {format_utc_time(validity.not_after)}"
                raise ConfigError(f"{cert}: the {validity.name} is valid only {period}")

    def _require_accepted(self, renewed: PeerCheck, current: PeerCheck, cert: Path) -> None:
        """Raise ConfigError if the renewed certificate fails for a host for which the current one works.

        Other hosts do not matter, because few certificates have all names of their machine.
        """
        for host in (None, *self._hosts, *self.published_hosts()):
            refusal = renewed.refusal(host)
            if refusal and not current.refusal(host):
                raise ConfigError(f"clients would refuse {cert}: {refusal}; to use it anyway, restart this process")

    def _update_trust(self) -> None:
        if not self._is_started:  # loading a system's CAs takes long enough to do it only once at the start
            return
        trusted = [*self._own, *self._authorities]  # from memory: one of the files may be half-written now
        self.client.current = client_context_with_cas(trusted)
        if self._leaf is not None:
            self.client.relayed.update_certificate(client_context_with_cas(trusted), self._leaf)
            chain = build_chain(self._leaf, trusted)
            self._peer_check = PeerCheck(self.server.current, chain)
            self.chain = tuple(_read_validity(link, is_leaf=link is self._leaf) for link in chain)


def read_certificates(path: Path) -> list[bytes]:
    """Return the certificates in a PEM file, as DER.

    Raises ConfigError if it is unreadable, empty or truncated.
    """
    try:
        content = path.read_bytes()
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(path)
        return [base64.b64decode(block) for block in PEM_BLOCK.findall(content)]
    except (ssl.SSLError, ValueError) as error:
        raise ConfigError(f"{path} is not a complete PEM certificate file") from error
    except OSError as error:
        raise ConfigError(f"{path} cannot be read ({error.strerror})") from error


def parse_leaf(certificates: Sequence[bytes], path: Path) -> x509.Certificate:
    """Return the first certificate of a file.

    Raises ConfigError if it is malformed.
    """
    try:
        return x509.load_der_x509_certificate(certificates[0])
    except (IndexError, ValueError, x509.InvalidVersion) as error:
        raise ConfigError(f"{path} does not begin with a valid X.509 certificate") from error


def build_chain(leaf: x509.Certificate, candidates: Sequence[bytes]) -> list[x509.Certificate]:
    """Return a certificate and its issuers among `candidates`.

    If a CA has several certificates, the one that expires last is used.
    """
    chain = [leaf]
    while len(chain) < CHAIN_MAX and chain[-1].issuer != chain[-1].subject:
        issuer = max(_find_issuers(chain[-1], candidates), key=lambda ca: ca.not_valid_after_utc, default=None)
        if issuer is None or issuer in chain:
            break
        chain.append(issuer)
    return chain


def _find_issuers(certificate: x509.Certificate, candidates: Sequence[bytes]) -> Iterator[x509.Certificate]:
    name = certificate.issuer.public_bytes()
    for der in candidates:
        # Skip unrelated certificates without parsing them, because the parser warns about old roots in system bundles.
        if name not in der:
            continue
        try:
            issuer = x509.load_der_x509_certificate(der)
            certificate.verify_directly_issued_by(issuer)
        except ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm, x509.InvalidVersion:
            continue
        yield issuer


def _read_validity(certificate: x509.Certificate, *, is_leaf: bool) -> CertificateValidity:
    name = "TLS certificate" if is_leaf else f"CA certificate {certificate.subject.rfc4514_string()[:NAME_CHARS_MAX]}"
    start = certificate.not_valid_before_utc
    end = certificate.not_valid_after_utc
    return CertificateValidity(name, start.timestamp(), end.timestamp())
