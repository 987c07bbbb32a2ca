"""Says in one phrase why another node is not responding, with advice if a missing TLS setting is the reason."""

import ssl
from typing import NamedTuple

import aiohttp

from managers.state.printable_line import one_line
from p2p.transport.client.errors import HAS_EXPIRED, describe_connect_error
from p2p.transport.client.http_client import BodyTooLargeError
from p2p.transport.tls.https_required import CODE as TLS_THERE

NO_TLS = "no_tls"  # the other node speaks plain HTTP, this one TLS
NO_TRUST = "no_trust"  # the certificate of the other node is not trusted
EXPIRED = "certificate_expired"  # the other node's certificate has expired, or that of an issuer
TLS_ERROR_CODES = frozenset({TLS_THERE, NO_TLS, NO_TRUST, EXPIRED})  # these errors persist until a user fixes them
ADVICE = "set --tls-cert and --tls-key on all nodes in the cluster, or on none"


class ProofFailure(NamedTuple):
    """Why an address has sent no proof of its key."""

    code: str  # one of TLS_ERROR_CODES; "" for any other cause
    message: str


def describe_request_error(error: Exception, timeout_s: float) -> str:
    """Describe a failed request in a phrase that follows the address, such as `has not responded within 5 s`."""
    if isinstance(error, BodyTooLargeError):
        return f"responded with {error}"
    if isinstance(error, TimeoutError):
        return f"has not responded within {timeout_s:g} s"
    return f"cannot be reached: {describe_client_error(error)}"


def describe_client_error(error: Exception) -> str:
    """Describe an error of aiohttp or the operating system in one line."""
    if not isinstance(error, aiohttp.ClientConnectorError):
        return one_line(str(error) or type(error).__name__)
    reason = describe_connect_error(error.os_error)
    return f"{reason}; {ADVICE}" if classify_tls_error(error) == NO_TLS else reason


def classify_tls_error(error: Exception) -> str:
    """Return NO_TLS, NO_TRUST or EXPIRED for a TLS error, and "" for any other error."""
    if isinstance(error, aiohttp.ClientConnectorSSLError):
        return NO_TLS
    if isinstance(error, aiohttp.ClientConnectorError) and isinstance(error.os_error, ssl.SSLCertVerificationError):
        return EXPIRED if error.os_error.verify_code == HAS_EXPIRED else NO_TRUST
    return ""
