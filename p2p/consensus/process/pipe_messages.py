"""The messages between the control process and the raft process, and their encoding on the socketpair.

A frame is a length and a msgpack array: the number of the message in the table of its direction, then the message.
Snapshots travel in parts.
"""

import struct
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Annotated, get_args

import msgspec

from p2p.consensus.raft.effects import PayloadsCommitted, ProposalFailed, SnapshotRequested, VoterDiverged, VoterStatus
from p2p.consensus.raft.snapshot import STATE_BYTES_MAX
from ringrift_core.errors import RingriftError

LENGTH = struct.Struct(">I")
FRAME_BYTES_MAX = 8 << 20
PART_BYTES = 1 << 20  # how much of a snapshot one frame carries
PAYLOADS_BYTES_MAX = 4 << 20  # applied payloads in one frame, unless there is only one


class InvalidPipeMessageError(RingriftError):
    """The other process sent something invalid: the two are of different releases, or one of them is broken."""


@dataclass(frozen=True, slots=True)
class StartRaft:
    """The first message to a raft process: its configuration."""

    cluster_id: str
    node: str
    key_path: str
    store: str  # the folder of its log
    voters: tuple[str, ...]  # used when the store has none
    profile: str  # timing profile: lan or wan
    founded: bool  # `InitialSnapshotChunk` messages follow, which are used when the store is empty


@dataclass(frozen=True, slots=True)
class SnapshotChunk:
    """A part of a snapshot, which can be larger than a frame."""

    version: int
    part: bytes
    last: bool


@dataclass(frozen=True, slots=True)
class InitialSnapshotChunk(SnapshotChunk):
    """A part of the snapshot that a new group starts from."""


@dataclass(frozen=True, slots=True)
class RequestedSnapshotChunk(SnapshotChunk):
    """A part of the snapshot for a `SnapshotRequested`."""


@dataclass(frozen=True, slots=True)
class SnapshotUnavailable:
    """No snapshot of this version exists, and none will be made."""

    version: int


@dataclass(frozen=True, slots=True)
class RaftPeer:
    """The addresses (HOST:PORT, the best first) and public key of another voter."""

    node: str
    addresses: tuple[str, ...]
    public_key: bytes


@dataclass(frozen=True, slots=True)
class SetRaftPeers:
    """All nodes that may connect; replaces the previous list."""

    peers: tuple[RaftPeer, ...]


@dataclass(frozen=True, slots=True)
class ProposePayload:
    """A payload for the log; if it is refused, `ProposalFailed` has the same number."""

    number: int
    body: bytes


class VoterChangeAction(StrEnum):
    """The changes of the group that can be requested."""

    ADD = "add"  # make a node a voter
    REMOVE = "remove"  # remove a node from the voters
    TRANSFER = "transfer"  # transfer the leadership to another voter


@dataclass(frozen=True, slots=True)
class VoterChangeRequest:
    """Requests a change of the group; a `VoterChangeResponse` with the same number follows."""

    number: int
    action: VoterChangeAction
    node: str | None  # None transfers the leadership to any up-to-date voter


@dataclass(frozen=True, slots=True)
class ControlHeartbeatReply:
    """The reply to `RaftProcessHeartbeat`: the control process works."""

    may_lead: bool  # False: another voter should lead


@dataclass(frozen=True, slots=True)
class ResyncFromLeader:
    """The applied state is not that of the other voters: the log and the state are to be replaced by the leader's."""


@dataclass(frozen=True, slots=True)
class StopRaft:
    """Asks the raft process to end cleanly."""


@dataclass(frozen=True, slots=True)
class RaftProcessFailed:
    """The raft process cannot work and ends."""

    reason: str
    passing: bool  # the failure may be temporary: another process has locked the log's folder


@dataclass(frozen=True, slots=True)
class InstallSnapshotChunk(SnapshotChunk):
    """A part of the snapshot that replaces the applied state."""

    rolls_back: bool = False  # see SnapshotInstalled


@dataclass(frozen=True, slots=True)
class VoterChangeResponse:
    """The response to a `VoterChangeRequest`: accepted (it may still fail later), or refused for a reason."""

    number: int
    reason: str  # "" when accepted


@dataclass(frozen=True, slots=True)
class RaftProcessHeartbeat:
    """The raft process works and is connected to these peers; sent periodically."""

    connected: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class ForwardedLogLine:
    """A log line of the raft process."""

    level: int
    text: str


ToRaft = (
    StartRaft
    | InitialSnapshotChunk
    | RequestedSnapshotChunk
    | SnapshotUnavailable
    | SetRaftPeers
    | ProposePayload
    | VoterChangeRequest
    | ControlHeartbeatReply
    | ResyncFromLeader
    | StopRaft
)
ToControl = (
    RaftProcessFailed
    | PayloadsCommitted
    | InstallSnapshotChunk
    | SnapshotRequested
    | ProposalFailed
    | VoterStatus
    | VoterChangeResponse
    | RaftProcessHeartbeat
    | ForwardedLogLine
    | VoterDiverged
)
TO_RAFT: tuple[type[ToRaft], ...] = get_args(ToRaft)
TO_CONTROL: tuple[type[ToControl], ...] = get_args(ToControl)
Message = ToRaft | ToControl
CODES = {kind: code for table in (TO_RAFT, TO_CONTROL) for code, kind in enumerate(table)}


class PipeDecoder[M]:
    """Decodes the bytes of one direction into messages."""

    def __init__(self, table: Sequence[type[M]]) -> None:
        self._table = table
        self._buffer = bytearray()

    def feed(self, content: bytes) -> Iterator[M]:
        """Yield the messages that are complete now. Raises InvalidPipeMessageError at the first invalid one."""
        self._buffer += content
        while len(self._buffer) >= LENGTH.size:
            (size,) = LENGTH.unpack_from(self._buffer)
            if size > FRAME_BYTES_MAX:
                raise InvalidPipeMessageError(
                    f"a frame of {size} bytes is too large for the pipe between the control and raft processes"
                )
            end = LENGTH.size + size
            if len(self._buffer) < end:
                return
            content = bytes(memoryview(self._buffer)[LENGTH.size : end])
            del self._buffer[:end]
            yield decode_message(content, self._table)


class SnapshotAssembler:
    """Joins the parts of one kind of snapshot."""

    def __init__(self) -> None:
        self._version = -1
        self._parts: list[bytes] = []
        self._size = 0

    def feed(self, part: SnapshotChunk) -> bytes | None:
        """Return the snapshot once it is complete.

        Raises InvalidPipeMessageError if too large or mixed with another.
        """
        if not self._parts:
            self._version = part.version
        self._size += len(part.part)
        if part.version != self._version or self._size > STATE_BYTES_MAX:
            raise InvalidPipeMessageError(
                "invalid snapshot between the control and raft processes: the snapshot parts do not match"
            )
        self._parts.append(part.part)
        if not part.last:
            return None
        snapshot = b"".join(self._parts)
        self._parts = []
        self._size = 0
        return snapshot


def encode_message(message: Message) -> bytes:
    """Encode a message as a frame."""
    packed = msgspec.msgpack.encode((CODES[type(message)], message))
    if len(packed) > FRAME_BYTES_MAX:
        raise InvalidPipeMessageError(
            f"{type(message).__name__} of {len(packed)} bytes is too large; the maximum is {FRAME_BYTES_MAX}"
        )
    return LENGTH.pack(len(packed)) + packed


def decode_message[M](content: bytes, table: Sequence[type[M]]) -> M:
    """Decode the content of a frame. Raises InvalidPipeMessageError unless it is a message of that direction."""
    try:
        code, message = msgspec.msgpack.decode(content, type=tuple[Annotated[int, msgspec.Meta(ge=0)], msgspec.Raw])
        return msgspec.msgpack.decode(message, type=table[code])
    except (ValueError, IndexError, RecursionError) as error:
        raise InvalidPipeMessageError(
            f"received an invalid record on the pipe between the control and raft processes: {error}"[:200]
        ) from None


def split_snapshot[P](make: Callable[[int, bytes, bool], P], version: int, snapshot: bytes) -> Iterator[P]:
    """Split a snapshot into parts, at least one."""
    starts = range(0, max(1, len(snapshot)), PART_BYTES)
    for start in starts:
        yield make(version, snapshot[start : start + PART_BYTES], start == starts[-1])


def split_committed(applied: PayloadsCommitted) -> Iterator[PayloadsCommitted]:
    """Split applied payloads into messages that fit a frame."""
    payloads: list[bytes] = []
    version = applied.version
    size = 0
    for payload in applied.bodies:
        if payloads and size + len(payload) > PAYLOADS_BYTES_MAX:
            yield PayloadsCommitted(version, tuple(payloads))
            version = version + len(payloads)
            payloads = []
            size = 0
        payloads.append(payload)
        size += len(payload)
    if payloads:
        yield PayloadsCommitted(version, tuple(payloads))
