"""Members of the cluster, exclusive roles such as the leader's, and the cluster-wide halt."""

from collections.abc import Mapping
from enum import StrEnum
from typing import Annotated, Literal

from pydantic import Field

from managers.state.field_bounds import describe_out_of_bounds, within_bounds
from managers.state.records.base import (
    Address,
    Count,
    IpAddress,
    Name,
    PublicKey,
    StateRecord,
    Text,
    Time,
    optional_field,
)
from managers.state.refusals import CommandRefused, RefusalCode

MEMBERS_MAX = 10_000
ROLES_MAX = 100
CLOCK_SESSION_MIN = 100_000_000_000  # a lower session number is not a start time in milliseconds
HARDWARE_FIELDS = ("cores", "gpus", "memory_bytes")  # fields of a member record
LEADER = "LEADER"  # the role of the node that decides for the cluster
RENTER = "RENTER"  # the role of the node that rents machines
DISTILLATION_LEADER = "DISTILLATION_LEADER"  # the role of the node that trains small nets
EXTERNAL_SYNC_LEADER = "EXTERNAL_SYNC_LEADER"  # the role of the node that writes the backup


class NodeTrustOrigin(StrEnum):
    """How a machine joined the cluster, which decides how far it is trusted; the most trusted first."""

    OWN = "own"  # joined with the cluster token
    RENTED = "rented"  # joined with a token that the renter made for it
    INVITED = "invited"  # joined with a token from `tokens create`


class Member(StateRecord):
    """A node as it described itself when it joined; each start of its process begins a new, higher session."""

    node: Name
    session: Annotated[int, Field(ge=1, lt=1 << 62)]
    cores: Count
    gpus: Count
    memory_bytes: Count
    joined_at: Time
    public_key: PublicKey = ""  # verifies the signature of its calls to other nodes
    draining: bool = False  # gets no new jobs
    addresses: tuple[Address, ...] = ()  # where other nodes reach it, the best first; empty: it cannot be called
    raft_address: Address | Literal[""] = ""  # where it listens for Raft as a voter; "": it cannot be a voter
    spot: bool = False  # a spot instance: may be taken away at any time
    protocol: Count = 0  # version of the protocol that it uses with other nodes
    rules: Name | Literal[""] = ""  # digest of the rules it plays by
    origin: NodeTrustOrigin = optional_field(NodeTrustOrigin.OWN)
    # The address in `training.trusted_network` that this session has reported.
    trusted_address: IpAddress = optional_field("")
    gpu_model: Name | Literal[""] = optional_field("")  # reported with that address

    @property
    def hosts(self) -> tuple[str, ...]:
        """Its addresses without their ports."""
        return tuple(address.rpartition(":")[0].strip("[]") for address in self.addresses)

    @property
    def is_guest(self) -> bool:
        """Whether it joined with a token of its own: it computes, and never votes."""
        return self.origin is not NodeTrustOrigin.OWN

    @property
    def is_rented(self) -> bool:
        """Whether the cluster pays for its time, traffic and disk."""
        return self.origin is NodeTrustOrigin.RENTED

    @property
    def is_real(self) -> bool:
        """Whether its hardware is within bounds; a stored record may claim anything."""
        return within_bounds(self, HARDWARE_FIELDS)


class RoleLease(StateRecord):
    """A node's lease on an exclusive role such as LEADER."""

    name: Name
    node: Name
    session: int
    seq: Count  # the seq of the command that granted the role; it is the epoch of the holder's commands
    until: Time
    term: Count = 0  # the election term that the holder won


class Halt(StateRecord):
    """A cluster-wide halt: running jobs are stopped and no job is assigned until the cluster is resumed."""

    by: Name
    reason: Text
    at: Time


def describe_implausible_member(member: Member) -> str:
    """What is wrong with the record of a member that is out of bounds, and what to do."""
    return f"its record is not true, {describe_out_of_bounds(member)}: {member_removal_advice(member.node)}"


def member_removal_advice(node: str) -> str:
    """What a person should do about a member that writes values that are out of bounds."""
    return f"remove it (ringrift nodes remove {node})"


def join(members: dict[str, Member], member: Member) -> dict[str, Member]:
    """Add a node, or a new session of a member, which keeps its draining flag.

    The new session must have the member's public key, so that no other node can take over its name.
    """
    previous = members.get(member.node)
    if previous is not None and previous.session >= member.session:
        raise CommandRefused(
            RefusalCode.STALE_SESSION, node=member.node, current=previous.session, given=member.session
        )
    if previous is not None and previous.public_key not in {"", member.public_key}:
        raise CommandRefused(RefusalCode.WRONG_KEY, node=member.node, key=previous.public_key)
    draining = member.draining or (previous is not None and previous.draining)
    return {**members, member.node: member.model_copy(update={"draining": draining})}


def drain(members: dict[str, Member], node: str, *, draining: bool) -> dict[str, Member]:
    """Stop or resume assigning new jobs to a node."""
    return {**members, node: require_member(members, node).model_copy(update={"draining": draining})}


def leave(members: dict[str, Member], node: str) -> dict[str, Member]:
    """Remove a node from the members."""
    require_member(members, node)
    return {name: member for name, member in members.items() if name != node}


def next_session(members: Mapping[str, Member], node: str, now: float) -> int:
    """The number of a session that begins at `now` (unix seconds), greater than that of any earlier one.

    It comes from the clock, in milliseconds, because a returning node may not have received its latest session yet.
    """
    member = members.get(node)
    return max(int(1000 * now), 1 if member is None else member.session + 1)


def require_member(members: dict[str, Member], node: str, session: int | None = None) -> Member:
    """Return a member; CommandRefused when there is none, or when it is not in the given session."""
    member = members.get(node)
    if member is None:
        raise CommandRefused(RefusalCode.NOT_A_MEMBER, node=node)
    if session is not None and member.session != session:
        raise CommandRefused(RefusalCode.WRONG_SESSION, node=node, current=member.session, given=session)
    return member


def take_role(roles: dict[str, RoleLease], role: RoleLease, now: float) -> dict[str, RoleLease]:
    """Grant a role or renew its lease; a renewal keeps the seq. A later term overrides any lease."""
    lease = roles.get(role.name)
    if lease is None and len(roles) >= ROLES_MAX:
        raise CommandRefused(RefusalCode.TOO_MANY_ROLES, limit=ROLES_MAX)
    if role.until <= now:
        raise CommandRefused(RefusalCode.EMPTY_LEASE)
    if lease is None:
        return {**roles, role.name: role}

    if lease.term > role.term:
        raise CommandRefused(
            RefusalCode.STALE_TERM, node=lease.node, role=role.name, current=lease.term, given=role.term
        )
    if (lease.node, lease.session, lease.term) == (role.node, role.session, role.term):
        renewal = role.model_copy(update={"seq": lease.seq, "until": max(lease.until, role.until)})
        return {**roles, role.name: renewal}
    if lease.until > now and lease.node != role.node and lease.term == role.term:
        raise CommandRefused(RefusalCode.ROLE_TAKEN, node=lease.node, role=role.name, seconds=round(lease.until - now))
    return {**roles, role.name: role}


def validate_and_sort_voters(
    members: dict[str, Member], before: tuple[str, ...], voters: tuple[str, ...]
) -> tuple[str, ...]:
    """Check the new voters and return them in alphabetical order."""
    for node in voters:
        if not require_member(members, node).raft_address:
            raise CommandRefused(RefusalCode.NO_RAFT_ADDRESS, node=node)
    sorted_voters = tuple(sorted(set(voters)))
    if sorted_voters == before:
        raise CommandRefused(RefusalCode.NO_CHANGE)
    return sorted_voters


def yield_role(roles: dict[str, RoleLease], name: str, node: str, session: int) -> dict[str, RoleLease]:
    """Give a role back."""
    lease = roles.get(name)
    if lease is None or (lease.node, lease.session) != (node, session):
        raise CommandRefused(RefusalCode.ROLE_NOT_HELD, node=node, role=name)
    return {role: holder for role, holder in roles.items() if role != name}
