"""Guards the folder that a backup is written to: one writer at a time, and only while its drive is mounted.

Without its drive, the same path leads to the machine's own disk, where a backup would succeed and protect nothing. So
a node remembers the mount points of its earlier backups.
"""

import fcntl
import logging
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Literal

from pydantic import BaseModel, ValidationError

from managers.runtime.node_folder import NodeFolder
from p2p.backup.contents import INVENTORY
from p2p.backup.files import list_subfolders
from p2p.backup.head import HEAD, STATE
from ringrift_core.errors import StorageError
from ringrift_core.storage import TEMPORARY, discard_unfinished, exists, list_folder, read_bounded, write_whole

LOCK = "backup.lock"
BYTES_MAX = 1 << 20

logger = logging.getLogger(__name__)


class BackupInProgressError(StorageError):
    """Another process is writing to the backup folder."""


class KnownDrives(BaseModel):
    """The file data/backup-drives.json."""

    format: Literal["ringrift.backup-drives/1"] = "ringrift.backup-drives/1"
    mount_points: tuple[Path, ...] = ()


def describe_unmounted(folder: NodeFolder, target: Path) -> str:
    """A message if `target` belongs on a drive that is not mounted, else ""."""
    if not exists(target / HEAD):
        for mount_point in _read_mount_points(folder):
            if target.resolve().is_relative_to(mount_point) and not os.path.ismount(mount_point):
                return (
                    f"the drive of earlier backups is not mounted at {mount_point}: mount it, or delete "
                    f"{folder.backup_drives} to back up without it"
                )
    return ""


def remember_drive(folder: NodeFolder, target: Path) -> None:
    """Record the mount point of a backup, unless the node's data is below it too."""
    target = target.resolve()
    mount_point = next(filter(os.path.ismount, (target, *target.parents)))
    try:
        known = _read_mount_points(folder)
        if mount_point not in known and not folder.root.resolve().is_relative_to(mount_point):
            drives = KnownDrives(mount_points=(*known, mount_point))
            write_whole(folder.backup_drives, drives.model_dump_json().encode())
    except StorageError as error:  # a node whose disk is full or failing needs its backup most
        logger.warning("later backups will not notice if %s is not mounted: %s", mount_point, error)


@contextmanager
def lock_backup(target: Path) -> Iterator[None]:
    """Keep other writers out until the block ends, and delete the temporary files of killed ones."""
    with (target / LOCK).open("ab") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise BackupInProgressError(f"another backup is writing to {target}: wait until it has finished") from None
        except OSError as error:  # some network shares have no locks
            logger.warning("%s cannot be locked (%s): run only one backup at a time", target, error.strerror)
        else:
            for subfolder in list_subfolders(target):
                discard_unfinished(subfolder)
            for path in list_folder(target):  # the user's own files may be here, too
                if path.name.startswith(tuple(TEMPORARY + name for name in (HEAD, STATE, INVENTORY))):
                    path.unlink()
        yield


def _read_mount_points(folder: NodeFolder) -> tuple[Path, ...]:
    path = folder.backup_drives
    try:
        return KnownDrives.model_validate_json(read_bounded(path, BYTES_MAX)).mount_points if exists(path) else ()
    except ValidationError:
        raise StorageError(f"{path}: damaged, or written by a newer version; delete it") from None
