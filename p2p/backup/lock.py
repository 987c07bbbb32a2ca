"""Lets one process at a time write to a backup folder."""

import fcntl
import logging
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from p2p.backup.contents import INVENTORY
from p2p.backup.files import list_subfolders
from p2p.backup.head import HEADER, STATE
from ringrift_core.errors import StorageError
from ringrift_core.storage import TEMP_PREFIX, list_folder, remove_temporary_files

LOCK = "backup.lock"

logger = logging.getLogger(__name__)


class BackupInProgressError(StorageError):
    """Another process is writing to the backup folder."""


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
                remove_temporary_files(subfolder)
            for path in list_folder(target):  # the user's own files may be here, too
                if path.name.startswith(tuple(TEMP_PREFIX + name for name in (HEADER, STATE, INVENTORY))):
                    path.unlink()
        yield
