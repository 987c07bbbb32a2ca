"""Packs the small shards of all selfplay processes of a machine into a few large ones.

The processes write to a spool folder that the node does not scan. The first process to notice that packing is due moves
the games into ordinary shards. It first records which shards belong to the batch, and packing is deterministic, so a
kill at any moment neither loses a game nor duplicates one.
"""

import fcntl
import json
import logging
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

from ringrift_core.errors import StorageError
from ringrift_core.selfplay.merge_policy import MERGED_SAMPLES_MAX
from ringrift_core.selfplay.shard_arrays import ShardColumns
from ringrift_core.selfplay.shard_check import quarantine_shard
from ringrift_core.selfplay.shard_errors import ShardError
from ringrift_core.selfplay.shard_files import list_abandoned_files, list_shard_paths
from ringrift_core.selfplay.shard_io import read_shard, write_shard_columns
from ringrift_core.selfplay.shard_manifest import ARRAYS_SUFFIX, GAMES_MAX, MANIFEST_SUFFIX, ShardManifest
from ringrift_core.selfplay.shard_merge import BYTES_MAX
from ringrift_core.storage import exists, is_read_error, make_folder, move_atomic, write_atomic

PACK_S = 60.0  # interval between batches; a machine that vanishes loses the games of about this long
# A shard is dated at most this long after its games, because audits use the date to find the job that played them.
DATE_LAG_S = 5 * PACK_S
LOCK = "lock"
PACKING = "packing.txt"  # lists the shards of the batch that is being packed
PACKED = "packed.txt"  # lists the shards of the last finished batch, which can be deleted

logger = logging.getLogger(__name__)


def pack_spool(spool: Path, out: Path, now: float, *, force: bool = False, interval_s: float = PACK_S) -> list[Path]:
    """Move the games in `spool` to shards in `out`, and return the paths of those shards.

    Unless `force` is set, this does nothing within `interval_s` of the previous batch. Raises StorageError if a folder
    cannot be read or written.
    """
    if not force and not _is_packing_due(spool, now, interval_s):
        return []
    with lock_spool(spool):
        if not force and not _is_packing_due(spool, now, interval_s):  # another process was faster
            return []
        packed_paths = _pack_pending_batch(spool, out, now)  # a killed process may have left a batch
        if names := [path.stem for path in list_shard_paths(spool)]:
            write_atomic(spool / PACKING, "\n".join(names).encode())
            packed_paths += _pack_pending_batch(spool, out, now)
        for path in list_abandoned_files(spool, now):
            path.unlink(missing_ok=True)
        return packed_paths


@contextmanager
def lock_spool(spool: Path) -> Iterator[None]:
    """Keep other processes from packing. An OSError in the block is raised as StorageError."""
    make_folder(spool)
    try:
        with (spool / LOCK).open("a") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            yield
    except OSError as error:
        raise StorageError(f"cannot be read or written: {error.strerror}", path=spool) from error


def _is_packing_due(spool: Path, now: float, interval_s: float) -> bool:
    # Check PACKING first, so that no process waits for the lock while another one is packing.
    for name in (PACKING, PACKED):
        with suppress(OSError):
            return abs(now - (spool / name).stat().st_mtime) >= interval_s
    return True


def _pack_pending_batch(spool: Path, out: Path, now: float) -> list[Path]:
    """Pack the shards listed in PACKING, if that file exists, and delete the packed shards from the spool."""
    packed_paths = list[Path]()
    if exists(spool / PACKING):
        for group in _group_by_settings(list(_read_pending_manifests(spool))):
            evaluations = sum(manifest.header.evaluations for manifest in group)
            made_at = min(now, max(manifest.header.created_at.timestamp() for manifest in group) + DATE_LAG_S)
            header = replace(group[0].header, created_at=datetime.fromtimestamp(made_at, UTC), evaluations=evaluations)
            columns = ShardColumns.concatenate([read_shard(spool / manifest.stem).columns for manifest in group])
            takeovers = tuple(choice for manifest in group for choice in manifest.takeovers or ())
            packed_paths.append(write_shard_columns(out, columns, header, (), takeovers or None))
        move_atomic(spool / PACKING, spool / PACKED)

    if (spool / PACKED).exists():
        for name in (spool / PACKED).read_text().split():
            for suffix in (MANIFEST_SUFFIX, ARRAYS_SUFFIX):
                (spool / f"{name}{suffix}").unlink(missing_ok=True)
    return packed_paths


def _read_pending_manifests(spool: Path) -> Iterator[ShardManifest]:
    """Yield the manifests of the batch. Damaged shards go to quarantine, and unreadable ones leave the batch."""
    names = (spool / PACKING).read_text().split()
    for name in tuple(names):
        try:
            yield read_shard(spool / name).manifest
        except ShardError as error:
            if is_read_error(error):
                logger.warning("leaving a spooled shard for the next batch: %s", error)
                names.remove(name)
                write_atomic(spool / PACKING, "\n".join(names).encode())
            else:
                logger.warning("moving a spooled shard to quarantine: %s", error)
                quarantine_shard(spool / name, str(error))


def _group_by_settings(manifests: Sequence[ShardManifest]) -> Iterator[list[ShardManifest]]:
    """Yield groups with the same players and search, each as large as fits in a shard."""
    groups: dict[object, list[ShardManifest]] = {}
    for manifest in manifests:
        header = manifest.header
        search = json.dumps(dict(header.search), sort_keys=True)
        group_key = (tuple(player.sha256 for player in header.players), search, manifest.takeovers is None)
        if group_key in groups and not _fits_one_shard([*groups[group_key], manifest]):
            yield groups.pop(group_key)
        groups.setdefault(group_key, []).append(manifest)
    yield from groups.values()


def _fits_one_shard(group: Sequence[ShardManifest]) -> bool:
    return (
        sum(manifest.counts.samples for manifest in group) <= MERGED_SAMPLES_MAX
        and sum(manifest.counts.games for manifest in group) <= GAMES_MAX
        and sum(manifest.blob.size_bytes for manifest in group) <= BYTES_MAX
    )
