"""The responses of a voter to nodes that follow its state, as msgpack: records, or a part of a snapshot. Pure.

A response is one of these lists:

    [RECORDS, version of the first record, records]
    [SNAPSHOT, version of the snapshot, its total size in bytes, offset of this part, the part]
    [COMPRESSED, one of the above compressed with zlib]      if that is shorter

Invalid or oversized data raises ValueError.
"""

import zlib
from dataclasses import dataclass

from managers.log.log_format import RECORD_BYTES_MAX, SNAPSHOT_BYTES_MAX
from p2p.consensus.raft.log_codec import expect_bytes, pack_msgpack, unpack_msgpack

CONTENT_BYTES_MAX = 4 << 20  # size limit of the records, or the snapshot part, in one response
SPARE_BYTES = RECORD_BYTES_MAX + (64 << 10)  # room for one record beyond the limit, and for the encoding
RESPONSE_BYTES_MAX = CONTENT_BYTES_MAX + SPARE_BYTES  # longest response that a non-voter accepts
STATE_BYTES_MAX = SNAPSHOT_BYTES_MAX
RECORDS_MAX = 100_000  # most records in one response
VERSION_MAX = (1 << 62) - 1
RECORDS = 1
SNAPSHOT = 2
COMPRESSED = 3


@dataclass(frozen=True, slots=True)
class RecordBatch:
    """Consecutive log records. The batch is empty if nothing is new."""

    first: int  # version of the first record, or of the next one when there are none
    payloads: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class WatchSnapshotChunk:
    """A part of a snapshot of the state at a version."""

    version: int
    total: int  # size of the whole snapshot
    offset: int
    content: bytes


def encode_response(response: RecordBatch | WatchSnapshotChunk) -> bytes:
    """Encode a response."""
    if isinstance(response, RecordBatch):
        return pack_msgpack([RECORDS, response.first, response.payloads])
    return pack_msgpack([SNAPSHOT, response.version, response.total, response.offset, response.content])


def compress_response(content: bytes) -> bytes:
    """Compress an encoded response, unless that would make it longer."""
    compressed = pack_msgpack([COMPRESSED, zlib.compress(content)])
    return min(content, compressed, key=len)


def decode_response(content: bytes) -> RecordBatch | WatchSnapshotChunk:
    """Decode a response."""
    if len(content) > RESPONSE_BYTES_MAX:
        raise ValueError("the voter's response exceeds the size limit")
    fields = unpack_msgpack(content)
    match fields:
        case [kind, bytes() as compressed] if kind == COMPRESSED:
            fields = unpack_msgpack(_decompress(compressed))

    match fields:
        case [kind, first, list() as payloads] if kind == RECORDS and len(payloads) <= RECORDS_MAX:
            return RecordBatch(
                _expect_uint(first), tuple(expect_bytes(payload, RECORD_BYTES_MAX) for payload in payloads)
            )
        case [kind, version, total, offset, chunk] if kind == SNAPSHOT:
            position = _expect_uint(version), _expect_uint(total), _expect_uint(offset)
            part = WatchSnapshotChunk(*position, expect_bytes(chunk, CONTENT_BYTES_MAX))
            if part.total > STATE_BYTES_MAX or part.offset + len(part.content) > part.total:
                raise ValueError("invalid response: the snapshot is too large, or a part extends past its end")
            return part
        case _:
            raise ValueError("invalid response: it contains neither log records nor a snapshot")


def _decompress(compressed: bytes) -> bytes:
    stream = zlib.decompressobj()
    try:
        content = stream.decompress(compressed, RESPONSE_BYTES_MAX)
    except zlib.error as error:
        raise ValueError(f"invalid response: it cannot be decompressed ({error})") from error
    if not stream.eof:
        raise ValueError("invalid response: its compressed content is incomplete or too large")
    return content


def _expect_uint(value: object) -> int:
    if type(value) is not int or not 0 <= value <= VERSION_MAX:
        raise ValueError("expected a number")
    return value
