"""The durable log of one node: records (bytes), numbered from 1, and snapshots of the state that they lead to.

Records survive a kill and a power cut once `append` has returned, and `recover` reads them back in order
(docs/design/state.md, file format: docs/formats/log.md). For one thread at a time; every call may block on the disk.
"""

import errno
import secrets
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from itertools import pairwise

from managers.log import log_format, log_recovery
from managers.log.disk import LogFileProtocol, LogFolderProtocol
from managers.log.log_recovery import LOG, SNAPSHOT, file_name, parse_file_numbers
from ringrift_core.errors import StorageError
from ringrift_core.storage import ADVICE, TEMP_PREFIX

DISK_FULL = frozenset({errno.ENOSPC, errno.EDQUOT})  # network and copy-on-write file systems report it in the fsync
SLICE_BYTES = 4 << 20  # a snapshot is written and flushed in steps of this size
FILES_MAX = 64  # a snapshot is due after this many log files; every start adds one


@dataclass(frozen=True, slots=True)
class RecoveredLog:
    """What a log held when it was opened."""

    number: int  # number of the last record in the snapshot, or 0 without a snapshot
    snapshot: bytes | None
    records: tuple[bytes, ...]  # the records after the snapshot, in order
    damaged: tuple[str, ...]  # newer snapshots that cannot be read; an older one and its records replace them


@dataclass(slots=True)
class LogSegment:
    """The log file that records are appended to."""

    name: str
    file: LogFileProtocol
    salt: bytes
    end: int = log_format.HEADER_BYTES  # size of the valid part, in bytes


class DurableLog:
    """A log in its own folder. The constructor does no I/O; `recover` opens the log, `close` closes it."""

    def __init__(self, files: LogFolderProtocol, random_bytes: Callable[[int], bytes] = secrets.token_bytes) -> None:
        self._files = files
        self._new_salt = partial(random_bytes, log_format.SALT_BYTES)
        self._segment: LogSegment | None = None
        self._unusable_reason = "is not open"
        self._awaits_space = False  # an append has failed on a full disk, and is not undone yet
        self._last = 0
        self._snapshot = 0  # number of the newest snapshot that is known to be readable
        self._firsts: list[int] = []  # number of the first record of each log file
        self._bytes = 0  # bytes that were appended since the snapshot
        self._damaged = False

    @property
    def last(self) -> int:
        """Number of the last durable record, 0 when there is none."""
        return self._last

    def recover(self) -> RecoveredLog:
        """Open the log and read it back. An incomplete last write, which was never acknowledged, is cut off.

        Raises StorageError if another process uses the log, if acknowledged records are damaged, or if the disk fails.
        The folder is then left as it is.
        """
        assert self._segment is None
        self._files.lock()
        try:
            with self._as_storage_errors():
                return self._recover()
        except BaseException:
            self._close_and_unlock()
            raise

    def append(self, bodies: Sequence[bytes]) -> int:
        """Make records durable, all or none, by one write and one fsync. Return the number of the last.

        Raises InvalidArgumentError if they are too large, and StorageError if the disk fails. After a failed write they
        are not in the log and never will be. After a failed fsync they may or may not be, and the log accepts nothing
        more until it is opened again. If the cause is a full disk, the log recovers as soon as there is space.
        """
        segment = self._current_segment()
        frame = log_format.encode_frame(segment.salt, segment.end, self._last + 1, bodies)
        if segment.end + len(frame) > log_format.LOG_BYTES_MAX:
            raise StorageError(
                "the log is full because no snapshot could be written; check the disk", path=self._files.where
            )

        with self._as_storage_errors():
            try:
                segment.file.write(segment.end, frame)
            except OSError:
                self._undo_failed_write(segment)
                raise
            try:
                self._sync(segment.file.sync)
            except OSError as error:
                self._awaits_space = error.errno in DISK_FULL
                raise

        segment.end += len(frame)
        self._bytes += len(frame)
        self._last += len(bodies)
        return self._last

    def wants_compaction(self, records: int, size_bytes: int) -> bool:
        """Whether a snapshot is due: enough records, bytes or log files since the last one, or a damaged newer one."""
        file_count = len([first for first in self._firsts if first > self._snapshot])
        is_large = self._last - self._snapshot >= records or self._bytes >= size_bytes
        return self._last > self._snapshot and (is_large or file_count > FILES_MAX or self._damaged)

    def compact(self, state: bytes) -> None:
        """Write a snapshot of the state after the last record and delete older files; see `compaction`."""
        for _ in self.compaction(self._last, lambda: state):
            pass

    def compaction(self, number: int, dump: Callable[[], bytes]) -> Generator[None]:
        """Write a snapshot of the state after record `number`, step by step; records may be appended between steps.

        The previous snapshot and the records after it are kept. StorageError when the disk fails, PreconditionError
        when the state is too large; the log stays usable after either, unless an fsync failed.
        """
        segment = self._current_segment()
        assert self._snapshot < number <= self._last
        compacted_bytes = self._bytes
        with self._as_storage_errors():
            if segment.end > log_format.HEADER_BYTES:
                self._start_segment()
                yield
            content = log_format.encode_snapshot(self._new_salt(), number, dump())
            yield
            file = self._create_temp_file(file_name(SNAPSHOT, number))
            yield from self._write_atomically(file, file_name(SNAPSHOT, number), content)
            self._close_file(file)

        # Read the snapshot back before deleting what it replaces.
        log_recovery.read_snapshot(self._files, number)
        previous = self._snapshot
        self._snapshot = number
        self._bytes -= compacted_bytes
        self._damaged = False
        self._delete_old_files(previous)

    def close(self) -> None:
        """Close the log. Idempotent.

        Begins a new log file first, whose name shows where the last one must end, so that later damage there is found.
        """
        if self._segment is not None and not self._unusable_reason and self._segment.end > log_format.HEADER_BYTES:
            with suppress(OSError):  # all records are durable even without the new file
                self._start_segment()
        self._close_and_unlock()

    def _recover(self) -> RecoveredLog:
        stored = log_recovery.read_log_folder(self._files)
        for name in self._files.names():
            if name.startswith(TEMP_PREFIX):
                self._files.remove(name)
        if stored is None:
            # The folder has no log yet, so start an empty one.
            self._last = 0
            self._snapshot = 0
            self._firsts = []
            self._bytes = 0
            self._damaged = False
            self._unusable_reason = ""
            self._start_segment()
            return RecoveredLog(0, None, (), ())

        self._last = stored.tail.content.last_number
        self._snapshot = stored.number
        self._firsts = list(stored.firsts)
        self._bytes = sum(map(len, stored.records))
        self._damaged = bool(stored.damaged)
        self._resync_last_segment(stored)
        return RecoveredLog(stored.number, stored.snapshot, stored.records, stored.damaged)

    def _resync_last_segment(self, stored: log_recovery.LogFolderContent) -> None:
        """Make the records that were read durable: without a successful fsync they may only be in the kernel's memory.

        This can only concern the last frame. It is written again in place, because the kernel marks pages as clean even
        when their fsync failed, so another fsync alone would not write them. A crash in between changes nothing.
        """
        content = stored.tail.content
        name = file_name(LOG, content.first)
        self._segment = segment = LogSegment(name, self._files.open(name), content.salt, content.valid_bytes)
        self._unusable_reason = ""
        if stored.tail.size > content.valid_bytes:
            segment.file.truncate(content.valid_bytes)
        segment.file.write(content.valid_bytes - len(stored.tail.last_frame), stored.tail.last_frame)
        self._sync(segment.file.sync)
        self._sync(self._files.sync_folder)
        if content.frames or content.version != log_format.VERSIONS[log_format.LOG_MAGIC]:
            self._start_segment()

    def _start_segment(self) -> None:
        """Continue in a new log file, which replaces an empty one. Its name implies that all records are durable."""
        first = self._last + 1
        name = file_name(LOG, first)
        salt = self._new_salt()
        file = self._create_temp_file(name)
        header = log_format.encode_header(log_format.LOG_MAGIC, salt, first)
        for _ in self._write_atomically(file, name, header):
            pass
        if self._segment is not None:
            self._close_file(self._segment.file)
        self._segment = LogSegment(name, file, salt)
        if first not in self._firsts:
            self._firsts.append(first)

    def _create_temp_file(self, name: str) -> LogFileProtocol:
        with suppress(FileNotFoundError):
            self._files.remove(TEMP_PREFIX + name)
        return self._files.create(TEMP_PREFIX + name)

    def _write_atomically(self, file: LogFileProtocol, name: str, content: bytes) -> Iterator[None]:
        """Fill a temporary file slice by slice and rename it, so that it durably exists completely or not at all.

        The file stays open: once a new log file has its name, records may only be appended there, and opening it again
        could fail.
        """
        try:
            for start in range(0, len(content), SLICE_BYTES):
                file.write(start, content[start : start + SLICE_BYTES])
                self._sync(file.sync)
                yield
                self._check_usable()
            self._files.rename(TEMP_PREFIX + name, name)
            self._sync(self._files.sync_folder)
        except BaseException:
            self._close_file(file)
            with suppress(OSError):
                self._files.remove(TEMP_PREFIX + name)
            raise

    def _delete_old_files(self, previous: int) -> None:
        """Delete files that neither the newest snapshot nor the previous one needs."""
        first_records = self._firsts
        # A log file is obsolete if the previous snapshot covers all its records.
        obsolete = {first for first, successor in pairwise(first_records) if successor <= previous + 1}
        self._firsts = [first for first in first_records if first not in obsolete]
        with suppress(OSError):  # leftover files do no harm; the next compaction tries again
            names = self._files.names()
            for number in parse_file_numbers(names, SNAPSHOT):
                if number not in {previous, self._snapshot}:
                    self._files.remove(file_name(SNAPSHOT, number))
            for first in parse_file_numbers(names, LOG):
                if first < self._firsts[0]:
                    self._files.remove(file_name(LOG, first))

    def _undo_failed_write(self, segment: LogSegment) -> None:
        """Cut off a failed write, so that it is never read back; if that fails, accept nothing more."""
        try:
            segment.file.truncate(segment.end)
            segment.file.sync()
        except OSError as error:
            self._unusable_reason = "a failed write to the log could not be undone; close and reopen the log"
            self._awaits_space = error.errno in DISK_FULL

    def _sync(self, sync: Callable[[], None]) -> None:
        """Run an fsync. After a failure accept nothing more: no later fsync can tell what is on the disk."""
        try:
            sync()
        except OSError:
            self._unusable_reason = (
                "the log had a failed fsync, so recent writes may not be saved; check the disk, then close and "
                "reopen the log"
            )
            raise

    def _current_segment(self) -> LogSegment:
        self._check_usable()
        assert self._segment is not None
        return self._segment

    def _check_usable(self) -> None:
        if self._awaits_space and self._segment is not None:
            # Only the last write is in doubt, and nobody has relied on it, so cutting it off makes the log sound again.
            with self._as_storage_errors():
                self._segment.file.truncate(self._segment.end)
                self._segment.file.sync()
            self._awaits_space = False
            self._unusable_reason = ""
        if self._unusable_reason:
            raise StorageError(self._unusable_reason, path=self._files.where)

    def _close_and_unlock(self) -> None:
        if self._segment is not None:
            self._close_file(self._segment.file)
        self._segment = None
        self._unusable_reason = "is not open"
        self._awaits_space = False
        self._files.unlock()

    def _close_file(self, file: LogFileProtocol) -> None:
        with suppress(OSError):  # everything that must be durable was synced before
            file.close()

    @contextmanager
    def _as_storage_errors(self) -> Iterator[None]:
        """Turn an OSError into a StorageError that says what to do."""
        try:
            yield
        except OSError as error:
            advice = ADVICE.get(error.errno or 0, "check the disk")
            raise StorageError(f"{error.strerror}; {advice}", path=self._files.where) from error
