"""Reads PEM certificates, and finds the issuers on which a certificate depends."""

import base64
import re
import ssl
from collections.abc import Iterator, Sequence
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm

from ringrift_core.config.environment import ConfigError

PEM_BLOCK = re.compile(rb"-----BEGIN (?:X509 )?CERTIFICATE-----([^-]+)-----END")
CHAIN_MAX = 10  # certificates; CAs that sign each other form a cycle


def read_certificates(path: Path) -> list[bytes]:
    """The certificates in a PEM file, as DER; ConfigError if it is unreadable, empty or truncated."""
    try:
        content = path.read_bytes()
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(path)
        return [base64.b64decode(block) for block in PEM_BLOCK.findall(content)]
    except (ssl.SSLError, ValueError) as error:
        raise ConfigError(f"{path} is not a complete PEM certificate file") from error
    except OSError as error:
        raise ConfigError(f"{path} cannot be read ({error.strerror})") from error


def parse_leaf(certificates: Sequence[bytes], path: Path) -> x509.Certificate:
    """The first certificate of a file; ConfigError if it is malformed."""
    try:
        return x509.load_der_x509_certificate(certificates[0])
    except (IndexError, ValueError, x509.InvalidVersion) as error:
        raise ConfigError(f"{path} does not begin with a valid X.509 certificate") from error


def build_chain(leaf: x509.Certificate, candidates: Sequence[bytes]) -> list[x509.Certificate]:
    """A certificate and its issuers among `candidates`. Of several editions of a CA, the longest-lived one counts."""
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
        if name not in der:  # system bundles hold old roots about which the parser warns
            continue
        try:
            issuer = x509.load_der_x509_certificate(der)
            certificate.verify_directly_issued_by(issuer)
        except (ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm, x509.InvalidVersion):
            continue
        yield issuer
