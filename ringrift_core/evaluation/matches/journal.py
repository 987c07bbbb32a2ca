"""Stores the finished chunks of a job that plays matches, so that a job killed with kill -9 does not repeat them.

Each finished chunk is appended to the file as one line and flushed to disk. The line begins with a digest over its
content and the identity of the job. Reading stops at the first line that is incomplete, damaged or from another job.
"""

import fcntl
import hashlib
import os
from collections.abc import Sequence
from datetime import datetime
from pathlib import Path
from typing import Literal, Self

from pydantic import AwareDatetime, ValidationError

from ringrift_core.errors import StorageError
from ringrift_core.evaluation.matches.match_file import MATCH_BYTES_MAX, StoredGame
from ringrift_core.evaluation.matches.runner import MatchGameRecord
from ringrift_core.records.result_files import FrozenRecordBase
from ringrift_core.storage import fsync_file, fsync_folder, make_folder, read_bounded, translate_write_errors

CHUNK_FILE_BYTES_MAX = 2 * MATCH_BYTES_MAX  # a journal usually holds only a few matches of a few megabytes


class JournalHeader(FrozenRecordBase):
    """The first line of the file."""

    form: Literal["ringrift.chunks/1"] = "ringrift.chunks/1"
    begun_at: AwareDatetime


class ChunkLine(FrozenRecordBase):
    """Any later line of the file: one chunk of a series, with its games block by block."""

    series: str
    first: int  # number of the first block
    games: tuple[StoredGame, ...]


class ChunkJournal:
    """A ChunkStore (series.py) in a file; the `with` block locks it against other processes."""

    def __init__(self, path: Path, job: bytes, now: datetime) -> None:
        """Describe the journal; `with` opens it.

        `job` identifies the job, so that the chunks of other jobs are ignored. `now` is the start time of a new job.
        """
        self._path = path
        self._job = job
        self._header = JournalHeader(begun_at=now)
        self._chunks: dict[tuple[str, int], tuple[MatchGameRecord, ...]] = {}
        self._file = -1

    def __enter__(self) -> Self:
        """Lock and read the file and cut off invalid lines.

        Raises StorageError if the disk fails or the file is in use.
        """
        make_folder(self._path.parent)
        with translate_write_errors(self._path):
            self._file = os.open(self._path, os.O_RDWR | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o644)
        try:
            self._lock()
            self._load_and_drop_bad_tail()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        """Close the file, which releases the lock."""
        os.close(self._file)

    @property
    def started_at(self) -> datetime:
        """When the job began; restarts do not change it."""
        return self._header.begun_at

    @property
    def game_count(self) -> int:
        """Number of games that are stored."""
        return sum(len(games) for games in self._chunks.values())

    def load(self, series: str, first: int) -> Sequence[MatchGameRecord]:
        """Return the games of a chunk. The result is empty if it is not stored."""
        return self._chunks.get((series, first), ())

    def save(self, series: str, first: int, games: Sequence[MatchGameRecord]) -> None:
        """Write a chunk; when it returns, the chunk survives a power cut."""
        stored_games = tuple(StoredGame.model_validate(game, from_attributes=True) for game in games)
        self._append_line(ChunkLine(series=series, first=first, games=stored_games))
        self._chunks[series, first] = tuple(games)

    def _lock(self) -> None:
        try:
            fcntl.flock(self._file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            raise StorageError(
                "another process is playing these games: wait for it to finish", path=self._path
            ) from None

    def _load_and_drop_bad_tail(self) -> None:
        lines = read_bounded(self._path, CHUNK_FILE_BYTES_MAX).splitlines(keepends=True)
        header = self._parse_line(lines[0], JournalHeader) if lines else None
        if header is None:
            with translate_write_errors(self._path):
                os.ftruncate(self._file, 0)
            self._append_line(self._header)
            fsync_folder(self._path.parent)
            return

        self._header = header
        size_bytes = len(lines[0])
        for line in lines[1:]:
            chunk = self._parse_line(line, ChunkLine)
            if chunk is None:
                break
            size_bytes += len(line)
            self._chunks[chunk.series, chunk.first] = tuple(MatchGameRecord(**dict(game)) for game in chunk.games)
        with translate_write_errors(self._path):
            os.ftruncate(self._file, size_bytes)

    def _parse_line[Line: (JournalHeader, ChunkLine)](self, line: bytes, kind: type[Line]) -> Line | None:
        """Parse a line. Return None if it is incomplete, damaged or from another job."""
        digest, _, content = line.partition(b" ")
        if not line.endswith(b"\n") or digest != self._line_digest(content[:-1]):
            return None
        try:
            return kind.model_validate_json(content)
        except ValidationError:
            return None

    def _append_line(self, line: FrozenRecordBase) -> None:
        content = line.model_dump_json().encode()
        with translate_write_errors(self._path):
            remainder = memoryview(self._line_digest(content) + b" " + content + b"\n")
            while remainder:
                bytes_written = os.write(self._file, remainder)
                remainder = remainder[bytes_written:]
            fsync_file(self._file)

    def _line_digest(self, content: bytes) -> bytes:
        return hashlib.sha256(hashlib.sha256(self._job).digest() + content).hexdigest().encode()
