"""JoinAdmission: a member admits a node to the cluster, based on a record that the node has signed with its key.

The signature covers the receiver, the time, a nonce and the record, so a request is valid once, for one member, for a
short time. The auth middleware has already checked the cluster token. In the state each node name belongs to one key.
"""

import hashlib
import secrets
import struct
from collections import OrderedDict
from collections.abc import Callable
from typing import TYPE_CHECKING, Annotated

from pydantic import Field, ValidationError

from managers.state.cluster_state import ClusterState
from managers.state.commands import Join
from managers.state.field_bounds import OUT_OF_BOUNDS, describe_out_of_bounds
from managers.state.records.base import Address, ClusterId, Count, PublicKey, StateRecord, Text
from managers.state.records.members import MEMBERS_MAX
from p2p.auth.node_key import NodeKey, decode_base64url, encode_base64url, verify_signature
from p2p.auth.refusal import Refusal
from p2p.auth.request_signatures import NONCE_BYTES, TIMESTAMP
from p2p.membership.join import bootstrap
from p2p.membership.join.bootstrap import NodeInfo, NodeName
from p2p.transport.server.rate_limiter import PeerRateLimiter, RateLimit
from ringrift_core.errors import RingriftError
from ringrift_core.game.rules_digest import RULES_DIGEST

if TYPE_CHECKING:  # CLI commands import this file's records, and must start quickly
    from managers.local_node import LocalNode
    from p2p.membership.voters.monitor import VoterMonitor

DOMAIN = b"ringrift-join/1"  # signed too, so that no signature made for another purpose is valid here
SKEW_S = 60.0
NONCES_MAX = 4096  # most unexpired nonces that are remembered
RECORD_CHARS_MAX = 8192
PEER_RATE = RateLimit(burst=20.0, per_s=0.5)  # requests of one peer
TOTAL_RATE = RateLimit(burst=200.0, per_s=5.0)
MEMBERS_LISTED_MAX = 256
TEMPORARY_CODES = frozenset({"clock_off", "too_many_wishes", "too_many_members", "not_voter", "busy", "unavailable"})


class JoinRequest(StateRecord):
    """A signed request of a node to become a member."""

    record: Annotated[str, Field(max_length=RECORD_CHARS_MAX)]  # a `join` as JSON, as it is signed
    audience: NodeName
    timestamp: Annotated[str, Field(pattern=f"^{TIMESTAMP}$")]
    nonce: Annotated[str, Field(max_length=16)]
    signature: Annotated[str, Field(max_length=86)]
    is_returning: bool = False  # the node takes itself for a member, because it has not run `voters leave`


class MemberInfo(StateRecord):
    """A member's addresses and key, and whether it votes."""

    node: NodeName
    addresses: Annotated[tuple[Address, ...], Field(max_length=8)]
    public_key: PublicKey
    voter: bool


class JoinResponse(StateRecord):
    """The answer to an admitted node: its session, the cluster's state version, voters and members."""

    node: NodeName  # the node that responds
    cluster_id: ClusterId
    epoch: Count
    version: Count
    session: Count
    voters: tuple[NodeName, ...]
    members: Annotated[tuple[MemberInfo, ...], Field(max_length=MEMBERS_LISTED_MAX)]  # voters first; no guests
    wall: float
    remarks: tuple[Text, ...] = ()


class JoinRefusedError(RingriftError):
    """A request to join was refused; `refusal` has the code and the reason."""

    def __init__(self, refusal: Refusal) -> None:
        super().__init__(refusal.message)
        self.refusal = refusal


def sign_join_request(record: Join, audience: str, key: NodeKey, *, now: float, nonce: bytes) -> JoinRequest:
    """Sign a join request to the member `audience` at unix time `now`. `nonce` is 12 random bytes, never reused."""
    if len(nonce) != NONCE_BYTES:
        raise ValueError(f"a nonce must have {NONCE_BYTES} bytes, not {len(nonce)}")
    unsigned = JoinRequest(
        record=record.model_dump_json(),
        audience=audience,
        timestamp=f"{now:.6f}",
        nonce=encode_base64url(nonce),
        signature="",
    )
    return unsigned.model_copy(update={"signature": encode_base64url(key.sign(_build_signed_bytes(unsigned)))})


class JoinAdmission:
    """Admits nodes to the cluster; limits how many requests each peer may send."""

    def __init__(
        self, node: "LocalNode", voters: "VoterMonitor", wall: Callable[[], float], monotonic: Callable[[], float]
    ) -> None:
        """Create the service that admits nodes at this member. `wall` returns unix seconds."""
        self._node = node
        self._voters = voters
        self._wall = wall
        self._monotonic = monotonic
        self._process_id = secrets.token_hex(bootstrap.PROCESS_ID_BYTES)
        self._nonces: OrderedDict[str, float] = OrderedDict()
        self._budget = PeerRateLimiter(PEER_RATE, TOTAL_RATE)

    def node_info(self) -> NodeInfo:
        """Return this node's name and cluster id, and the members that admit nodes, with addresses."""
        name = self._node.name
        state = self._node.state
        contacts = bootstrap.list_voter_contacts(state)
        return NodeInfo(node=name, life=self._process_id, cluster_id=state.cluster_id or None, contacts=contacts)

    async def admit(self, request: JoinRequest, address: str) -> JoinResponse:
        """Check a request that came from `address` and add the node to the cluster.

        Raises JoinRefusedError if that fails.
        """
        if (refusal := self._validate_request(request, address)) is not None:
            raise JoinRefusedError(refusal)
        record = Join.model_validate_json(request.record)
        if request.is_returning and record.node in self._node.state.removed_nodes:
            text = (
                f"{record.node} was removed from this cluster while it was off; to rejoin, run `ringrift voters leave` "
                "in its data folder, then start it with --peers"
            )
            raise JoinRefusedError(Refusal("removed", 409, text))

        result = await self._node.proposer("ADMISSION").propose_once(record)
        if not result.accepted:
            raise JoinRefusedError(self._check_name_conflicts(record) or Refusal("refused", 409, result.reason))

        state = self._node.state
        warning = f"{record.node} runs another version of the game rules, so it gets no jobs"
        return JoinResponse(
            node=self._node.name,
            cluster_id=state.cluster_id or "",
            epoch=state.epoch,
            version=self._node.consensus.version,
            session=record.session,
            voters=state.voters,
            members=tuple(_list_member_infos(state)),
            wall=self._wall(),
            remarks=() if record.rules == RULES_DIGEST else (warning,),
        )

    # ---- checks ----

    def _validate_request(self, request: JoinRequest, address: str) -> Refusal | None:
        if not self._budget.try_acquire(address, self._monotonic()):
            return Refusal("too_many_wishes", 503, "too many join requests; try again later")
        if not self._voters.is_voter:
            return Refusal("not_voter", 409, f"{self._node.name} is not a voter: ask one of the contacts that it lists")

        try:
            record = Join.model_validate_json(request.record)
            signature = decode_base64url(request.signature)
            key = decode_base64url(record.public_key)
            nonce = decode_base64url(request.nonce)
        except ValidationError, ValueError:
            return Refusal("bad_record", 400, "the request is missing a member record or a signature")

        if not key or len(nonce) != NONCE_BYTES or not verify_signature(key, _build_signed_bytes(request), signature):
            return Refusal("bad_signature", 401, f"the record of {record.node} is not signed with its key")
        if request.audience != self._node.name:
            text = f"this node is {self._node.name}, but the request is for {request.audience}"
            return Refusal("other_audience", 401, text)
        if excess := describe_out_of_bounds(record):
            return Refusal(OUT_OF_BOUNDS, 403, f"the record of {record.node} is implausible: {excess}")
        return self._check_replay(request) or self._check_name_conflicts(record)

    def _check_replay(self, request: JoinRequest) -> Refusal | None:
        now = self._wall()
        sent_at = float(request.timestamp)
        while self._nonces and next(iter(self._nonces.values())) < now - SKEW_S:
            self._nonces.popitem(last=False)

        if abs(sent_at - now) > SKEW_S:
            text = f"the clocks differ by {sent_at - now:+.0f} s; synchronize both with a time server"
            return Refusal("clock_off", 401, text, {"server_time": now})
        if request.nonce in self._nonces:
            return Refusal("replayed", 401, "this request was already received and is rejected as a replay")
        if len(self._nonces) >= NONCES_MAX:
            return Refusal("too_many_wishes", 503, "too many join requests; try again later")
        self._nonces[request.nonce] = sent_at + SKEW_S  # the request's expiry, by the sender's clock
        return None

    def _check_name_conflicts(self, record: Join) -> Refusal | None:
        """Return a refusal if the cluster is full, or the name has another key or has already used the session."""
        state = self._node.state
        member = state.members.get(record.node)
        if member is None:
            if state.member_and_token_count >= MEMBERS_MAX:
                return Refusal("too_many_members", 503, f"the cluster already has the maximum of {MEMBERS_MAX} members")
            return None

        if member.public_key not in {"", record.public_key}:
            text = (
                f"the name {record.node} is already in use: choose another (--node-id), or restore that node's "
                f"identity/node.key; if its data is lost, run `ringrift nodes remove {record.node}` on a member"
            )
            return Refusal("other_key", 409, text)
        if member.session >= record.session:
            text = f"{record.node} has already started session {member.session}"
            return Refusal("old_session", 409, text, {"session": float(member.session)})
        return None


def _list_member_infos(state: ClusterState) -> list[MemberInfo]:
    admitting = bootstrap.admitting_nodes(state)
    names = [*admitting, *(node for node in state.members if node not in admitting and not state.is_guest(node))]
    return [
        MemberInfo(node=node, addresses=member.addresses, public_key=member.public_key, voter=node in admitting)
        for node in names[:MEMBERS_LISTED_MAX]
        if (member := state.members.get(node)) is not None
    ]


def _build_signed_bytes(request: JoinRequest) -> bytes:
    """Return the bytes that are signed: DOMAIN and every field, each prefixed with its length in four bytes."""
    texts = (request.audience, request.timestamp, request.nonce)
    fields = (DOMAIN, hashlib.sha256(request.record.encode()).digest(), *(text.encode() for text in texts))
    return b"".join(struct.pack(">I", len(field)) + field for field in fields)
