"""Verifies this process's own certificate as a peer would: by a TLS handshake in memory."""

import ssl
from collections.abc import Sequence
from contextlib import suppress

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

NO_CHECK_TIME = 0x200000  # X509_V_FLAG_NO_CHECK_TIME, which the ssl module does not name
ROUND_TRIPS = 3


class PeerCheck:
    """Checks the issuers, purpose and names of a certificate. Its validity period is checked elsewhere."""

    def __init__(self, server: ssl.SSLContext, chain: Sequence[x509.Certificate]) -> None:
        """Create the check of a server context.

        `chain` is the server's certificate, followed by those of its issuers that this machine has.
        """
        self._server = server
        self._trusted = [link for link in chain if link is not chain[0] or link.issuer == link.subject]
        self._refusals: dict[str | None, str] = {}

    def refusal(self, host: str | None) -> str:
        """Return why a peer that dials `host` would refuse the certificate, or "" if it would accept it.

        If `host` is None, no name is checked.
        """
        if host not in self._refusals:
            self._refusals[host] = self._handshake(host)
        return self._refusals[host]

    def _handshake(self, host: str | None) -> str:
        to_server = ssl.MemoryBIO()
        to_client = ssl.MemoryBIO()
        try:
            client = self._client_context(host).wrap_bio(to_client, to_server, server_hostname=host)
            server = self._server.wrap_bio(to_server, to_client, server_side=True)
            for end in (client, server) * ROUND_TRIPS:
                with suppress(ssl.SSLWantReadError):
                    end.do_handshake()
        except ssl.SSLCertVerificationError as error:
            return error.verify_message.rstrip(".")
        except (ssl.SSLError, ValueError) as error:
            return str(error)
        return ""

    def _client_context(self, host: str | None) -> ssl.SSLContext:
        # The system's bundle takes long to load, and the chain has all that is needed from it.
        trusted = b"".join(link.public_bytes(Encoding.DER) for link in self._trusted)
        context = ssl.create_default_context(capath=ssl.get_default_verify_paths().capath, cadata=trusted or None)
        context.check_hostname = host is not None
        context.verify_flags |= NO_CHECK_TIME
        return context
