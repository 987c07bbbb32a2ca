"""The messages between voters, encoded as msgpack: a list of the message type's number and the fields.

`decode` checks every field: types and ranges, that entries follow each other, and that the receiver can apply
them.
"""

from collections.abc import Callable
from dataclasses import dataclass

from p2p.consensus.codec import (
    ENTRY_BYTES_MAX,
    LogEntry,
    bodies_of,
    entries,
    flag,
    integer,
    listed,
    octets,
    pack,
    unpack,
)
from ringrift_core.errors import RingriftError

PART_BYTES_MAX = 1 << 20  # of a snapshot, per message
TAIL_BYTES_MAX = 64 << 20  # of entries, per message: a leader's whole log


class WireError(RingriftError):
    """A peer sent an invalid message; the connection should be closed."""


@dataclass(frozen=True, slots=True)
class AppendEntries:
    """All of a leader's entries after `previous_index`; without entries it is a heartbeat."""

    term: int
    commit_index: int
    previous_index: int
    previous_term: int
    entries: tuple[LogEntry, ...]


@dataclass(frozen=True, slots=True)
class IdleHeartbeat:
    """A heartbeat to one follower only, which tells the others that the leader is alive (heartbeats.py)."""

    term: int
    commit_index: int
    previous_index: int
    previous_term: int


@dataclass(frozen=True, slots=True)
class LeaderAlive:
    """A follower tells another one that it has just got a heartbeat of the leader of this term."""

    term: int


@dataclass(frozen=True, slots=True)
class InstallSnapshot:
    """A part of a leader's base. It has no commit index, since the entries in the receiver's log may differ."""

    term: int
    offset: int
    last: bool
    content: bytes


@dataclass(frozen=True, slots=True)
class NextIndex:
    """A follower's answer to a leader: the entry that it needs next."""

    term: int  # of the sender when it answered
    next_index: int
    reset: bool  # the logs differ at the leader's `previous_index`: continue at `next_index`
    success: bool  # everything before `next_index` equals the leader's log and is on the disk


@dataclass(frozen=True, slots=True)
class RequestVote:
    """A candidate asks for votes."""

    term: int
    last_index: int
    last_term: int


@dataclass(frozen=True, slots=True)
class Vote:
    """Gives the sender's vote to a candidate; a refusal is not sent."""

    term: int


@dataclass(frozen=True, slots=True)
class ForwardedCommand:
    """Bodies that a follower forwards to the leader for the log."""

    number: int
    command: bytes


@dataclass(frozen=True, slots=True)
class ForwardResponse:
    """The position of forwarded bodies in the log, or an error of pysyncobj.FAIL_REASON; 0 is success."""

    number: int
    error: int
    index: int
    term: int


@dataclass(frozen=True, slots=True)
class LeadNow:
    """A leader asks another voter to take over the leadership."""

    term: int


@dataclass(frozen=True, slots=True)
class PreVote:
    """Asks whether the receiver would vote for the sender; changes nothing."""

    round: int  # numbered by the sender
    last_index: int
    last_term: int


@dataclass(frozen=True, slots=True)
class PreVoteResponse:
    """Whether the sender would grant its vote; the term lets the asking node choose a term that is high enough."""

    round: int
    term: int
    granted: bool


Message = (
    AppendEntries
    | InstallSnapshot
    | NextIndex
    | RequestVote
    | Vote
    | ForwardedCommand
    | ForwardResponse
    | LeadNow
    | PreVote
    | PreVoteResponse
    | IdleHeartbeat
    | LeaderAlive
)


def encode(message: Message) -> bytes:
    """Encode a message as a frame."""
    return pack([NUMBERS[type(message)], *(getattr(message, name) for name in message.__slots__)])


def decode(frame: bytes) -> Message:
    """Decode a frame; WireError when it holds no valid message."""
    try:
        number, *fields = listed(unpack(frame))
        return DECODERS[integer(number)](fields)
    except (ValueError, IndexError) as error:
        raise WireError(f"an invalid frame: {error}") from error


def _append_entries(fields: list[object]) -> AppendEntries:
    term, commit, index, before, items = listed(fields, 5)
    found = entries(items, integer(index), integer(before))
    if max((it[2] for it in found), default=integer(before)) > integer(term):
        raise ValueError("an entry has a later term than its leader")
    return AppendEntries(integer(term), integer(commit), integer(index), integer(before), found)


def _decode_install_snapshot(fields: list[object]) -> InstallSnapshot:
    term, offset, last, content = listed(fields, 4)
    part = octets(content, PART_BYTES_MAX)
    return InstallSnapshot(integer(term), integer(offset), flag(last), part)


def _next_index(fields: list[object]) -> NextIndex:
    term, next_index, reset, success = listed(fields, 4)
    return NextIndex(integer(term), integer(next_index), flag(reset), flag(success))


def _command(fields: list[object]) -> ForwardedCommand:
    number, content = listed(fields, 2)
    command = octets(content, ENTRY_BYTES_MAX)
    if not bodies_of(command):
        raise ValueError("a forwarded command is empty")
    return ForwardedCommand(integer(number), command)


def _decode_pre_vote_response(fields: list[object]) -> PreVoteResponse:
    number, term, granted = listed(fields, 3)
    return PreVoteResponse(integer(number), integer(term), flag(granted))


def _numbers(make: Callable[..., Message], count: int) -> Callable[[list[object]], Message]:
    """Return the decoder of a message whose fields are all numbers."""
    return lambda fields: make(*(integer(value) for value in listed(fields, count)))


DECODERS: tuple[Callable[[list[object]], Message], ...] = (
    _append_entries,
    _decode_install_snapshot,
    _next_index,
    _numbers(RequestVote, 3),
    _numbers(Vote, 1),
    _command,
    _numbers(ForwardResponse, 4),
    _numbers(LeadNow, 1),
    _numbers(PreVote, 3),
    _decode_pre_vote_response,
    _numbers(IdleHeartbeat, 4),
    _numbers(LeaderAlive, 1),
)
KINDS = (
    AppendEntries, InstallSnapshot, NextIndex, RequestVote, Vote, ForwardedCommand, ForwardResponse, LeadNow, PreVote,
    PreVoteResponse, IdleHeartbeat, LeaderAlive,
)  # fmt: skip
NUMBERS = {kind: number for number, kind in enumerate(KINDS)}  # the index into DECODERS
