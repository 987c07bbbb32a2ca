"""Writes files so that they exist completely or not at all.

A file is written under a temporary name in its own folder, flushed to the disk and then renamed. Files that a killed
writer leaves behind are recognised by that name. Every failure is a StorageError that says what to do.
"""

import errno
import fcntl
import os
import secrets
import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from ringrift_core.errors import StorageError

COPY_BYTES = 1 << 20  # buffer size for copies
# A large file is synced in pieces of this size. Other writers that sync only a few bytes, as the consensus log does
# before each response, then wait for one piece instead of the whole file.
FLUSHED_BYTES = 1 << 22
TEMP_PREFIX = ".tmp-"  # prefix of the names of unfinished files
ADVICE = {
    errno.ENOSPC: "the disk is full: free some space",
    errno.EDQUOT: "disk quota exceeded: free some space",
    errno.EACCES: "make the folder writable by this user",
    errno.EPERM: "make the folder writable by this user",
    errno.EROFS: "the file system is read-only: choose another folder",
    errno.EEXIST: "the path is a file, not a folder: choose another folder",
    errno.ENOTDIR: "the path is a file, not a folder: choose another folder",
}
FULL_SYNC: int | None = getattr(fcntl, "F_FULLFSYNC", None)  # macOS only
# Errors from file systems without F_FULLFSYNC, such as network disks.
NO_FULL_SYNC = frozenset({errno.ENOTSUP, errno.EOPNOTSUPP, errno.EINVAL, errno.ENOTTY})


class UnreadableError(StorageError):
    """A read has failed. The file may be intact, so it must not be treated as missing, empty or damaged."""


def is_read_error(error: BaseException | None) -> bool:
    """Whether an error is an UnreadableError, or was raised from one."""
    return error is not None and (isinstance(error, UnreadableError) or is_read_error(error.__cause__))


def is_disk_error(error: BaseException | None) -> bool:
    """Whether an error comes from a failed read or write, and so says nothing about the content of a file."""
    # Only some error codes count: a seek to a wrong offset in a damaged archive gives EINVAL.
    if isinstance(error, OSError):
        return error.errno == errno.EIO or error.errno in ADVICE
    return error is not None and (isinstance(error, UnreadableError) or is_disk_error(error.__cause__))


@contextmanager
def translate_write_errors(path: Path) -> Iterator[None]:
    """Turn an OSError of the block into a StorageError that names `path` and says what to do."""
    try:
        yield
    except OSError as error:
        raise _build_write_error(path, error) from error


def temporary_path(path: Path) -> Path:
    """Return a new name in the same folder, under which a file is written before it becomes `path`."""
    return path.with_name(f"{TEMP_PREFIX}{path.name}-{secrets.token_hex(4)}")


def fsync_file(handle: int) -> None:
    """Wait until a file, or the list of files in a folder, is on the disk; OSError when the disk fails.

    On macOS fsync leaves the data in the drive's own cache, which a power cut erases; F_FULLFSYNC writes that out too.
    """
    if FULL_SYNC is not None:
        try:
            fcntl.fcntl(handle, FULL_SYNC)
        except OSError as error:
            if error.errno not in NO_FULL_SYNC:
                raise
        else:
            return
    os.fsync(handle)  # noqa: TID251 - the one place


def make_folder(folder: Path) -> None:
    """Make a folder and those above it; StorageError where that is not possible."""
    with translate_write_errors(folder):
        folder.mkdir(parents=True, exist_ok=True)


def make_writable_folder(folder: Path) -> None:
    """Make a folder and test that files can be created in it, so that a StorageError comes before long work."""
    make_folder(folder)
    probe = temporary_path(folder / "probe")
    with translate_write_errors(folder):
        probe.touch(exist_ok=False)
        probe.unlink()


def write_atomic(path: Path, content: bytes) -> None:
    """Write a file atomically: under its own name it exists completely or not at all."""
    temporary = temporary_path(path)
    try:
        with temporary.open("xb") as file:
            for start in range(0, max(1, len(content)), FLUSHED_BYTES):
                file.write(memoryview(content)[start : start + FLUSHED_BYTES])
                file.flush()
                fsync_file(file.fileno())
        temporary.replace(path)
    except OSError as error:
        with suppress(OSError):
            temporary.unlink(missing_ok=True)
        raise _build_write_error(path, error) from error


def move_atomic(source: Path, path: Path) -> None:
    """Move a finished file to its final name on the same file system, atomically and durably."""
    with translate_write_errors(path):
        with source.open("rb") as file:
            fsync_file(file.fileno())
        source.replace(path)
    fsync_folder(path.parent)


def copy_atomic(source: Path, path: Path) -> bool:
    """Copy a file atomically; False if the source is missing. Call `fsync_folder` after all copies into a folder."""
    temporary = temporary_path(path)
    try:
        with source.open("rb") as content, temporary.open("xb") as file:
            shutil.copyfileobj(content, file, COPY_BYTES)
            file.flush()
            fsync_file(file.fileno())
        temporary.replace(path)
    except FileNotFoundError:
        if exists(source):
            raise StorageError("the parent folder no longer exists", path=path) from None
        return False
    except OSError as error:
        if error.filename == str(source):
            raise UnreadableError(f"cannot be read: {error.strerror}", path=source) from error
        raise _build_write_error(path, error) from error
    finally:
        with suppress(OSError):
            temporary.unlink(missing_ok=True)
    return True


def fsync_folder(folder: Path) -> None:
    """Write a folder's entries to the disk, so that new and renamed files survive a power cut."""
    with translate_write_errors(folder):
        handle = os.open(folder, os.O_RDONLY)
        try:
            fsync_file(handle)
        finally:
            os.close(handle)


def remove_temporary_files(folder: Path) -> None:
    """Remove the temporary files of killed writers; only for a folder that no other process writes to."""
    with suppress(OSError):
        for path in folder.glob(f"{TEMP_PREFIX}*"):
            path.unlink(missing_ok=True)


def stat_if_exists(path: Path) -> os.stat_result | None:
    """The status of a file or folder; None only if it does not exist, UnreadableError after any other error."""
    try:
        return path.stat()
    except FileNotFoundError, NotADirectoryError:
        return None
    except OSError as error:
        raise UnreadableError(f"cannot be read: {error.strerror}", path=path) from error


def exists(path: Path) -> bool:
    """Return whether a path exists, or raise UnreadableError if that cannot be determined.

    `Path.exists` returns False after any error.
    """
    return stat_if_exists(path) is not None


def list_folder(folder: Path) -> list[Path]:
    """Return the sorted entries of a folder, or an empty list if it does not exist.

    Unlike `Path.glob`, this raises UnreadableError if the folder cannot be listed.
    """
    try:
        return [folder / name for name in sorted(os.listdir(folder))]
    except FileNotFoundError:
        for path in (folder, *folder.parents):
            if path.is_symlink() and not exists(path):
                raise UnreadableError(f"its target {path.readlink()} is missing; mount its drive", path=path) from None
        return []
    except OSError as error:
        raise UnreadableError(f"cannot be listed: {error.strerror}", path=folder) from error


def walk_files(folder: Path) -> list[Path]:
    """Return the sorted files in a folder and below it.

    Unlike `Path.rglob`, this raises UnreadableError if a folder cannot be listed.
    """

    def raise_unless_missing(error: OSError) -> None:
        if not isinstance(error, FileNotFoundError | NotADirectoryError):
            raise UnreadableError(f"cannot be listed: {error.strerror}", path=error.filename) from error

    levels = os.walk(folder, onerror=raise_unless_missing)
    return sorted(Path(parent, name) for parent, _, names in levels for name in names)


def read_bounded(path: Path, size_max: int) -> bytes:
    """The content of a file of at most `size_max` bytes; StorageError when it is missing or larger."""
    try:
        with path.open("rb") as file:
            size = os.fstat(file.fileno()).st_size
            content = b"" if size > size_max else file.read(size + 1)  # `read` allocates all that it is asked for
            if len(content) > size:  # a pipe, or a file that is growing
                content += file.read(size_max - size)
    except FileNotFoundError:
        raise StorageError("this file does not exist", path=path) from None
    except OSError as error:
        raise UnreadableError(f"cannot be read: {error.strerror}", path=path) from error
    if max(size, len(content)) > size_max:
        raise StorageError(f"exceeds the limit of {size_max} bytes for this file type", path=path)
    return content


def _build_write_error(path: Path, error: OSError) -> StorageError:
    advice = ADVICE.get(error.errno or 0, "check the disk")
    return StorageError(f"cannot be written ({error.strerror}); {advice}", path=path)
