"""Stores the last lines of the logs of job attempts, so that they outlive their machines (docs/design/jobs.md)."""

import logging
import threading
from collections import Counter
from pathlib import Path
from typing import Annotated, Literal, NamedTuple

from pydantic import Field, ValidationError

from managers.state.printable_line import Line
from managers.state.records.base import Count, StateRecord, Time
from managers.state.records.jobs import JobTable
from ringrift_core.errors import StorageError
from ringrift_core.storage import TEMP_PREFIX, exists, make_folder, read_bounded, write_atomic

UPLOAD_BYTES_MAX = 48 << 10  # size limit of a tail as JSON
LINES_MAX = 200
FILES_MAX = 2000
ATTEMPTS_MAX = 8  # how many of a job's latest tails are returned
REWRITE_MIN_S = 2.0  # shortest interval between writes for one attempt, however often its node sends

logger = logging.getLogger(__name__)


class LogTailUpload(StateRecord):
    """The last lines of a job's log, as the job's node sends them."""

    fence: Count  # identifies the attempt
    lines: Annotated[tuple[str, ...], Field(max_length=LINES_MAX)]
    end: Annotated[int, Field(ge=0, le=10**15)]  # size of the whole log in bytes
    failure: Line | None = None  # why the attempt failed; None: it was still running


class LogTail(LogTailUpload):
    """The saved end of the log of one attempt."""

    version: Literal[1] = 1
    node: Line  # the node that ran the attempt
    saved_at: Time


class LogTailKey(NamedTuple):
    """Names the file of a tail."""

    job: str
    fence: int
    node: str


class LogTailStore:
    """A folder with one file for each attempt. Calls block on the disk and raise StorageError."""

    def __init__(self, folder: Path, files_max: int = FILES_MAX) -> None:
        self._folder = folder
        self._files_max = files_max
        self._lock = threading.Lock()

    def contains(self, key: LogTailKey) -> bool:
        """Return whether a tail of this attempt is stored."""
        return exists(self._path(key))

    def save(self, job: str, tail: LogTail, jobs: JobTable) -> None:
        """Store a tail, replacing an earlier one of the same attempt. The tail of a failure is never replaced."""
        key = LogTailKey(job, tail.fence, tail.node)
        with self._lock:
            stored = self._read(key) if self.contains(key) else None
            if stored is None:
                make_folder(self._folder)
                self._evict_if_full(jobs)
            elif stored.failure is not None or (
                tail.failure is None and abs(tail.saved_at - stored.saved_at) < REWRITE_MIN_S
            ):
                return
            write_atomic(self._path(key), tail.model_dump_json().encode())

    def load(self, job: str) -> list[LogTail]:
        """Return the tails of a job's latest attempts, the oldest first."""
        with self._lock:
            keys = sorted(key for key in self._list_keys() if key.job == job)[-ATTEMPTS_MAX:]
            return [tail for key in keys if (tail := self._read(key)) is not None]

    def _evict_if_full(self, jobs: JobTable) -> None:
        """Delete one file if the store is full.

        Tails of unknown jobs, and of jobs that ended without a failure, go first. Then come those of the node with the
        most files, so that a node in a crash loop displaces only its own.
        """
        keys = self._list_keys()
        if len(keys) < self._files_max:
            return
        per_node = Counter(key.node for key in keys)

        def rank(key: LogTailKey) -> tuple[bool, int, int]:
            job = jobs.get(key.job)
            is_needed = job is not None and bool(job.attempts or job.losses or job.id in jobs.active)
            return is_needed, -per_node[key.node], key.fence

        path = self._path(min(keys, key=rank))
        try:
            path.unlink(missing_ok=True)
        except OSError as error:
            raise StorageError(f"cannot be deleted ({error.strerror})", path=path) from error

    def _list_keys(self) -> list[LogTailKey]:
        try:
            names = [path.stem.split("@") for path in self._folder.iterdir() if not path.name.startswith(TEMP_PREFIX)]
        except FileNotFoundError:
            return []
        except OSError as error:
            raise StorageError(f"cannot be read ({error.strerror})", path=self._folder) from error
        return [LogTailKey(name[0], int(name[1]), name[2]) for name in names if len(name) == 3 and name[1].isdecimal()]

    def _read(self, key: LogTailKey) -> LogTail | None:
        try:
            return LogTail.model_validate_json(read_bounded(self._path(key), 2 * UPLOAD_BYTES_MAX))
        except ValidationError:
            logger.warning("%s is damaged or has a newer format, and is ignored", self._path(key))
            return None

    def _path(self, key: LogTailKey) -> Path:
        return (self._folder / "tail").with_name(f"{key.job}@{key.fence}@{key.node}.json")  # raises if it has a slash
