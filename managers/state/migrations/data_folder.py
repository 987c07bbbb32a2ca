"""Migrates a data folder of releases up to 0.6.0, before a node opens its log. Every step may be repeated."""

import logging
import shutil
from datetime import UTC, datetime
from pathlib import Path

from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import CONFIG_KEYS
from ringrift_core.registry import ModelRegistry
from ringrift_core.registry.rollback_history import read_history, write_history
from ringrift_core.storage import fsync_folder, make_folder, write_atomic

# What this release changes in place, so that an earlier one can no longer read it.
COPIED_FILES = (
    "raft/**/*",
    "data/formats.json",
    "data/node.sqlite*",
    "data/rental.json",
    "data/rollback_history.json",
    "data/spending.json",
    "data/started-settings.json",
    "models/numbering.json",
)

logger = logging.getLogger(__name__)


def migrate_data_folder(root: Path) -> None:
    """Keep a copy of the old state, and migrate the files beside it. The caller holds the folder's lock.

    Raises StorageError if that fails, in which case the log has not been touched.
    """
    if not (root / "raft").exists():
        return
    try:
        copy = _copy_state(root)
        _renumber_rollbacks(root)
        (root / "models" / "numbering.json").unlink(missing_ok=True)
        (root / "data" / "announced.txt").unlink(missing_ok=True)
    except OSError as error:
        raise StorageError(f"{root} cannot be upgraded: {error}") from error
    logger.warning("upgrading %s to this release; a copy of its old state is in %s", root, copy)


def _copy_state(root: Path) -> Path:
    """Copy the state to a new folder, which gets its name only when it is complete and durable."""
    unfinished = root / ".before-upgrade"
    shutil.rmtree(unfinished, ignore_errors=True)
    unfinished.mkdir(mode=0o700)
    for pattern in COPIED_FILES:
        for source in filter(Path.is_file, root.glob(pattern)):
            target = unfinished / source.relative_to(root)
            make_folder(target.parent)
            write_atomic(target, source.read_bytes())
            fsync_folder(target.parent)

    copy = unfinished.rename(root / f"before-upgrade-{datetime.now(UTC):%Y%m%dT%H%M%S.%fZ}")
    fsync_folder(root)
    return copy


def _renumber_rollbacks(root: Path) -> None:
    """Replace the numbers of nets in the rollback history by their generations.

    Folders that began with 0.1.0 or 0.2.0 have each net's order of arrival there.
    """
    path = root / "data" / "rollback_history.json"
    if not path.exists():
        return
    registry = ModelRegistry(root / "models")
    generations = {net.sha256: max(1, net.label) for key in CONFIG_KEYS for net in registry.versions(key)}
    events = []
    for event in reversed(read_history(path)):
        versions = {
            "from_version": generations.get(event.from_sha256, event.from_version),
            "to_version": generations.get(event.to_sha256, event.to_version),
        }
        events.append(event.model_copy(update=versions))
    write_history(path, events)
