"""The file layer of the log: a small Protocol with every disk operation that the log uses, and its implementation.

Nothing is buffered here: content is in the kernel when `write` returns, and on the disk when `sync` returns. File names
are on the disk when `sync_folder` returns. All calls but `lock` fail with OSError.
"""

import fcntl
import os
import platform
from contextlib import suppress
from pathlib import Path
from typing import Protocol

from ringrift_core.errors import StorageError
from ringrift_core.storage import fsync_file

LOCK = "lock"


class FolderInUseError(StorageError):
    """Another process uses the folder; nothing was changed."""


class LogFileProtocol(Protocol):
    """One open file."""

    def write(self, offset: int, content: bytes) -> None:
        """Write all of `content` at an offset; after an error any part of it may be in the file."""

    def truncate(self, size: int) -> None:
        """Cut the file to a size in bytes."""

    def sync(self) -> None:
        """Return when content and size are on the disk and survive a power cut."""

    def close(self) -> None:
        """Close the file."""


class LogFolderProtocol(Protocol):
    """The files of one folder, by name."""

    @property
    def where(self) -> str:
        """The folder's name for messages."""

    def lock(self) -> None:
        """Make the folder if it is missing and lock it; FolderInUseError when another process has the lock."""

    def unlock(self) -> None:
        """Release the lock."""

    def names(self) -> list[str]:
        """The names in the folder, in any order."""

    def read(self, name: str, size_max: int) -> bytes:
        """The content of a file, at most one byte more than `size_max`."""

    def create(self, name: str) -> LogFileProtocol:
        """Create a file; OSError when the name exists."""

    def open(self, name: str) -> LogFileProtocol:
        """Open an existing file."""

    def rename(self, name: str, to: str) -> None:
        """Rename a file atomically."""

    def remove(self, name: str) -> None:
        """Delete a file."""

    def sync_folder(self) -> None:
        """Return when all file names are on the disk and survive a power cut."""


class DiskFile:
    """A file on the disk."""

    def __init__(self, handle: int) -> None:
        self._handle = handle

    def write(self, offset: int, content: bytes) -> None:
        """Write all of it at an offset."""
        remaining = memoryview(content)
        while remaining:
            written_bytes = os.pwrite(self._handle, remaining, offset)
            remaining = remaining[written_bytes:]
            offset += written_bytes

    def truncate(self, size: int) -> None:
        """Cut the file to a size in bytes."""
        os.ftruncate(self._handle, size)

    def sync(self) -> None:
        """Wait until content and size are on the disk."""
        fsync_file(self._handle)

    def close(self) -> None:
        """Close the file."""
        os.close(self._handle)


class DiskFolder:
    """A folder on the disk."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._lock: int | None = None

    @property
    def where(self) -> str:
        """The folder."""
        return str(self._folder)

    def lock(self) -> None:
        """Make the folder durably and lock it; the kernel releases the lock when the process ends."""
        try:
            self._create_folder()
            lock = os.open(self._folder / LOCK, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o644)
        except OSError as error:
            raise StorageError(
                f"cannot be written ({error.strerror}); choose a folder that this user may write to", path=self._folder
            ) from error

        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            holder = _describe_lock_holder(lock) if isinstance(error, BlockingIOError) else ""
            os.close(lock)
            if not holder:
                raise StorageError(
                    f"cannot be locked ({error.strerror}); choose a folder on a local disk", path=self._folder
                ) from error
            raise FolderInUseError(
                f"{self._folder}: {holder} is using the log in this folder: stop it, or choose another folder"
            ) from None

        # Record the holder for error messages. A full disk must not keep the node from starting.
        with suppress(OSError):
            os.ftruncate(lock, 0)
            os.pwrite(lock, f"{os.getpid()} {platform.node()}\n".encode(), 0)
        self._lock = lock

    def unlock(self) -> None:
        """Release the lock."""
        if self._lock is not None:
            os.close(self._lock)
            self._lock = None

    def names(self) -> list[str]:
        """The names in the folder."""
        return os.listdir(self._folder)

    def read(self, name: str, size_max: int) -> bytes:
        """The content of a file, at most one byte more than `size_max`."""
        with (self._folder / name).open("rb") as file:
            return file.read(size_max + 1)

    def create(self, name: str) -> DiskFile:
        """Create an empty file; FileExistsError when there is one."""
        return DiskFile(os.open(self._folder / name, os.O_RDWR | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o644))

    def open(self, name: str) -> DiskFile:
        """Open a file."""
        return DiskFile(os.open(self._folder / name, os.O_RDWR | os.O_CLOEXEC))

    def rename(self, name: str, to: str) -> None:
        """Rename a file."""
        (self._folder / name).rename(self._folder / to)

    def remove(self, name: str) -> None:
        """Delete a file."""
        (self._folder / name).unlink()

    def sync_folder(self) -> None:
        """Wait until all names are on the disk."""
        _fsync_folder(self._folder)

    def _create_folder(self) -> None:
        """Make missing folders from the top and sync each name: a folder whose name is lost takes the log with it."""
        folder = self._folder.absolute()
        for path in reversed([folder, *folder.parents]):
            if not path.is_dir():
                path.mkdir(exist_ok=True)
                _fsync_folder(path.parent)


def _describe_lock_holder(lock: int) -> str:
    try:
        pid, _, host = os.pread(lock, 300, 0).decode("ascii").strip().partition(" ")
    except OSError, ValueError:
        pid = ""
        host = ""
    if not (pid.isdecimal() and host.isprintable()):
        return "another process"
    return f"process {pid}" if host == platform.node() else f"process {pid} of {host}"


def _fsync_folder(folder: Path) -> None:
    handle = os.open(folder, os.O_RDONLY | os.O_CLOEXEC)
    try:
        fsync_file(handle)
    finally:
        os.close(handle)
