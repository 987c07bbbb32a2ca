"""Chooses the path of a node's Unix socket, in a folder that only this user may enter, and records it.

The path of a socket must be short, but that of a data folder can be long. So the socket is in another folder, and
`node.json` in the data folder holds its path and the id of the node's process. All functions access the disk: do not
call them on the event loop's thread of a running node.
"""

import hashlib
import os
import platform
import stat
import tempfile
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import psutil
from pydantic import BaseModel, ConfigDict, ValidationError

from p2p.auth.private_files import remove_group_access
from ringrift_core.config.environment import runtime_dir
from ringrift_core.errors import StorageError
from ringrift_core.storage import read_bounded, write_atomic

RECORD = "node.json"
RECORD_BYTES_MAX = 16 << 10
PATH_BYTES_MAX = 100  # the longest socket path; Linux takes 107 bytes, other systems 103
NAME_CHARS = 20  # a socket's name has this many digits of the data folder's digest


class SocketLocationRecord(BaseModel):
    """The content of `node.json`."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    version: int = 1
    pid: int
    host: str
    socket: str


def make_socket_path(data_dir: Path) -> Path:
    """Return the path for the socket of a data folder, in a private folder.

    Raises StorageError if no such folder can be used.
    """
    name = socket_file_name(data_dir)
    refusals = []
    for folder in candidate_socket_folders():
        if len(os.fsencode(folder / name)) > PATH_BYTES_MAX:
            refusals.append(f"{folder}: its name is too long")
            continue
        try:
            ensure_private_folder(folder)
        except StorageError as error:
            refusals.append(str(error))
        else:
            return folder / name
    raise StorageError(f"no usable folder for the node's socket ({'; '.join(refusals)}); set XDG_RUNTIME_DIR")


def socket_file_name(data_dir: Path) -> str:
    """Return the file name of the socket for a data folder.

    It does not depend on the folder that the socket is in.
    """
    return hashlib.sha256(os.fsencode(data_dir.absolute().resolve())).hexdigest()[:NAME_CHARS] + ".sock"


def candidate_socket_folders() -> Iterator[Path]:
    """Yield the folders that may hold the socket, the best first."""
    runtime = runtime_dir()
    if runtime is not None and runtime.is_absolute() and runtime.is_dir():
        yield runtime / "ringrift"
    bases = [Path("/tmp")]  # noqa: S108 - checked for its owner
    with suppress(FileNotFoundError):  # no folder for temporary files can be written
        bases.insert(0, Path(tempfile.gettempdir()))
    for base in dict.fromkeys(bases):
        yield base / f"ringrift-{os.getuid()}"


def ensure_private_folder(folder: Path) -> None:
    """Create a folder that only this user may enter.

    Raises StorageError if that fails or others own it or may enter it.
    """
    try:
        with suppress(FileExistsError):
            folder.mkdir(mode=0o700)
        if not folder.is_symlink():
            remove_group_access(folder, folder)
        status = folder.lstat()
    except OSError as error:
        raise StorageError(f"cannot be created ({error.strerror})", path=folder) from error
    if not stat.S_ISDIR(status.st_mode) or status.st_uid != os.getuid():
        raise StorageError(f"{folder} is not a folder owned by this user; remove it")
    if stat.S_IMODE(status.st_mode) & 0o077:
        raise StorageError("other users can access it; run chmod 700 on it", path=folder)


def write_socket_record(data_dir: Path, socket: Path) -> None:
    """Record in the data folder where this process listens."""
    record = SocketLocationRecord(pid=os.getpid(), host=platform.node(), socket=str(socket))
    write_atomic(data_dir / RECORD, record.model_dump_json().encode())


def remove_socket_record(data_dir: Path, socket: Path) -> None:
    """Delete the record and the socket. Errors are ignored, since leftover files do no harm."""
    for path in (data_dir / RECORD, socket):
        with suppress(OSError):
            path.unlink(missing_ok=True)


def read_socket_record(data_dir: Path) -> SocketLocationRecord | None:
    """Read where the node of a data folder listens, or listened before it was killed.

    Returns None without a valid record. In a copied data folder, the record is about the node of the original folder,
    so it does not count.
    """
    try:
        record = SocketLocationRecord.model_validate_json(read_bounded(data_dir / RECORD, RECORD_BYTES_MAX))
    except StorageError, ValidationError:
        return None
    return record if Path(record.socket).name == socket_file_name(data_dir) else None


def find_running_pid(data_dir: Path) -> int | None:
    """Return the process id in the record of a data folder, or None if no such process runs on this machine."""
    record = read_socket_record(data_dir)
    if record is None or record.host != platform.node() or record.pid < 1 or not psutil.pid_exists(record.pid):
        return None
    return record.pid
