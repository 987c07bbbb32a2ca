"""The file backup.json, which describes a backup (docs/formats/backup.md)."""

from pathlib import Path
from typing import Literal

from pydantic import BaseModel, ConfigDict, ValidationError

from managers.files.data_folders import BACKUP_HEADER
from ringrift_core.errors import RingriftError
from ringrift_core.storage import exists, read_bounded

HEADER = BACKUP_HEADER  # describes the backup
STATE = "state.json"  # the snapshot of the replicated state
HEADER_BYTES_MAX = 1 << 16


class BackupHeader(BaseModel):
    """The file backup.json."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    form: Literal["ringrift.backup/1"] = "ringrift.backup/1"
    cluster_id: str
    at: float  # unix seconds


def read_backup_header(backup: Path) -> BackupHeader | None:
    """Return the description of a backup, or None if the folder has none.

    Raises RingriftError if it is of another version.
    """
    path = backup / HEADER
    if not exists(path):
        return None
    try:
        return BackupHeader.model_validate_json(read_bounded(path, HEADER_BYTES_MAX))
    except ValidationError:
        raise RingriftError(f"{path}: not a backup that this version can read") from None
