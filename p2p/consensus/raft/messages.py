"""The messages between voters, encoded as msgpack: a list of the message type's number and the fields.

`decode_message` checks every field: types and ranges, that entries are consecutive and the receiver can apply them.
"""

from collections.abc import Callable
from dataclasses import dataclass

from p2p.consensus.raft.log_codec import (
    ENTRY_BYTES_MAX,
    LogEntry,
    decode_payloads,
    entry_term,
    expect_bool,
    expect_bytes,
    expect_list,
    expect_uint,
    pack_msgpack,
    parse_entries,
    unpack_msgpack,
)
from ringrift_core.errors import RingriftError

PART_BYTES_MAX = 1 << 20  # size limit of the snapshot part in one message
TAIL_BYTES_MAX = 64 << 20  # size limit of the entries in one message, which may be a leader's whole log


class InvalidMessageError(RingriftError):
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
    """A heartbeat to one follower only, which tells the others that the leader is alive (heartbeat_pacer.py)."""

    term: int
    commit_index: int
    previous_index: int
    previous_term: int


@dataclass(frozen=True, slots=True)
class LeaderAliveRelay:
    """A follower tells another one that it has just got a heartbeat of the leader of this term."""

    term: int


@dataclass(frozen=True, slots=True)
class InstallSnapshot:
    """A part of a leader's snapshot. It has no commit index, since the entries in the receiver's log may differ."""

    term: int
    offset: int
    last: bool
    content: bytes


@dataclass(frozen=True, slots=True)
class AppendResponse:
    """A follower's response to a leader: the entry that it needs next."""

    term: int  # the sender's term when it responded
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
class VoteGranted:
    """Gives the sender's vote to a candidate; a refusal is not sent."""

    term: int


@dataclass(frozen=True, slots=True)
class ForwardedCommand:
    """Payloads that a follower forwards to the leader for the log."""

    number: int
    command: bytes


@dataclass(frozen=True, slots=True)
class ForwardResponse:
    """The position of forwarded payloads in the log, or an error of pysyncobj.FAIL_REASON; 0 is success."""

    number: int
    error: int
    index: int
    term: int


@dataclass(frozen=True, slots=True)
class TimeoutNow:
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
    """Whether the sender would grant its vote; the term lets the requester choose a term that is high enough."""

    round: int
    term: int
    granted: bool


RaftMessage = (
    AppendEntries
    | InstallSnapshot
    | AppendResponse
    | RequestVote
    | VoteGranted
    | ForwardedCommand
    | ForwardResponse
    | TimeoutNow
    | PreVote
    | PreVoteResponse
    | IdleHeartbeat
    | LeaderAliveRelay
)


def encode_message(message: RaftMessage) -> bytes:
    """Encode a message as a frame."""
    return pack_msgpack([NUMBERS[type(message)], *(getattr(message, name) for name in message.__slots__)])


def decode_message(frame: bytes) -> RaftMessage:
    """Decode a frame.

    Raises InvalidMessageError when it holds no valid message.
    """
    try:
        number, *fields = expect_list(unpack_msgpack(frame))
        return DECODERS[expect_uint(number)](fields)
    except (ValueError, IndexError) as error:
        raise InvalidMessageError(f"an invalid frame: {error}") from error


def _decode_append_entries(fields: list[object]) -> AppendEntries:
    term, commit, previous_index, previous_term, items = expect_list(fields, 5)
    entries = parse_entries(items, expect_uint(previous_index), expect_uint(previous_term))
    if max((entry_term(entry) for entry in entries), default=expect_uint(previous_term)) > expect_uint(term):
        raise ValueError("an entry has a later term than its leader")
    return AppendEntries(
        expect_uint(term), expect_uint(commit), expect_uint(previous_index), expect_uint(previous_term), entries
    )


def _decode_install_snapshot(fields: list[object]) -> InstallSnapshot:
    term, offset, last, content = expect_list(fields, 4)
    part = expect_bytes(content, PART_BYTES_MAX)
    return InstallSnapshot(expect_uint(term), expect_uint(offset), expect_bool(last), part)


def _decode_append_response(fields: list[object]) -> AppendResponse:
    term, next_index, reset, success = expect_list(fields, 4)
    return AppendResponse(expect_uint(term), expect_uint(next_index), expect_bool(reset), expect_bool(success))


def _decode_forwarded_command(fields: list[object]) -> ForwardedCommand:
    number, content = expect_list(fields, 2)
    command = expect_bytes(content, ENTRY_BYTES_MAX)
    if not decode_payloads(command):
        raise ValueError("a forwarded command is empty")
    return ForwardedCommand(expect_uint(number), command)


def _decode_pre_vote_response(fields: list[object]) -> PreVoteResponse:
    number, term, granted = expect_list(fields, 3)
    return PreVoteResponse(expect_uint(number), expect_uint(term), expect_bool(granted))


def _make_int_decoder(make: Callable[..., RaftMessage], count: int) -> Callable[[list[object]], RaftMessage]:
    return lambda fields: make(*(expect_uint(value) for value in expect_list(fields, count)))


DECODERS: tuple[Callable[[list[object]], RaftMessage], ...] = (
    _decode_append_entries,
    _decode_install_snapshot,
    _decode_append_response,
    _make_int_decoder(RequestVote, 3),
    _make_int_decoder(VoteGranted, 1),
    _decode_forwarded_command,
    _make_int_decoder(ForwardResponse, 4),
    _make_int_decoder(TimeoutNow, 1),
    _make_int_decoder(PreVote, 3),
    _decode_pre_vote_response,
    _make_int_decoder(IdleHeartbeat, 4),
    _make_int_decoder(LeaderAliveRelay, 1),
)
KINDS = (
    AppendEntries, InstallSnapshot, AppendResponse, RequestVote, VoteGranted, ForwardedCommand, ForwardResponse,
    TimeoutNow, PreVote, PreVoteResponse, IdleHeartbeat, LeaderAliveRelay,
)  # fmt: skip
NUMBERS = {kind: number for number, kind in enumerate(KINDS)}  # the index into DECODERS
