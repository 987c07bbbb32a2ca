"""Reads a log folder back: finds the newest readable snapshot and the records after it, and detects damage.

Only the end of the newest log file may be incomplete, after a crash; anything else is damage. This holds because a log
file is created only once all earlier records are durable, and a frame is written only once all bytes before it are.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from itertools import pairwise

from managers.log import log_format
from managers.log.disk import LogFolderProtocol
from managers.log.log_format import DamagedLogError
from ringrift_core.errors import StorageError

LOG = "log"
SNAPSHOT = "snapshot"
NAME = re.compile(r"(log|snapshot)-([0-9]{20})")


@dataclass(frozen=True, slots=True)
class LastSegment:
    """The newest log file, which records are appended to."""

    content: log_format.DecodedLogFile
    last_frame: bytes
    size: int  # in bytes, including an incomplete end


@dataclass(frozen=True, slots=True)
class LogFolderContent:
    """The content of a log folder."""

    number: int  # number of the last record in the snapshot, or 0 without a snapshot
    snapshot: bytes | None
    records: tuple[bytes, ...]  # the records after the snapshot
    damaged: tuple[str, ...]  # newer snapshots that cannot be read; no record is lost by that
    firsts: tuple[int, ...]  # number of the first record of each log file
    tail: LastSegment


def file_name(kind: str, number: int) -> str:
    """The name of a log file by its first record, or of a snapshot by its last."""
    return f"{kind}-{number:020d}"


def parse_file_numbers(names: Iterable[str], kind: str) -> list[int]:
    """The numbers in the names of a kind of files, ascending; other files are ignored."""
    matches = (NAME.fullmatch(name) for name in names)
    return sorted(int(match[2]) for match in matches if match and match[1] == kind)


def read_snapshot(files: LogFolderProtocol, number: int) -> bytes:
    """Read the state in a snapshot; StorageError when anything in it is damaged."""
    name = file_name(SNAPSHOT, number)
    content = _read_file(files, name, log_format.SNAPSHOT_BYTES_MAX + (1 << 10))
    return log_format.decode_snapshot(content, number, f"{files.where}/{name}")


def read_log_folder(files: LogFolderProtocol) -> LogFolderContent | None:
    """Read all acknowledged records. Return None if there is no log, and raise StorageError if it is damaged."""
    names = files.names()
    firsts = parse_file_numbers(names, LOG)
    snapshots = parse_file_numbers(names, SNAPSHOT)
    if not firsts and not snapshots:
        return None

    # Begin with the log file that holds the first record after the snapshot.
    number, snapshot, damaged = _read_newest_snapshot(files, snapshots)
    start = max((first for first in firsts if first <= number + 1), default=None)
    if start is None:
        raise DamagedLogError("; ".join([f"{files.where}: no log file contains record {number + 1}", *damaged]))

    records: list[bytes] = []
    chain = [first for first in firsts if first >= start]
    for first, successor in pairwise(chain):
        records += _records_after(number, _read_segment(files, first, successor))
    tail = _read_segment(files, chain[-1], None)
    records += _records_after(number, tail)
    if (last := tail.content.last_number) < number:
        raise DamagedLogError(f"{files.where}: the log ends at record {last}, before the snapshot at record {number}")
    return LogFolderContent(number, snapshot, tuple(records), tuple(damaged), tuple(firsts), tail)


def _read_newest_snapshot(files: LogFolderProtocol, snapshots: list[int]) -> tuple[int, bytes | None, list[str]]:
    """Number and state of the newest readable snapshot, and the errors of newer ones."""
    damaged: list[str] = []
    for number in reversed(snapshots):
        try:
            return number, read_snapshot(files, number), damaged
        except StorageError as error:
            damaged.append(error.damage if isinstance(error, DamagedLogError) else str(error))
    return 0, None, damaged


def _read_segment(files: LogFolderProtocol, first: int, successor: int | None) -> LastSegment:
    """Read a log file; StorageError unless its records reach up to those of the `successor` file."""
    name = file_name(LOG, first)
    content = _read_file(files, name, log_format.LOG_BYTES_MAX)
    log = log_format.decode_log(content, first, f"{files.where}/{name}")
    if log.frame_after_damage is not None or (successor is not None and log.last_number != successor - 1):
        raise DamagedLogError(f"{files.where}/{name}: damaged after record {log.last_number}")
    last_frame = content[log.frames[-1].start : log.frames[-1].end] if log.frames else b""
    return LastSegment(log, last_frame, len(content))


def _records_after(number: int, log: LastSegment) -> list[bytes]:
    return [record for frame in log.content.frames for record in frame.records[max(0, number + 1 - frame.first) :]]


def _read_file(files: LogFolderProtocol, name: str, size_max: int) -> bytes:
    try:
        content = files.read(name, size_max)
    except OSError as error:
        raise DamagedLogError(f"{files.where}/{name}: cannot be read ({error.strerror})") from error
    if len(content) > size_max:
        raise DamagedLogError(f"{files.where}/{name}: larger than the maximum of {size_max} bytes")
    return content
