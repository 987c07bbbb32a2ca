"""Takes corrupt shards out of use, so that they are fetched or played again like lost ones (docs/design/runtime.md).

They are renamed instead of being quarantined in the shard index. That would lower the node's count of games, and the
state, whose counts only grow, would then ignore as many new games.
"""

import logging
from contextlib import suppress
from pathlib import Path

from ringrift_core.blob_digest import hash_file_chunks
from ringrift_core.errors import StorageError
from ringrift_core.selfplay.shard_manifest import MANIFEST_BYTES_MAX, MANIFEST_SUFFIX, ShardManifest
from ringrift_core.storage import UnreadableError, exists, read_bounded

DAMAGED_SUFFIX = ".damaged"

logger = logging.getLogger(__name__)


def verify_or_set_aside(arrays: Path) -> bool:
    """Return whether a shard exists and is intact, and rename it if it is corrupt.

    Blocks on the disk, and raises StorageError if the disk fails.
    """
    manifest = arrays.with_suffix(MANIFEST_SUFFIX)
    if not exists(manifest):
        return False
    damage = _find_damage(arrays, manifest)
    if not damage:
        return True
    try:
        with suppress(FileNotFoundError):
            manifest.rename(f"{manifest}{DAMAGED_SUFFIX}")
            logger.warning("renaming the corrupt shard %s to *%s: %s", arrays, DAMAGED_SUFFIX, damage)
            arrays.rename(f"{arrays}{DAMAGED_SUFFIX}")
    except OSError as error:
        raise StorageError(f"{arrays} is corrupt and cannot be renamed: {error.strerror}") from error
    return False


def _find_damage(arrays: Path, manifest: Path) -> str:
    try:
        expected = ShardManifest.parse(read_bounded(manifest, MANIFEST_BYTES_MAX)).blob
        actual, _ = hash_file_chunks(arrays)
    except UnreadableError:  # the shard may be intact
        raise
    except StorageError as error:
        return str(error)
    return "" if actual == expected else "its digest does not match its manifest"
