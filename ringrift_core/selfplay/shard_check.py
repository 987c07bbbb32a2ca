"""Checks shards: their format and counts, every game by replaying it, duplicates, and leftovers of killed writers."""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from ringrift_core.errors import StorageError
from ringrift_core.game.rules_digest import RULES_DIGEST
from ringrift_core.selfplay.shard_errors import ShardError, ShardFault
from ringrift_core.selfplay.shard_files import list_abandoned_files, list_shard_paths
from ringrift_core.selfplay.shard_io import Shard, read_manifest, read_shard
from ringrift_core.selfplay.shard_manifest import ARRAYS_SUFFIX, MANIFEST_SUFFIX, QUARANTINE, ShardManifest
from ringrift_core.storage import fsync_folder, is_read_error, make_folder, write_atomic


@dataclass(frozen=True, slots=True)
class ShardVerdict:
    """The result of checking one shard."""

    path: Path  # the shard's `.npz` file
    fault: ShardFault | None  # None: the shard is sound
    problem: str  # what is wrong; "" when sound
    manifest: ShardManifest | None = None  # None when it could not be read
    game_ids: tuple[str, ...] = ()  # empty when the games do not replay
    known_games: int = 0  # number of its games that other shards also have
    is_unreadable: bool = False  # a read has failed, so the shard may be sound

    @property
    def reason(self) -> str:
        """The problem after the path of the faulty file; "" when sound."""
        path = self.path.with_suffix(MANIFEST_SUFFIX) if self.fault is ShardFault.MANIFEST else self.path
        return f"{path}: {self.problem}" if self.problem else ""


@dataclass(frozen=True, slots=True)
class FolderCheckResult:
    """The result of checking a folder."""

    verdicts: tuple[ShardVerdict, ...]
    leftovers: tuple[Path, ...]  # files of killed writers; nothing reads them and they may be deleted


def check_shard(path: Path | str, known: Mapping[str, str] | None = None) -> ShardVerdict:
    """Check one shard; `known` maps the ids of games in other shards to the names of those shards."""
    arrays = Path(path).with_suffix(ARRAYS_SUFFIX)
    manifest = None
    try:
        manifest = read_manifest(arrays)
        shard = read_shard(arrays)
        _check_games(arrays, shard)
    except ShardError as error:
        return ShardVerdict(arrays, error.fault, error.problem, manifest, is_unreadable=is_read_error(error))

    ids = tuple(shard.game_ids())
    holders = [known[game] for game in ids if game in known] if known else []
    fault = None
    problem = ""
    if len(holders) == len(ids):
        fault = ShardFault.DUPLICATE
        problem = f"duplicate of {', '.join(sorted(set(holders)))}"
    elif arrays.stem != manifest.stem:
        fault = ShardFault.NAME
        problem = f"its name does not match its content; expected {manifest.stem}"
    return ShardVerdict(arrays, fault, problem, manifest, ids, len(holders))


def _check_games(arrays: Path, shard: Shard) -> None:
    manifest = shard.manifest
    if manifest.rules_digest != RULES_DIGEST:
        raise ShardError(
            ShardFault.FOREIGN_RULES,
            f"played under rules {manifest.rules_digest[:16]}, but this version has {RULES_DIGEST[:16]}",
            path=arrays,
        )
    try:
        shard.replayer().check_all_games()
    except StorageError as error:
        raise ShardError(ShardFault.REPLAY, str(error), path=arrays) from error
    counts = shard.columns.count_totals()
    if counts != manifest.counts:
        raise ShardError(
            ShardFault.COUNTS,
            f"inconsistent shard: the manifest records {manifest.counts}, but the shard has {counts}",
            path=arrays,
        )


def check_folder(folder: Path, now_s: float) -> FolderCheckResult:
    """Check every shard of a folder, duplicates included; `now_s` is the time since the epoch.

    Parts of a merged shard that still exist are not duplicates of it.
    """
    shard_by_game: dict[str, str] = {}
    verdicts = []
    paths = list_shard_paths(folder)
    manifests = {path: manifest for path in paths if (manifest := _try_read_manifest(path)) is not None}
    merged_stems = {part.stem for manifest in manifests.values() for part in manifest.parts}

    # Check correctly named shards first, so that a renamed copy is the one reported as a duplicate.
    well_named = {path for path, manifest in manifests.items() if manifest.stem == path.stem}
    for path in sorted(paths, key=lambda path: (path not in well_named, path)):
        verdict = check_shard(path, None if path.stem in merged_stems else shard_by_game)
        verdicts.append(verdict)
        if verdict.fault is None and path.stem not in merged_stems:
            shard_by_game.update(dict.fromkeys(verdict.game_ids, path.stem))
    return FolderCheckResult(tuple(verdicts), tuple(list_abandoned_files(folder, now_s)))


def _try_read_manifest(path: Path) -> ShardManifest | None:
    try:
        return read_manifest(path)
    except ShardError:
        return None


def quarantine_shard(path: Path, reason: str) -> Path:
    """Move a shard to `quarantine/` in its folder, with a file that gives the reason. Return its new path."""
    arrays_path = path.with_suffix(ARRAYS_SUFFIX)
    folder = arrays_path.parent / QUARANTINE
    make_folder(folder)
    target = folder / arrays_path.name
    count = 1
    while any(target.with_suffix(suffix).exists() for suffix in (ARRAYS_SUFFIX, MANIFEST_SUFFIX)):
        count += 1
        target = folder / f"{arrays_path.stem}-{count}{ARRAYS_SUFFIX}"

    try:
        for suffix in (MANIFEST_SUFFIX, ARRAYS_SUFFIX):  # manifest first: without it the arrays are no longer a shard
            if arrays_path.with_suffix(suffix).exists():
                arrays_path.with_suffix(suffix).rename(target.with_suffix(suffix))
    except OSError as error:
        raise StorageError(f"cannot be moved to {folder}: {error.strerror}", path=arrays_path) from error

    note = {"form": "ringrift.quarantine/1", "shard": arrays_path.name, "reason": reason}
    write_atomic(target.with_suffix(".reason.json"), (json.dumps(note, indent=1) + "\n").encode())
    fsync_folder(folder)
    fsync_folder(arrays_path.parent)
    return target
