"""ScannedFolder: the files of one folder, each read once. For one thread at a time, not the event loop's.

The folder is listed again only when its time has changed, and a file is read again only when its size, time or inode
has changed.
"""

import os
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

from managers.files.file_ref import FileRef
from ringrift_core.storage import UnreadableError, stat_if_exists

SCAN_S = 1.0  # interval between scans of a folder; also the coarsest timestamp expected of a file system
FileStamp = tuple[int, int, int]  # size, mtime_ns, inode


@dataclass(slots=True)
class ScannedFolder:
    """A folder and the files found in it."""

    folder: Path
    read: Callable[[Path], FileRef | None]  # None for a file that is invalid; may raise UnreadableError
    suffix: str  # only files with this suffix are read
    # Whether its files also need an entry in the registry, so that one may become valid without a change here.
    is_index: bool = False
    never_change: bool = False  # valid files are not even checked again
    problem: str = ""  # why the folder, which exists, cannot be listed
    read_error: str = ""  # why one of its files cannot be read; each scan tries again
    _changed: tuple[int, float] = (-1, 0.0)  # the folder's mtime in nanoseconds, and when a scan first saw it
    # The folder was listed at least SCAN_S after that, so any later change must give it a new mtime.
    _settled: bool = False
    _final_names: list[str] | None = None  # the last listing, if none of its files needs another check
    _found: dict[str, tuple[FileStamp, FileRef | None]] = field(default_factory=dict)  # by file name

    def __iter__(self) -> Iterator[tuple[str, FileRef]]:
        """Yield the valid files with their names, as of the last scan."""
        return ((name, ref) for name, (_, ref) in self._found.items() if ref is not None)

    def get(self, name: str) -> FileRef | None:
        """Return a file as of the last scan, or None if it is missing or invalid."""
        _, ref = self._found.get(name, (None, None))
        return ref

    def scan(self, now: float) -> set[str]:
        """Return the names of the files that have come, changed or gone. `now` is in monotonic seconds."""
        try:
            changed_ns = self.folder.stat().st_mtime_ns
            if changed_ns != self._changed[0]:
                self._changed = changed_ns, now
            elif self._settled:
                return set()
            names = os.listdir(self.folder)
            self.problem = ""
        except OSError as error:
            names = []
            self._changed = (-1, now)
            is_missing = isinstance(error, FileNotFoundError)
            self.problem = "" if is_missing else f"{self.folder}: cannot be listed: {error.strerror}"

        has_aged = now - self._changed[1] >= SCAN_S
        if names == self._final_names:
            self._settled = has_aged
            return set()

        errors: list[str] = []
        entries = {}
        for name in names:
            entry = self._scan_file(name, errors) if name.endswith(self.suffix) else None
            if entry is not None:
                entries[name] = entry
        self.read_error = errors[0] if errors else ""
        self._settled = has_aged and not (self.is_index or self.read_error)
        valid_count = sum(ref is not None for _, ref in entries.values())
        is_final = self.never_change and valid_count == sum(name.endswith(self.suffix) for name in names)
        self._final_names = names if is_final else None

        before = self._found
        self._found = entries
        if entries == before:
            return set()
        return {name for name in entries.keys() | before.keys() if entries.get(name) is not before.get(name)}

    def _scan_file(self, name: str, errors: list[str]) -> tuple[FileStamp, FileRef | None] | None:
        """Return a file's entry, or None if the file is gone or unreadable. Appends read errors to `errors`."""
        old_entry = self._found.get(name)
        old_stamp, old_ref = old_entry or (None, None)
        if self.never_change and old_ref is not None:
            return old_entry

        path = self.folder / name
        try:
            stamp = file_stamp(path)
            if stamp is None:
                return None
            if stamp != old_stamp or (old_ref is None and self.is_index):
                return stamp, self.read(path)
        except UnreadableError as error:
            errors.append(str(error))
            return None
        return old_entry


def file_stamp(path: Path) -> FileStamp | None:
    """Return a file's size, time and inode, or None if it is missing. Raises UnreadableError for other errors."""
    status = stat_if_exists(path)
    return None if status is None else (status.st_size, status.st_mtime_ns, status.st_ino)
