"""Lists the shards in a folder, and the files that killed writers have left there."""

from pathlib import Path

from ringrift_core.errors import StorageError
from ringrift_core.original_data import is_original_samples
from ringrift_core.selfplay.shard_manifest import ARRAYS_SUFFIX, MANIFEST_SUFFIX, STEM
from ringrift_core.storage import TEMP_PREFIX, exists

LEFTOVER_AGE_S = 3600.0  # an unfinished file that has not changed for this long no longer has a writer


def list_shard_paths(folder: Path) -> list[Path]:
    """List the `.npz` paths of the shards in a folder, sorted. Raises StorageError if it cannot be listed.

    A JSON file counts as a manifest if it is named like a shard or has arrays next to it. The training files of the
    original AI service are left out, because they must never be quarantined or deleted.
    """
    return sorted(
        path.with_suffix(ARRAYS_SUFFIX)
        for path in _list_files(folder)
        if path.suffix == MANIFEST_SUFFIX
        and (STEM.fullmatch(path.stem) or _may_be_shard(path.with_suffix(ARRAYS_SUFFIX)))
    )


def list_abandoned_files(folder: Path, now_s: float) -> list[Path]:
    """List what killed writers have left: temporary files and arrays without a manifest, unchanged for an hour."""
    files = _list_files(folder)
    return [path for path in files if _is_partly_written(path) and _age_s(path, now_s) >= LEFTOVER_AGE_S]


def _is_partly_written(path: Path) -> bool:
    if path.name.startswith(TEMP_PREFIX):
        return True
    return path.suffix == ARRAYS_SUFFIX and not exists(path.with_suffix(MANIFEST_SUFFIX)) and _may_be_shard(path)


def _may_be_shard(arrays: Path) -> bool:
    return arrays.exists() and not is_original_samples(arrays)


def _age_s(path: Path, now_s: float) -> float:
    try:
        return now_s - path.stat().st_mtime
    except OSError:  # renamed by its writer in the meantime
        return 0.0


def _list_files(folder: Path) -> list[Path]:
    try:
        return sorted(path for path in folder.iterdir() if path.is_file())
    except OSError as error:
        raise StorageError(f"cannot be listed: {error.strerror}", path=folder) from error
