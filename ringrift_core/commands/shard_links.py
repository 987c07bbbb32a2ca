"""Keeps the shards of a manual training run readable while their node merges and deletes its own files."""

import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from ringrift_core.selfplay.shard_files import list_shard_paths
from ringrift_core.selfplay.shard_manifest import MANIFEST_SUFFIX
from ringrift_core.storage import copy_atomic, make_folder
from ringrift_core.training.run_files.run_folder import CANDIDATE_FILE, WINDOW_FILE

SNAPSHOT = "shard-snapshot"  # subfolder of the run's folder that holds the links


@contextmanager
def hardlink_shards(folders: Sequence[Path], run: Path, notify: Callable[[str], None]) -> Iterator[tuple[Path, ...]]:
    """Hard-link shards into a run's folder, and yield the folders to read them from.

    The links are kept for as long as the run can be resumed.
    """
    snapshot = run / SNAPSHOT
    make_folder(snapshot)
    try:
        if (run / WINDOW_FILE).exists():  # a resumed run has already chosen its shards
            yield (snapshot, *folders)
            return
        if any(folder.stat().st_dev != snapshot.stat().st_dev for folder in folders):
            notify(f"note: copying the node's games to {snapshot}; an --out on the same disk needs no copy")
        for folder in folders:
            for shard_path in list_shard_paths(folder):
                if _link_or_copy(shard_path, snapshot):
                    _link_or_copy(shard_path.with_suffix(MANIFEST_SUFFIX), snapshot)
        yield (snapshot,)
    finally:
        # The run has finished, or never started.
        if (run / CANDIDATE_FILE).exists() or not (run / WINDOW_FILE).exists():
            shutil.rmtree(snapshot)


def _link_or_copy(source: Path, folder: Path) -> bool:
    """Hard-link a file into a folder, or copy it if that fails. Return False if the source has vanished."""
    target = folder / source.name
    try:
        target.hardlink_to(source)
    except OSError:  # another disk, another user's file, or a shard that two folders have
        return target.exists() or copy_atomic(source, target)
    return True
