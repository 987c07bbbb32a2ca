"""Reads and writes files that only their owner may read, such as keys and tokens. StorageError says what to do.

All functions access the disk: do not call them on the event loop's thread.
"""

import os
import secrets
import stat
from contextlib import suppress
from pathlib import Path

from ringrift_core.errors import StorageError
from ringrift_core.storage import ADVICE, TEMPORARY, sync_file, sync_folder

OTHERS = 0o077  # bits of a mode that are not the owner's


def read_private(path: Path, size_max: int) -> bytes:
    """Read a file that only this user or root can read, of at most `size_max` bytes.

    StorageError if it does not exist, if others can read it, if it is not a regular file, or if it is larger.
    """
    try:
        handle = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    except FileNotFoundError:
        raise StorageError(f"{path}: this file does not exist") from None
    except OSError as error:
        raise StorageError(f"{path}: cannot be read: {error.strerror}") from error
    try:
        found = os.fstat(handle)
        if not stat.S_ISREG(found.st_mode):
            raise StorageError(f"{path} is not a file; move it aside")
        if found.st_uid not in {os.getuid(), 0}:
            raise StorageError(f"{path} belongs to another user; create your own")
        if stat.S_IMODE(found.st_mode) & OTHERS:
            raise StorageError(
                f"{path}: readable by other users: create a new one, or run chmod 600 on it if nobody has read it"
            )
        with os.fdopen(handle, "rb", closefd=False) as file:
            content = file.read(size_max + 1)
    except OSError as error:
        raise StorageError(f"{path}: cannot be read: {error.strerror}") from error
    finally:
        os.close(handle)
    if len(content) > size_max:
        raise StorageError(f"{path}: exceeds the {size_max}-byte limit for this type of file")
    return content


def write_new_private(path: Path, content: bytes) -> bool:
    """Create a file that only this user can read, completely or not at all; False if the file exists already.

    StorageError on a file system without hard links: such a file system has no file owners either.
    """
    temporary = path.with_name(f"{TEMPORARY}{path.name}-{secrets.token_hex(4)}")
    try:
        try:
            handle = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
            with os.fdopen(handle, "wb") as file:
                file.write(content)
                file.flush()
                sync_file(handle)
            os.link(temporary, path)
        except FileExistsError:
            return False
        finally:
            with suppress(OSError):
                temporary.unlink(missing_ok=True)
    except OSError as error:
        advice = ADVICE.get(error.errno or 0, "choose a folder on a local disk")
        raise StorageError(f"{path}: cannot be written ({error.strerror}); {advice}") from error
    sync_folder(path.parent)
    return True


def make_private_folder(folder: Path) -> None:
    """Create a folder that only this user may enter, and its parents; StorageError if that fails."""
    try:
        folder.parent.mkdir(parents=True, exist_ok=True)
        with suppress(FileExistsError):
            folder.mkdir(mode=0o700)
            sync_folder(folder.parent)
        found = folder.stat()
    except OSError as error:
        advice = ADVICE.get(error.errno or 0, "check the disk")
        raise StorageError(f"{folder}: cannot be created ({error.strerror}); {advice}") from error
    if not stat.S_ISDIR(found.st_mode):
        raise StorageError(f"{folder} is a file, not a folder; move it aside")
    if (found.st_uid != os.getuid() or stat.S_IMODE(found.st_mode) & OTHERS) and (why := why_no_secrets(folder.parent)):
        raise StorageError(why)
    if found.st_uid != os.getuid():
        raise StorageError(f"{folder} belongs to another user; choose another folder")
    if stat.S_IMODE(found.st_mode) & OTHERS:
        raise StorageError(f"{folder}: other users can access it; run chmod 700 on it")


def why_no_secrets(folder: Path) -> str:
    """Why the disk of a folder cannot keep files private; "" if it can, or if that cannot be tested."""
    probe = folder / f"{TEMPORARY}private-{secrets.token_hex(4)}"
    try:
        probe.mkdir(mode=0o700)
        found = probe.stat()
        probe.rmdir()
    except OSError:
        return ""
    if found.st_uid == os.getuid() and not stat.S_IMODE(found.st_mode) & OTHERS:
        return ""
    return (
        f"{folder}: this file system does not support permissions (e.g. exFAT or FAT), so it cannot store node "
        "data; choose another --data-dir"
    )
