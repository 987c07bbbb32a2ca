"""Signs requests between nodes and verifies them: each signature is valid once, for one receiver, for a short time.

The header X-RingRift-Envelope carries the sender, the receiver (audience), the cluster, the epoch, the time, a nonce
and a signature. The signature covers all of these, and the method, the path with its query and the SHA-256 of the
body, which the receiver takes from the request itself. Every signed field is prefixed with its length, so that no two
different calls have the same signed bytes. docs/design/security.md lists the refusals. Pure: time and nonces are
arguments.
"""

import hashlib
import struct
from collections import OrderedDict
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol

from pydantic import BaseModel, ConfigDict, Field

from p2p.auth.lanes import Lane, classify_request_lane
from p2p.auth.node_key import SIGNATURE_BYTES, NodeKey, decode_base64url, encode_base64url, verify_signature
from p2p.auth.principals import Principal
from p2p.auth.refusal import Refusal
from ringrift_core.config.node_section import NODE_NAME

ENVELOPE_HEADER = "X-RingRift-Envelope"
HEADER_CHARS_MAX = 1024
DOMAIN = b"ringrift-envelope/1"  # signed too, so that no signature made for another purpose is valid here
SKEW_S = 60.0  # largest accepted difference between the clocks of two nodes
NONCE_TTL_S = 2 * SKEW_S  # how long a nonce is remembered
RESUME_S = 1.0  # while the clock is behind the forgotten nonces, callers are told a time this long after them
NONCE_BYTES = 12
NONCES_PER_SENDER_MAX = 4096  # allows 34 calls per second over NONCE_TTL_S
SENDERS_MAX = 2048
NONCES_OWN = 128  # nonces reserved for each sender, which allow one call per second
SWEEP_S = 1.0  # the least time between two searches of all senders for expired nonces
# Nonces that all senders share beyond their reserved ones; both kinds together are 2^19, about 130 MB.
NONCES_SHARED_MAX = 1 << 18
CLUSTER_NAME = "[A-Za-z0-9._-]{1,64}"
TIMESTAMP = r"[0-9]{1,12}\.[0-9]{6}"
EPOCH_MAX = (1 << 63) - 1


class MemberIdentity(NamedTuple):
    """The public key and the role of a cluster member."""

    public: bytes  # the 32 bytes of its Ed25519 public key
    principal: Principal
    is_guest: bool = False


class MemberKeyLookup(Protocol):
    """Looks up the members of the cluster."""

    def known(self, node_id: str) -> MemberIdentity | None:
        """Return the key and role of a member, or None if the node is not a member."""


@dataclass(frozen=True, slots=True)
class SignedRequestParts:
    """The parts of an HTTP request that are signed."""

    method: str
    target: str  # path with query, exactly as it is sent
    body_sha256: bytes

    @classmethod
    def of(cls, method: str, target: str, body: bytes) -> "SignedRequestParts":
        """Build the parts from a request with its body."""
        return cls(method, target, hashlib.sha256(body).digest())


@dataclass(frozen=True, slots=True)
class Recipient:
    """The receiver of a call, and the cluster and epoch that the sender assumes."""

    audience: str  # node id
    cluster_id: str
    epoch: int


@dataclass(frozen=True, slots=True)
class VerifiedSender:
    """The verified sender of a call."""

    node_id: str
    principal: Principal
    is_guest: bool = False


class SignatureEnvelope(BaseModel):
    """The content of the header."""

    model_config = ConfigDict(frozen=True, extra="forbid", strict=True)

    sender: str = Field(pattern=f"^{NODE_NAME}$")
    audience: str = Field(pattern=f"^{NODE_NAME}$")
    cluster: str = Field(pattern=f"^{CLUSTER_NAME}$")
    epoch: int = Field(ge=0, le=EPOCH_MAX)
    timestamp: str = Field(pattern=f"^{TIMESTAMP}$")  # unix seconds; text, so that the signed bytes are exact
    nonce: str = Field(max_length=16)
    signature: str = Field(max_length=86)


def sign_request(
    call: SignedRequestParts, sender: str, address: Recipient, key: NodeKey, *, now: float, nonce: bytes
) -> str:
    """Sign a call made at unix time `now` and return its header. `nonce` is 12 random bytes, never used twice."""
    if len(nonce) != NONCE_BYTES:
        raise ValueError(f"a nonce must have {NONCE_BYTES} bytes, not {len(nonce)}")
    unsigned = SignatureEnvelope(
        sender=sender,
        audience=address.audience,
        cluster=address.cluster_id,
        epoch=address.epoch,
        timestamp=f"{now:.6f}",
        nonce=encode_base64url(nonce),
        signature="",
    )
    signature = key.sign(build_signed_bytes(call, unsigned))
    envelope = unsigned.model_copy(update={"signature": encode_base64url(signature)})
    return encode_base64url(envelope.model_dump_json().encode())


def parse_envelope_header(header: str) -> SignatureEnvelope | None:
    """Parse a header without verifying its signature. Returns None if it is malformed. Never raises."""
    if len(header) > HEADER_CHARS_MAX:
        return None
    try:
        envelope = SignatureEnvelope.model_validate_json(decode_base64url(header))
        nonce = decode_base64url(envelope.nonce)
        signature = decode_base64url(envelope.signature)
    except ValueError:
        return None
    return envelope if len(nonce) == NONCE_BYTES and len(signature) == SIGNATURE_BYTES else None


def build_signed_bytes(call: SignedRequestParts, envelope: SignatureEnvelope) -> bytes:
    """Return the bytes that are signed: DOMAIN and every field, each prefixed with its length in four bytes."""
    texts = (call.method, call.target, envelope.sender, envelope.audience, envelope.cluster, str(envelope.epoch),
             envelope.timestamp, envelope.nonce)  # fmt: skip
    fields = (DOMAIN, call.body_sha256, *(text.encode("utf-8", "surrogatepass") for text in texts))
    return b"".join(struct.pack(">I", len(part)) + part for part in fields)


@dataclass(frozen=True, slots=True)
class NonceCacheLimits:
    """How many nonces are remembered in each lane, to detect replays."""

    senders: int = SENDERS_MAX
    each: int = NONCES_PER_SENDER_MAX  # most nonces of one sender
    own: int = NONCES_OWN  # nonces reserved for each sender
    shared: int = NONCES_SHARED_MAX  # nonces that all senders share, beyond the reserved ones


class RequestVerifier:
    """Verifies the envelopes that one node receives, and accepts each only once.

    Envelopes dated before `since`, the start of this process, are refused: nonces are not kept over a restart. After an
    expired nonce is dropped, envelopes dated up to its time are refused too, so no jump of the clock allows a replay.
    If the clock is set back behind that time, callers are told to date their calls just after it.
    """

    def __init__(
        self,
        cluster_id: str,
        node_id: str,
        keys: MemberKeyLookup,
        *,
        since: float | Callable[[], float],
        limits: "NonceCacheLimits | None" = None,
        on_accept: Callable[[float], None] = lambda _timestamp: None,
    ) -> None:
        self._on_accept = on_accept
        self._cluster_id = cluster_id
        self._node_id = node_id
        self._keys = keys
        self.limits = limits or NonceCacheLimits()
        self._nonces = {lane: _ReplayCache(since, self.limits) for lane in Lane}

    def validity(self, node_id: str) -> Callable[[], bool]:
        """Return a function that checks whether a member still has the key that it has now."""
        original = self._keys.known(node_id)

        def is_valid() -> bool:
            current = self._keys.known(node_id)
            return current is not None and original is not None and current.public == original.public

        return is_valid

    def check(self, call: SignedRequestParts, header: str, *, now: float, epoch: int) -> VerifiedSender | Refusal:
        """Verify a call, and return its sender or the reason why it is refused.

        `now` is the unix time at which the call was received, and `epoch` is this node's epoch.
        """
        envelope = parse_envelope_header(header)
        if envelope is None:
            return Refusal("malformed_envelope", 400, f"the {ENVELOPE_HEADER} header is malformed")

        sender = self._keys.known(envelope.sender)
        if sender is None:
            return Refusal("unknown_sender", 401, f"{envelope.sender} is not a member of this cluster")
        if not verify_signature(
            sender.public, build_signed_bytes(call, envelope), decode_base64url(envelope.signature)
        ):
            return Refusal("bad_signature", 401, "the signature does not match this call and its sender")

        nonces = self._nonces[classify_request_lane(call.target)]
        refusal = self._check_recipient(envelope, epoch) or nonces.record_nonce(envelope, now)
        if refusal is not None:
            return refusal
        self._on_accept(float(envelope.timestamp))
        return VerifiedSender(envelope.sender, sender.principal, sender.is_guest)

    def _check_recipient(self, envelope: SignatureEnvelope, epoch: int) -> Refusal | None:
        if envelope.cluster != self._cluster_id:
            text = f"the call is for another cluster; this node belongs to the cluster {self._cluster_id}"
            return Refusal("other_cluster", 401, text)
        if envelope.audience != self._node_id:
            return Refusal("other_audience", 401, f"this node is {self._node_id}, but the call is for another node")
        if envelope.epoch < epoch:
            return Refusal("old_epoch", 409, f"the epoch is {epoch}", {"epoch": epoch})
        return None


@dataclass(slots=True)
class _SenderNonces:
    """The nonces of one sender that are remembered, and the newest timestamp among those that were dropped."""

    nonces: OrderedDict[str, float] = field(default_factory=OrderedDict)  # timestamps, in the order of arrival
    dropped_until: float = 0.0

    def drop_expired(self, before: float, reserved: int) -> int:
        """Drop the nonces dated before `before`, and return how many shared slots that frees.

        A sender uses shared slots for its nonces beyond the `reserved` ones. The search stops at the first nonce that
        it keeps: timestamps arrive nearly in order, so other expired ones stay only a little longer.
        """
        excess_before = max(0, len(self.nonces) - reserved)
        while self.nonces:
            nonce, timestamp = next(iter(self.nonces.items()))
            if timestamp >= before:
                break
            del self.nonces[nonce]
            self.dropped_until = max(self.dropped_until, timestamp)
        return excess_before - max(0, len(self.nonces) - reserved)


class _ReplayCache:
    """The nonces of accepted calls. None is dropped before it expires: a call that does not fit is refused."""

    def __init__(self, since: float | Callable[[], float], limits: NonceCacheLimits) -> None:
        self._get_since = since if callable(since) else lambda: since
        self._evicted_until = 0.0  # the newest timestamp of the senders that were dropped
        self._limits = limits
        self._shared = 0  # nonces that senders have beyond their reserved ones
        self._swept_at = 0.0
        self._senders: OrderedDict[str, _SenderNonces] = OrderedDict()  # by sender, the latest caller at the end

    def record_nonce(self, envelope: SignatureEnvelope, now: float) -> Refusal | None:
        """Remember the nonce of a call. Returns a refusal for a wrong date, a replay or a full cache."""
        timestamp = float(envelope.timestamp)
        sender_nonces = self._senders.get(envelope.sender)
        if sender_nonces is not None:
            self._drop_expired(sender_nonces, now)

        # A call from the time whose nonces are forgotten could be a replay.
        dropped_until = 0.0 if sender_nonces is None else sender_nonces.dropped_until
        forgotten_until = max(self._get_since(), self._evicted_until, dropped_until)
        server_time = now if now > forgotten_until else forgotten_until + RESUME_S
        if abs(timestamp - server_time) > SKEW_S or timestamp <= forgotten_until:
            text = "the clocks are too far apart, or the call is too old"
            return Refusal("clock_off", 401, text, {"server_time": server_time})

        if sender_nonces is None:
            sender_nonces = self._add_sender(envelope.sender, now)
            if sender_nonces is None:
                return Refusal("too_many_senders", 503, "too many nodes have called in the last two minutes; try again")
        if envelope.nonce in sender_nonces.nonces:
            return Refusal("replayed", 401, "this call was already received and is rejected as a replay")
        if len(sender_nonces.nonces) >= self._limits.each or not self._has_capacity(sender_nonces, now):
            return Refusal("too_many_calls", 503, "too many calls in the last two minutes; try again later")

        if len(sender_nonces.nonces) >= self._limits.own:
            self._shared += 1
        sender_nonces.nonces[envelope.nonce] = timestamp
        self._senders.move_to_end(envelope.sender)
        return None

    def _add_sender(self, sender: str, now: float) -> _SenderNonces | None:
        """Add a sender, if necessary in place of one whose nonces have all expired. Returns None if it does not fit."""
        if len(self._senders) >= self._limits.senders:
            idle_sender = next(self._find_idle_senders(now), None)
            if idle_sender is None:
                return None
            self._evicted_until = max(self._evicted_until, self._senders.pop(idle_sender).dropped_until)
        sender_nonces = _SenderNonces()
        self._senders[sender] = sender_nonces
        return sender_nonces

    def _find_idle_senders(self, now: float) -> Iterator[str]:
        for sender, sender_nonces in self._senders.items():
            self._drop_expired(sender_nonces, now)
            if not sender_nonces.nonces:
                yield sender

    def _drop_expired(self, calls: _SenderNonces, now: float) -> None:
        self._shared -= calls.drop_expired(now - NONCE_TTL_S, self._limits.own)

    def _has_capacity(self, calls: _SenderNonces, now: float) -> bool:
        """Return whether a sender may have one more nonce, from its reserved ones or from those that all senders share.

        If the shared ones are used up, expired nonces of all senders are dropped first, at most once a second.
        """
        if len(calls.nonces) < self._limits.own or self._shared < self._limits.shared:
            return True
        if abs(now - self._swept_at) >= SWEEP_S:
            self._swept_at = now
            for sender_nonces in self._senders.values():
                self._drop_expired(sender_nonces, now)
        return self._shared < self._limits.shared
