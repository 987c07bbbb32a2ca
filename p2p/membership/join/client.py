"""Requests from a node that is not in a cluster yet; they use the cluster token, since no member knows its key.

A PeerError names the peer and the problem. Redirects and proxies are not used, so the token reaches only that peer.
"""

import ssl
from collections.abc import Mapping
from typing import Self
from urllib.parse import quote

import aiohttp
from pydantic import BaseModel, ValidationError

from managers.state.printable_line import one_line
from p2p.auth.release_check import ONE_RELEASE_REMEDY, OTHER_RELEASE
from p2p.auth.token_credentials import CLUSTER_VARIABLE, Credentials
from p2p.membership.addresses.dial_back import DialBackRequest, DialBackResponse, KeyProof, KeyProofRequest
from p2p.membership.join.admission import JoinRequest, JoinResponse
from p2p.membership.join.bootstrap import AdoptedClusterId, NodeInfo
from p2p.transport.client.errors import parse_error_body
from p2p.transport.client.failure_reasons import (
    TLS_ERROR_CODES,
    ProofFailure,
    classify_tls_error,
    describe_request_error,
)
from p2p.transport.client.http_client import HttpClient
from p2p.transport.tls.key_pins import FindPin, KeyPin, no_pin
from ringrift_core.config.version import VERSION
from ringrift_core.errors import RingriftError

CONNECT_S = 3.0
RESPONSE_S = 5.0  # time limit for a query
PROVE_S = 3.0  # time limit for a key proof at one address, which must fit into a dial-back query
PROOF_FAILURES_MAX = 1024  # addresses whose TLS failure is remembered
JOIN_S = 20.0  # time limit for a join request, which has to be committed to the log
RESPONSE_BYTES_MAX = 1 << 20


class PeerError(RingriftError):
    """A peer did not respond, or refused; `code` and `details` come from its response, if it has any."""

    def __init__(self, message: str, code: str = "", details: Mapping[str, object] | None = None) -> None:
        super().__init__(message)
        self.code = code
        self.details = details or {}


class PreJoinClient:
    """Sends requests to peers; `async with` opens and closes the session."""

    def __init__(
        self, credentials: Credentials | None, tls: ssl.SSLContext | None = None, prove_s: float = PROVE_S
    ) -> None:
        """Create a client. With `tls`, peers are called over https. `prove_s` is the time limit for a key proof."""
        self._http = HttpClient(tls)
        self._credentials = credentials or Credentials()
        self._prove_s = prove_s

    async def __aenter__(self) -> Self:
        await self._http.__aenter__()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._http.__aexit__()

    async def fetch_node_info(self, address: str) -> NodeInfo:
        """Request a peer's node info: its name and its cluster."""
        return await self._request("GET", address, "/cluster/who", None, NodeInfo, RESPONSE_S)

    async def propose_cluster_id(self, address: str, adoption: AdoptedClusterId, own: str) -> NodeInfo:
        """Propose a cluster id to a peer.

        Its response has the id that it has adopted. `own` is the address by which lists of peers name this node.
        """
        return await self._request("POST", address, f"/cluster/adopt?from={quote(own)}", adoption, NodeInfo, RESPONSE_S)

    async def request_join(self, address: str, request: JoinRequest) -> JoinResponse:
        """Ask a member to admit this node."""
        return await self._request("POST", address, "/cluster/join", request, JoinResponse, JOIN_S)

    async def request_dial_back(self, address: str, request: DialBackRequest) -> DialBackResponse:
        """Ask a peer at which addresses it reaches this node."""
        return await self._request("POST", address, "/cluster/reach", request, DialBackResponse, RESPONSE_S)

    async def request_key_proof(self, address: str, request: KeyProofRequest, pin: KeyPin | None = None) -> KeyProof:
        """Ask the node at an address to sign a nonce, which proves its key."""
        return await self._request("POST", address, "/cluster/proof", request, KeyProof, self._prove_s, pin=pin)

    async def _request[Model: BaseModel](
        self,
        method: str,
        address: str,
        path: str,
        body: BaseModel | None,
        model: type[Model],
        limit_s: float,
        *,
        pin: KeyPin | None = None,
    ) -> Model:
        content = b"" if body is None else body.model_dump_json().encode()
        token = self._credentials.cluster
        try:
            response = await self._http.request(
                method,
                address,
                path,
                content,
                limits=aiohttp.ClientTimeout(total=limit_s, sock_connect=CONNECT_S),
                bytes_max=RESPONSE_BYTES_MAX,
                headers={} if token is None else {"Authorization": f"Bearer {token.reveal()}"},
                pin=pin,
            )
        except (aiohttp.ClientError, OSError, ValueError) as error:
            raise PeerError(f"{address} {describe_request_error(error, limit_s)}", classify_tls_error(error)) from error

        if response.status != 200:
            raise self._parse_refusal(address, response.status, response.content)
        try:
            parsed = model.model_validate_json(response.content)
        except ValidationError:
            raise PeerError(f"{address} sent a response that this version does not understand") from None

        # One of these two is the first request to any peer, so nothing else reaches a node of another release.
        if isinstance(parsed, NodeInfo | KeyProof) and parsed.model_dump(exclude_unset=True).get("release") != VERSION:
            text = f"{address} does not run RingRift {VERSION} like this node: {ONE_RELEASE_REMEDY}"
            raise PeerError(text, OTHER_RELEASE)
        return parsed

    def _parse_refusal(self, address: str, status: int, content: bytes) -> PeerError:
        """Return the error for a refusal: the peer's message, or advice if the token is wrong."""
        error_body = parse_error_body(content)
        if error_body is None:
            return PeerError(f"{address} returned status {status}, but not a valid RingRift response")

        code = error_body.code
        message = one_line(error_body.message)
        if code == "no_credential":
            message = f"it requires the cluster token: set {CLUSTER_VARIABLE} on all nodes"
        if code == "wrong_token":
            message = f"its cluster token is different or not set: set the same {CLUSTER_VARIABLE} on all nodes"
        return PeerError(f"{address}: {message}", code, error_body.details)


class KeyProofClient:
    """Requests proofs at addresses that may belong to anyone: without a token, each over a new connection."""

    def __init__(self, tls: ssl.SSLContext | None = None, prove_s: float = PROVE_S, find_pin: FindPin = no_pin) -> None:
        """Create a client. `find_pin` returns the TLS pin for a public key."""
        self._find_pin = find_pin
        self._tls = tls
        self._proof_failures: dict[str, ProofFailure] = {}  # why the latest attempt failed, by address
        self._prove_s = prove_s

    async def request_key_proof(self, address: str, request: KeyProofRequest, public_key: str = "") -> KeyProof:
        """Ask the node at an address to sign a nonce.

        Raises PeerError without a valid response.
        """
        async with PreJoinClient(None, self._tls, self._prove_s) as calls:
            self._proof_failures.pop(address, None)
            try:
                return await calls.request_key_proof(address, request, self._find_pin(public_key))
            except PeerError as error:
                code = error.code if error.code in TLS_ERROR_CODES else ""
                self._proof_failures[address] = ProofFailure(code, str(error))
                if len(self._proof_failures) > PROOF_FAILURES_MAX:
                    del self._proof_failures[next(iter(self._proof_failures))]
                raise

    def last_proof_failure(self, address: str) -> ProofFailure | None:
        """Return why the latest proof at an address got no valid response, or None if it got one."""
        return self._proof_failures.get(address)
