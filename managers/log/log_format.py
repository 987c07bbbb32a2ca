"""Encodes and decodes log files and snapshots (docs/formats/log.md); pure functions without file access.

Records that are appended together form one frame with common checksums, so they are all valid or all lost. Checksums
are keyed with a random salt per file, and that of a frame's header also covers its offset. So no record can contain
bytes that pass for a frame, and the reader can tell whether a valid frame follows a damaged spot.
"""

import struct
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from hashlib import blake2b

from ringrift_core.errors import InvalidArgumentError, PreconditionError, StorageError

LOG_MAGIC = b"RINGLOG\n"
SNAPSHOT_MAGIC = b"RINGSNP\n"
VERSIONS = {LOG_MAGIC: 5, SNAPSHOT_MAGIC: 1}  # that of log files follows the schema of the commands in them
# Magic, version, salt, and the number of a log file's first record or a snapshot's last.
HEADER = struct.Struct("<8sI16sQ")
FRAME_MAGIC = b"\xf1RRF"
FRAME = struct.Struct("<4sIIQ8s")  # magic, records, payload bytes, number of the first record, payload checksum
LENGTH = struct.Struct("<I")  # before each record of a payload
SIZE = struct.Struct("<Q8s")  # payload bytes of a snapshot, their checksum
OFFSET = struct.Struct("<Q")  # a frame's offset in its file, which is checksummed but not stored
SALT_BYTES = 16
CHECKSUM_BYTES = 8  # damage goes unnoticed once in 2^64 cases
RECORD_BYTES_MAX = 1 << 20  # a record is a command; bulk data is sent as blobs
FRAME_BYTES_MAX = 4 << 20  # largest payload of a frame, which bounds how much one fsync has to write
LOG_BYTES_MAX = 1 << 28  # largest log file, since each is read into memory as a whole
SNAPSHOT_BYTES_MAX = 1 << 28
HEADER_BYTES = HEADER.size + CHECKSUM_BYTES
FRAME_HEADER_BYTES = FRAME.size + CHECKSUM_BYTES
REPAIR_HINT = "restore the folder from a backup, or move it aside to start without its contents"


class DamagedLogError(StorageError):
    """A log cannot be read. `damage` is the message without its advice."""

    def __init__(self, damage: str) -> None:
        super().__init__(f"{damage}; {REPAIR_HINT}")
        self.damage = damage


@dataclass(frozen=True, slots=True)
class LogFrame:
    """Records that were appended together, and their offsets in the file."""

    first: int
    records: tuple[bytes, ...]
    start: int
    end: int

    @property
    def last_number(self) -> int:
        """Number of the last record."""
        return self.first + len(self.records) - 1


@dataclass(frozen=True, slots=True)
class DecodedLogFile:
    """The valid part of a log file."""

    first: int
    salt: bytes
    frames: tuple[LogFrame, ...]
    frame_after_damage: int | None  # offset of a valid frame header after a damaged spot, if any
    version: int

    @property
    def last_number(self) -> int:
        """Number of the last valid record; `first - 1` when there is none."""
        return self.frames[-1].last_number if self.frames else self.first - 1

    @property
    def valid_bytes(self) -> int:
        """Size of the valid part, in bytes."""
        return self.frames[-1].end if self.frames else HEADER_BYTES


def encode_header(magic: bytes, salt: bytes, number: int) -> bytes:
    """Encode the header of a log file or snapshot."""
    fields = HEADER.pack(magic, VERSIONS[magic], salt, number)
    return fields + _checksum(b"", fields)


def encode_frame(salt: bytes, at: int, first: int, records: Sequence[bytes]) -> bytes:
    """Encode records as one frame for offset `at`; InvalidArgumentError when one, or all together, are too large."""
    assert records
    if (longest := max(map(len, records))) > RECORD_BYTES_MAX:
        raise InvalidArgumentError(
            f"a record of {longest} bytes is too large; the log accepts at most {RECORD_BYTES_MAX}"
        )
    payload = b"".join(part for record in records for part in (LENGTH.pack(len(record)), record))
    if len(payload) > FRAME_BYTES_MAX:
        raise InvalidArgumentError(
            f"{len(records)} log records totaling {len(payload)} bytes are too large; at most {FRAME_BYTES_MAX} "
            "bytes can be appended at once"
        )
    fields = FRAME.pack(FRAME_MAGIC, len(records), len(payload), first, _checksum(salt, payload))
    return fields + _header_checksum(salt, fields, at) + payload


def encode_snapshot(salt: bytes, number: int, state: bytes) -> bytes:
    """Encode a snapshot of the state after record `number`; PreconditionError when it is too large."""
    if len(state) > SNAPSHOT_BYTES_MAX:
        raise PreconditionError(
            f"the state is too large to save ({len(state)} bytes); a snapshot can hold at most "
            f"{SNAPSHOT_BYTES_MAX} bytes"
        )
    return encode_header(SNAPSHOT_MAGIC, salt, number) + SIZE.pack(len(state), _checksum(salt, state)) + state


def decode_snapshot(content: bytes, number: int, name: str) -> bytes:
    """Decode the state in a snapshot; StorageError, whose text begins with `name`, when anything in it is damaged."""
    salt, _ = _decode_header(content, SNAPSHOT_MAGIC, number, name)
    start = HEADER_BYTES + SIZE.size
    state = content[start:]
    if len(content) < start or SIZE.unpack_from(content, HEADER_BYTES) != (len(state), _checksum(salt, state)):
        raise DamagedLogError(f"{name}: damaged")
    return state


def decode_log(content: bytes, first: int, name: str) -> DecodedLogFile:
    """Decode a log file up to its first invalid frame; StorageError for a damaged header or a missing record."""
    salt, version = _decode_header(content, LOG_MAGIC, first, name)
    frames: list[LogFrame] = []
    number = first
    offset = HEADER_BYTES
    while frame := _decode_frame(content, salt, offset):
        if frame.first != number:
            raise DamagedLogError(f"{name}: record {number} is missing, found record {frame.first} instead")
        frames.append(frame)
        number = frame.last_number + 1
        offset = frame.end
    frame_after_damage = next(_find_frame_headers(content, salt, offset + 1), None)
    return DecodedLogFile(first, salt, tuple(frames), frame_after_damage, version)


def _decode_header(content: bytes, magic: bytes, number: int, name: str) -> tuple[bytes, int]:
    """Check a file's header, which must contain `number`, and return its salt and version."""
    fields = content[: HEADER.size]
    digest = content[HEADER.size : HEADER_BYTES]
    if len(content) < HEADER_BYTES or not content.startswith(magic) or digest != _checksum(b"", fields):
        raise DamagedLogError(f"{name}: damaged, or not a file of this log")
    _, version, salt, stored_number = HEADER.unpack(fields)
    newest = VERSIONS[magic]
    if not 1 <= version <= newest:
        raise StorageError(
            f"{name} has format version {version}, but this program reads version {newest}: use the program "
            "that wrote it"
        )
    if stored_number != number:
        raise DamagedLogError(
            f"{name} was written for record {stored_number} of the log, but its name gives another number"
        )
    return bytes(salt), version


def _decode_frame(content: bytes, salt: bytes, at: int) -> LogFrame | None:
    if not _is_valid_header(content, salt, at):
        return None
    _, count, size, first, digest = FRAME.unpack_from(content, at)
    start = at + FRAME_HEADER_BYTES
    payload = content[start : start + size]
    if len(payload) != size or _checksum(salt, payload) != digest:
        return None

    records = []
    cursor = 0
    for _ in range(count):
        (length,) = LENGTH.unpack_from(payload, cursor)
        cursor += LENGTH.size + length
        records.append(payload[cursor - length : cursor])
    return LogFrame(first, tuple(records), at, start + size)


def _find_frame_headers(content: bytes, salt: bytes, start: int) -> Iterator[int]:
    """Offsets of valid frame headers from `start` on. A frame is only written once all frames before it are durable."""
    offset = content.find(FRAME_MAGIC, start)
    while offset >= 0:
        if _is_valid_header(content, salt, offset):
            yield offset
        offset = content.find(FRAME_MAGIC, offset + 1)


def _is_valid_header(content: bytes, salt: bytes, at: int) -> bool:
    fields = content[at : at + FRAME.size]
    digest = content[at + FRAME.size : at + FRAME_HEADER_BYTES]
    is_complete = len(digest) == CHECKSUM_BYTES
    return is_complete and fields.startswith(FRAME_MAGIC) and digest == _header_checksum(salt, fields, at)


def _header_checksum(salt: bytes, fields: bytes, at: int) -> bytes:
    return _checksum(salt, fields + OFFSET.pack(at))


def _checksum(salt: bytes, content: bytes) -> bytes:
    return blake2b(content, digest_size=CHECKSUM_BYTES, key=salt).digest()
