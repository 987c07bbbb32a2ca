"""Frames between neighbours: a msgpack array of the message's number and its fields, at most FRAME_BYTES_MAX.

Who sent a frame is known from its connection, so frames carry neither a sender nor a signature; records do.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

import msgspec

from p2p.gossip.member_record import (
    NODE_BYTES_MAX,
    RECORD_BYTES_MAX,
    FrameError,
    MemberStatus,
    RecordVersion,
    expect_bool,
    expect_bytes,
    expect_enum,
    expect_str,
    expect_uint,
    unpack_array,
)
from p2p.gossip.neighbour_rings import POSITION_MAX, first_ring_position

FRAME_BYTES_MAX = 1200
HEADER_BYTES = 32  # room in a frame for everything but the items of its list
SUSPECTERS_MAX = 8
BUCKETS = 64  # the number of digests in a `BucketDigests`
BUCKET_BYTES = 8


class Ping(NamedTuple):
    """Checks that the receiver is alive. Like the ack, it has a digest over all members that the sender knows."""

    number: int
    digest: int


class Ack(NamedTuple):
    """Acknowledges a ping."""

    number: int
    digest: int


class PingReq(NamedTuple):
    """Asks the receiver to probe the member `target`."""

    number: int
    target: str


class PingReqResult(NamedTuple):
    """The response to a `PingReq`: whether the probed member sent an ack."""

    number: int
    reached: bool


class MemberUpdate(NamedTuple):
    """A member's status and record, as the sender knows them."""

    node: str
    identity: RecordVersion
    status: MemberStatus
    suspecters: tuple[int, ...]  # the first-ring positions of the members that suspect it
    age_s: int  # the time since it died or left
    record: bytes  # the signed record; empty if the receiver should have it already


class UpdateBatch(NamedTuple):
    """Changes of members: new ones, or older ones that the receiver was found to lack."""

    updates: tuple[MemberUpdate, ...]


class BucketDigests(NamedTuple):
    """One digest for each of BUCKETS equal parts of the first ring; 0 for an empty one."""

    buckets: tuple[int, ...]


class MemberVersion(NamedTuple):
    """Identifies the latest record of a member that the sender has."""

    node: str
    identity: RecordVersion
    dead: bool


class MemberVersionsInRange(NamedTuple):
    """All members that the sender knows from `low` to `high` on the first ring.

    If low > high, the message covers no range, and lists the members whose newer records the sender requests.
    """

    low: int
    high: int
    versions: tuple[MemberVersion, ...]


type Message = Ping | Ack | PingReq | PingReqResult | UpdateBatch | BucketDigests | MemberVersionsInRange
# The numbers of the message types.
CODES: dict[type, int] = {Ping: 0, Ack: 1, PingReq: 2, PingReqResult: 3}
UPDATES = 4
SUMMARY = 5
VERSIONS = 6
SHORT_ARRAY = 0x90  # msgpack's marker of an array of up to 15 items, to which their count is added
LONG_ARRAY = b"\xdc"  # msgpack's marker of an array whose count follows in 2 bytes


def encode_flat_message(message: Ping | Ack | PingReq | PingReqResult) -> bytes:
    """Encode a message without a list."""
    return msgspec.msgpack.encode((CODES[type(message)], *message))


def encode_bucket_digests(buckets: Iterable[int]) -> bytes:
    """Encode a `BucketDigests`."""
    return msgspec.msgpack.encode((SUMMARY, b"".join(bucket.to_bytes(BUCKET_BYTES) for bucket in buckets)))


def encode_updates(updates: Iterable[MemberUpdate]) -> Iterator[bytes]:
    """Encode `UpdateBatch` in as many frames as it takes."""
    packed = (msgspec.msgpack.encode((node, *identity, *other_fields)) for node, identity, *other_fields in updates)
    for items in _split_into_frames(packed):
        yield _encode_list_frame(UPDATES, (), items)


def encode_versions(low: int, high: int, versions: Sequence[MemberVersion]) -> Iterator[bytes]:
    """Encode `MemberVersionsInRange`s in frames that together cover the range.

    `versions` are in first-ring order.
    """
    start = low
    sent = 0
    packed = (msgspec.msgpack.encode((version.node, *version.identity, version.dead)) for version in versions)
    for items in _split_into_frames(packed):
        sent += len(items)
        # A frame's range ends just before the first member of the next frame.
        end = first_ring_position(versions[sent].node) - 1 if low <= high and sent < len(versions) else high
        yield _encode_list_frame(VERSIONS, (start, end), items)
        start = end + 1 if low <= high else low
    if not versions:
        yield _encode_list_frame(VERSIONS, (low, high), ())


def _split_into_frames(packed: Iterable[bytes]) -> Iterator[Sequence[bytes]]:
    items: list[bytes] = []
    size = HEADER_BYTES
    for item in packed:
        if items and size + len(item) > FRAME_BYTES_MAX:
            yield items
            items = []
            size = HEADER_BYTES
        items.append(item)
        size += len(item)
    if items:
        yield items


def _encode_list_frame(code: int, fields: Sequence[int], items: Sequence[bytes]) -> bytes:
    """Encode a message whose last field is an array of encoded items."""
    header = bytes((SHORT_ARRAY + len(fields) + 2, code)) + b"".join(map(msgspec.msgpack.encode, fields))
    return header + LONG_ARRAY + len(items).to_bytes(2) + b"".join(items)


def decode_frame(frame: bytes) -> Message:
    """Decode a frame from another node.

    Raises FrameError if it is invalid.
    """
    if len(frame) > FRAME_BYTES_MAX:
        raise FrameError(f"a gossip frame of {len(frame)} bytes exceeds the size limit")
    match unpack_array(frame):
        case (code, number, digest) if code == CODES[Ping]:
            return Ping(expect_uint(number), expect_uint(digest, POSITION_MAX))
        case (code, number, digest) if code == CODES[Ack]:
            return Ack(expect_uint(number), expect_uint(digest, POSITION_MAX))
        case (code, number, target) if code == CODES[PingReq]:
            return PingReq(expect_uint(number), expect_str(target, NODE_BYTES_MAX))
        case (code, number, reached) if code == CODES[PingReqResult]:
            return PingReqResult(expect_uint(number), expect_bool(reached))
        case (code, list(updates)) if code == UPDATES:
            return UpdateBatch(tuple(map(_decode_update, updates)))
        case (code, bytes(packed)) if code == SUMMARY and len(packed) == BUCKETS * BUCKET_BYTES:
            starts = range(0, len(packed), BUCKET_BYTES)
            return BucketDigests(tuple(int.from_bytes(packed[start : start + BUCKET_BYTES]) for start in starts))
        case (code, low, high, list(versions)) if code == VERSIONS:
            bounds = expect_uint(low, POSITION_MAX), expect_uint(high, POSITION_MAX)
            return MemberVersionsInRange(*bounds, tuple(map(_decode_version, versions)))
    raise FrameError("unknown message kind")


def _decode_update(fields: object) -> MemberUpdate:
    match fields:
        case (node, epoch, incarnation, status, list(suspecters), age_s, record) if len(suspecters) <= SUSPECTERS_MAX:
            return MemberUpdate(
                expect_str(node, NODE_BYTES_MAX),
                RecordVersion(expect_uint(epoch), expect_uint(incarnation)),
                expect_enum(MemberStatus, status),
                tuple(expect_uint(position, POSITION_MAX) for position in suspecters),
                expect_uint(age_s),
                expect_bytes(record, RECORD_BYTES_MAX),
            )
    raise FrameError("expected a rumour")


def _decode_version(fields: object) -> MemberVersion:
    match fields:
        case (node, epoch, incarnation, dead):
            name = expect_str(node, NODE_BYTES_MAX)
            return MemberVersion(name, RecordVersion(expect_uint(epoch), expect_uint(incarnation)), expect_bool(dead))
    raise FrameError("expected a version")
