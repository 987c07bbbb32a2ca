"""Shards that a node has set aside: kept on its disk, but no longer scanned, listed or copied. Blocks on the disk.

They lie in a subfolder of the folder that they were in, which commands can read like any other folder of shards.
"""

import os
import shutil
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from ringrift_core.selfplay.shard_manifest import ARRAYS_SUFFIX, MANIFEST_SUFFIX

OLD_FOLDER = "old"


class OldShard(NamedTuple):
    """A shard that was set aside."""

    written_at: float
    size_bytes: int
    arrays: str  # the path


def set_shard_aside(arrays: Path) -> None:
    """Move a shard to the subfolder. A kill at any moment leaves it complete in one of the two places."""
    manifest = arrays.with_suffix(MANIFEST_SUFFIX)
    old_folder = arrays.parent / OLD_FOLDER
    old_folder.mkdir(exist_ok=True)
    shutil.copy2(manifest, old_folder)
    arrays.replace(old_folder / arrays.name)
    manifest.unlink()


def list_old_shards(folders: Iterable[Path]) -> list[OldShard]:
    """Return the shards that were set aside from these folders, oldest first."""
    shards = []
    for folder in folders:
        with suppress(FileNotFoundError), os.scandir(folder / OLD_FOLDER) as entries:
            for entry in entries:
                if entry.name.endswith(ARRAYS_SUFFIX):
                    status = entry.stat()
                    shards.append(OldShard(status.st_mtime, status.st_size, entry.path))
    return sorted(shards)
