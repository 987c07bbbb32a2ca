"""Reads and writes files that only their owner may read, such as keys and tokens.

Kubernetes' `fsGroup` makes secrets group-readable, and gives the group access to all files of a volume at every start.
So a read-only secret may be group-readable, and a node takes the group's access to its own files away again.

All functions access the disk: do not call them on the event loop's thread.
"""

import logging
import os
import stat
from contextlib import suppress
from pathlib import Path

from ringrift_core.errors import StorageError
from ringrift_core.storage import ADVICE, fsync_file, fsync_folder, temporary_path

OTHERS = 0o077  # the permission bits of the group and of all other users
EXPOSED_ADVICE = "create a new one, or run chmod 600 on it if nobody has read it; mount a secret with mode 0440"

logger = logging.getLogger(__name__)


def read_private_file(path: Path, size_max: int) -> bytes:
    """Read a file that belongs to this user or root, of at most `size_max` bytes.

    Raises StorageError if it does not exist, if it `is_exposed_to_others`, if it is not a regular file, or if it is
    larger.
    """
    try:
        handle = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    except FileNotFoundError:
        raise StorageError("this file does not exist", path=path) from None
    except OSError as error:
        raise StorageError(f"cannot be read: {error.strerror}", path=path) from error

    try:
        status = os.fstat(handle)
        if not stat.S_ISREG(status.st_mode):
            raise StorageError(f"{path} is not a file; move it aside")
        if status.st_uid not in {os.getuid(), 0}:
            raise StorageError(f"{path} belongs to another user; create your own")
        if is_exposed_to_others(handle):
            raise StorageError(f"readable by other users: {EXPOSED_ADVICE}", path=path)
        with os.fdopen(handle, "rb", closefd=False) as file:
            content = file.read(size_max + 1)
    except OSError as error:
        raise StorageError(f"cannot be read: {error.strerror}", path=path) from error
    finally:
        os.close(handle)

    if len(content) > size_max:
        raise StorageError(f"exceeds the {size_max}-byte limit for this type of file", path=path)
    return content


def is_exposed_to_others(file: Path | int) -> bool:
    """Return whether other users can access a secret file.

    The group may read a file that is read-only. Raises OSError if the file cannot be examined.
    """
    status = os.stat(file)
    is_read_only = (
        not status.st_mode & stat.S_IWUSR or status.st_uid != os.getuid() or os.statvfs(file).f_flag & os.ST_RDONLY
    )
    allowed_bits = stat.S_IRGRP if is_read_only else 0
    return bool(status.st_mode & OTHERS & ~allowed_bits)


def can_remove_group_access(path: Path, folder: Path) -> bool:
    """Return whether a path is inside a folder of the node, belongs to this user, and is shared only with its group."""
    try:
        status = path.stat()
    except OSError:
        return False
    is_group_only = bool(status.st_mode & stat.S_IRWXG) and not status.st_mode & stat.S_IRWXO
    return is_group_only and status.st_uid == os.getuid() and path.resolve().is_relative_to(folder.resolve())


def remove_group_access(path: Path, folder: Path) -> None:
    """Remove the group's access from a path that `can_remove_group_access`. The caller checks the resulting mode."""
    if can_remove_group_access(path, folder):
        with suppress(OSError):
            path.chmod(path.stat().st_mode & stat.S_IRWXU)
            logger.info("%s was accessible to its group; made it private again", path)


def create_private_file(path: Path, content: bytes) -> bool:
    """Create a file that only this user can read, completely or not at all.

    Returns False if the file already exists. Raises StorageError if it cannot be written, which includes file systems
    without hard links; these have no file owners either.
    """
    temporary = temporary_path(path)
    try:
        try:
            handle = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
            with os.fdopen(handle, "wb") as file:
                file.write(content)
                file.flush()
                fsync_file(handle)
            os.link(temporary, path)
        except FileExistsError:
            return False
        finally:
            with suppress(OSError):
                temporary.unlink(missing_ok=True)
    except OSError as error:
        advice = ADVICE.get(error.errno or 0, "choose a folder on a local disk")
        raise StorageError(f"cannot be written ({error.strerror}); {advice}", path=path) from error
    fsync_folder(path.parent)
    return True


def make_private_folder(folder: Path) -> None:
    """Create a folder that only this user may enter, and its parents.

    Raises StorageError if that fails.
    """
    try:
        folder.parent.mkdir(parents=True, exist_ok=True)
        with suppress(FileExistsError):
            folder.mkdir(mode=0o700)
            fsync_folder(folder.parent)
        remove_group_access(folder, folder)
        status = folder.stat()
    except OSError as error:
        advice = ADVICE.get(error.errno or 0, "check the disk")
        raise StorageError(f"cannot be created ({error.strerror}); {advice}", path=folder) from error

    if not stat.S_ISDIR(status.st_mode):
        raise StorageError(f"{folder} is a file, not a folder; move it aside")
    is_private = status.st_uid == os.getuid() and not stat.S_IMODE(status.st_mode) & OTHERS
    reason = "" if is_private else explain_no_private_files(folder.parent)
    if reason:
        raise StorageError(reason)
    if status.st_uid != os.getuid():
        raise StorageError(f"{folder} belongs to another user; choose another folder")
    if stat.S_IMODE(status.st_mode) & OTHERS:
        raise StorageError("other users can access it; run chmod 700 on it", path=folder)


def explain_no_private_files(folder: Path) -> str:
    """Return why the disk of a folder cannot keep files private, or "" if it can, or if that cannot be tested."""
    probe = temporary_path(folder / "private")
    try:
        probe.mkdir(mode=0o700)
        status = probe.stat()
        probe.rmdir()
    except OSError:
        return ""
    if status.st_uid == os.getuid() and not stat.S_IMODE(status.st_mode) & OTHERS:
        return ""
    return (
        f"{folder}: this file system does not support permissions (e.g. exFAT or FAT), so it cannot store node "
        "data; choose another --data-dir"
    )
