"""Detects that the drive of a backup folder is not mounted. The node imports this, so it loads no numerical code.

Without its drive, the same path leads to the machine's own disk, where a backup would succeed and protect nothing. So
a node remembers the mount points of its earlier backups.
"""

import logging
import os
from pathlib import Path
from typing import Literal

from pydantic import BaseModel, ValidationError

from managers.machine.node_folder import NodeFolder
from p2p.backup.header import HEADER
from ringrift_core.errors import StorageError
from ringrift_core.storage import exists, read_bounded, write_atomic

BYTES_MAX = 1 << 20

logger = logging.getLogger(__name__)


class KnownMountPoints(BaseModel):
    """The file data/backup-drives.json."""

    format: Literal["ringrift.backup-drives/1"] = "ringrift.backup-drives/1"
    mount_points: tuple[Path, ...] = ()


def describe_unmounted_drive(folder: NodeFolder, target: Path) -> str:
    """Return a message if `target` belongs on a drive that is not mounted, else ""."""
    if not exists(target / HEADER):
        for mount_point in _read_mount_points(folder):
            if target.resolve().is_relative_to(mount_point) and not os.path.ismount(mount_point):
                return (
                    f"the drive of earlier backups is not mounted at {mount_point}: mount it, or delete "
                    f"{folder.backup_drives} to back up without it"
                )
    return ""


def record_mount_point(folder: NodeFolder, target: Path) -> None:
    """Record the mount point of a backup, unless the node's data folder is under the same mount point."""
    target = target.resolve()
    mount_point = next(filter(os.path.ismount, (target, *target.parents)))
    try:
        mount_points = _read_mount_points(folder)
        if mount_point not in mount_points and not folder.root.resolve().is_relative_to(mount_point):
            drives = KnownMountPoints(mount_points=(*mount_points, mount_point))
            write_atomic(folder.backup_drives, drives.model_dump_json().encode())
    except StorageError as error:  # a node whose disk is full or failing needs its backup most
        logger.warning("later backups will not notice if %s is not mounted: %s", mount_point, error)


def _read_mount_points(folder: NodeFolder) -> tuple[Path, ...]:
    path = folder.backup_drives
    try:
        return KnownMountPoints.model_validate_json(read_bounded(path, BYTES_MAX)).mount_points if exists(path) else ()
    except ValidationError:
        raise StorageError("damaged, or written by a newer version; delete it", path=path) from None
