"""Finds out at which addresses others reach a node; the node proves with its key that it is really there.

A node asks others to try its addresses, and puts those that work into its member record. The others dial only the host
that the request comes from, and addresses that they know for that key or have in their own list of peers, so a request
cannot direct them elsewhere. They send no token and follow no redirects. The proof is the signature of a new nonce.
"""

import asyncio
import ipaddress
import secrets
import struct
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from typing import Annotated, Protocol

from pydantic import Field

from managers.state.ports import BusyError
from managers.state.records.base import Address, PublicKey, StateRecord
from managers.state.records.members import Member
from p2p.auth.node_key import NodeKey, decode_base64url, encode_base64url, verify_signature
from p2p.transport.request_source import is_loopback, normalize_address
from p2p.transport.server.rate_limiter import PeerRateLimiter, RateLimit
from ringrift_core.config.version import VERSION
from ringrift_core.errors import RingriftError

DOMAIN = b"ringrift-reach/1"  # signed too, so that no signature made for another purpose is valid here
NONCE_BYTES = 16
# Marks the nonces with which this process searches for its clone.
OWN_NONCE_PREFIX = secrets.token_hex(NONCE_BYTES // 2)
NAMED_MAX = 8  # most addresses that a request may name
PEER_RATE = RateLimit(burst=20.0, per_s=0.5)  # requests of one peer
TOTAL_RATE = RateLimit(burst=100.0, per_s=5.0)

Nonce = Annotated[str, Field(pattern="^[0-9a-f]{32}$")]


class DialBackRequest(StateRecord):
    """A node's request to try at which addresses it can be reached."""

    public_key: Annotated[PublicKey, Field(min_length=1)]
    port: Annotated[int, Field(ge=1, le=65_535)]  # the port on which the caller listens
    addresses: Annotated[tuple[Address, ...], Field(max_length=NAMED_MAX)] = ()  # further addresses to try


class DialBackResponse(StateRecord):
    """The addresses at which a node was reached and has proven its key."""

    addresses: Annotated[tuple[Address, ...], Field(max_length=NAMED_MAX + 1)]


class KeyProofRequest(StateRecord):
    """A nonce to be signed."""

    nonce: Nonce


class KeyProof(StateRecord):
    """The signature of a nonce by the key of the node that answers."""

    signature: Annotated[str, Field(max_length=86)]
    release: str = VERSION


class KeyProofRequester(Protocol):
    """Calls by address without a credential (join/client.py)."""

    async def request_key_proof(self, address: str, request: KeyProofRequest, public_key: str = "") -> KeyProof:
        """Ask the node at an address, which should have this key, to sign a nonce.

        Raises PeerError if that fails.
        """


def sign_key_proof(key: NodeKey, request: KeyProofRequest) -> KeyProof:
    """Sign a nonce with the node's key."""
    return KeyProof(signature=encode_base64url(key.sign(_build_signed_bytes(request.nonce))))


def is_valid_proof(public_key: str, request: KeyProofRequest, proof: KeyProof) -> bool:
    """Return whether a proof is the signature of this nonce by this key."""
    try:
        content = _build_signed_bytes(request.nonce)
        return verify_signature(decode_base64url(public_key), content, decode_base64url(proof.signature))
    except ValueError:
        return False


def list_dial_back_addresses(request: DialBackRequest, caller: str, known: Collection[str]) -> tuple[str, ...]:
    """Return the addresses to try for a request that comes from the host `caller`.

    A requested address is tried only if it is on the caller's host or in `known`.
    """
    named = [address for address in request.addresses if address in known or _is_same_host(address, caller)]
    try:
        host = ipaddress.ip_address(caller)
    except ValueError:  # the Unix socket has no host
        return tuple(named)
    caller_address = f"[{host}]:{request.port}" if host.version == 6 else f"{host}:{request.port}"
    return tuple(dict.fromkeys([*named, caller_address]))


class DialBackService:
    """Dials other nodes on request, to tell them at which addresses they can be reached."""

    def __init__(
        self, prover: KeyProofRequester, known: Callable[[str], Iterable[str]], monotonic: Callable[[], float]
    ) -> None:
        """Create the service with a full rate limit budget.

        `known` returns addresses that this node may dial to look for the owner of a public key.
        """
        self._prover = prover
        self._known = known
        self._monotonic = monotonic
        self._budget = PeerRateLimiter(PEER_RATE, TOTAL_RATE)

    async def dial_back(self, request: DialBackRequest, caller: str) -> DialBackResponse:
        """Return the addresses at which the caller proves its key.

        Raises BusyError after too many requests.
        """
        if not self._budget.try_acquire(caller, self._monotonic()):
            raise BusyError("too many address checks; try again later")
        candidates = list_dial_back_addresses(request, caller, {*self._known(request.public_key)})
        return DialBackResponse(addresses=await find_proven_addresses(self._prover, request.public_key, candidates))


async def find_proven_addresses(
    prover: KeyProofRequester, public_key: str, addresses: Iterable[str], nonce_prefix: str = ""
) -> tuple[str, ...]:
    """Return the addresses at which the node proves its key now.

    All addresses are tried concurrently. Each nonce begins with `nonce_prefix`.
    """

    async def is_proven(address: str) -> bool:
        request = KeyProofRequest(nonce=nonce_prefix + secrets.token_hex(NONCE_BYTES)[len(nonce_prefix) :])
        try:
            return is_valid_proof(public_key, request, await prover.request_key_proof(address, request, public_key))
        except RingriftError:
            return False

    candidates = tuple(addresses)
    results = await asyncio.gather(*map(is_proven, candidates))
    return tuple(address for address, has_proof in zip(candidates, results, strict=True) if has_proof)


async def is_member_at_address(prover: KeyProofRequester, member: Member, address: str) -> bool:
    """Return whether a member proves its key at an address."""
    request = KeyProofRequest(nonce=secrets.token_hex(NONCE_BYTES))
    try:
        proof = await prover.request_key_proof(address, request, member.public_key)
        return is_valid_proof(member.public_key, request, proof)
    except RingriftError:
        return False


async def merge_dial_back_results(requests: Iterable[Awaitable[DialBackResponse]]) -> tuple[str, ...] | None:
    """Await several dial-back requests, and return the addresses that were reached, the most often reached first.

    Returns None if no node could try.
    """
    address_lists = []
    for response in await asyncio.gather(*requests, return_exceptions=True):
        if isinstance(response, DialBackResponse):
            address_lists.append(response.addresses)
        elif not isinstance(response, RingriftError):  # which means: unreachable or busy
            raise response
    return rank_by_frequency(address_lists) if address_lists else None


def rank_by_frequency(address_lists: Sequence[Sequence[str]]) -> tuple[str, ...]:
    """Sort addresses by the number of nodes that have reached them, the highest first."""
    counts = Counter(address for addresses in address_lists for address in addresses)
    return tuple(address for address, _ in counts.most_common())


def _is_same_host(address: str, caller: str) -> bool:
    host = normalize_address(address.rpartition(":")[0].strip("[]"))
    return host == caller or (is_loopback(host) and is_loopback(caller))


def _build_signed_bytes(nonce: str) -> bytes:
    return b"".join(struct.pack(">I", len(field)) + field for field in (DOMAIN, bytes.fromhex(nonce)))
