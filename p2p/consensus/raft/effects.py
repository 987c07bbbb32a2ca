"""Effects that `RaftNode.tick` returns, to be carried out in order; all that they depend on is already durable."""

from dataclasses import dataclass
from enum import StrEnum


class RaftRole(StrEnum):
    """The role of a voter."""

    FOLLOWER = "follower"
    CANDIDATE = "candidate"
    LEADER = "leader"


@dataclass(frozen=True, slots=True)
class SendToPeer:
    """A frame to send to a connected peer."""

    peer: str
    frame: bytes


@dataclass(frozen=True, slots=True)
class PayloadsCommitted:
    """Committed payloads in log order. They never change, and only `RaftNode.tick_with_full_replay` repeats them."""

    version: int  # the first payload's version: the number of payloads in this cluster up to and including it
    bodies: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class SnapshotInstalled:
    """A snapshot that replaces the whole applied state."""

    version: int  # number of payloads applied to reach this state
    content: bytes
    rolls_back: bool = False  # a leader sent the snapshot, so it replaces even a state of a higher version


@dataclass(frozen=True, slots=True)
class SnapshotRequested:
    """Requests a snapshot of this version through `RaftNode.provide_snapshot`; until then the log grows."""

    version: int


@dataclass(frozen=True, slots=True)
class ProposalFailed:
    """A proposal that failed or whose outcome is unknown.

    If `maybe` is true, a later `PayloadsCommitted` may still contain the payload; otherwise none ever will.
    """

    number: int  # the number that was passed to `RaftNode.propose`
    reason: str
    maybe: bool


@dataclass(frozen=True, slots=True)
class VoterStatus:
    """The voter's view of its group; emitted when anything except `applied_version` has changed."""

    role: RaftRole
    leader: str | None
    term: int
    quorum: bool  # whether a majority of the voters is connected, itself included
    voters: tuple[str, ...]  # sorted
    applied_version: int


class DivergenceKind(StrEnum):
    """What is wrong with the log of a voter."""

    FORGOT = "forgot"  # it lacks entries that it had confirmed
    OVERRULED = "overruled"  # it has committed entries that the leader lacks
    REFUSED_TRUNCATION = "refused_truncation"  # its leader told it to drop committed entries, and it kept them


@dataclass(frozen=True, slots=True)
class VoterDiverged:
    """The log of a voter is not the group's, because a folder was restored from an old copy or a leader is faulty.

    A leader reports this about its followers. A voter that is overruled or refuses a truncation reports itself.
    """

    node: str
    how: DivergenceKind


ControlUpdate = PayloadsCommitted | SnapshotInstalled | SnapshotRequested | ProposalFailed | VoterStatus | VoterDiverged
RaftEffect = SendToPeer | ControlUpdate
