"""Counts all samples that were ever made, including those in deleted shards: an index of shards in one SQLite file.

    index = ShardIndex(Path("data/shards.sqlite"))
    result = index.scan(Path("data/shards"))
    index.totals(key).samples

A scan lists the folder and reads only manifests that are new, so it can run every few seconds. A shard that is gone
from its folder still counts, unless it is in the folder's quarantine. A shard in several folders counts once. When the
index is lost, the next scan makes a new one from the folders; it then lacks the shards that were deleted before.
"""

import logging
import os
import sqlite3
from collections.abc import Iterator, Mapping, Set
from dataclasses import dataclass
from datetime import UTC, datetime
from enum import StrEnum
from pathlib import Path
from typing import NamedTuple

from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules_digest import RULES_DIGEST
from ringrift_core.selfplay import shard_manifest
from ringrift_core.sqlite_database import DatabaseFormat, SqliteDatabase
from ringrift_core.storage import UnreadableError, read_bounded, stat_if_exists

APPLICATION_ID = 0x52525348  # "RRSH"
TABLES = """
CREATE TABLE shards (
    stem TEXT PRIMARY KEY, config_key TEXT NOT NULL, games INTEGER NOT NULL, samples INTEGER NOT NULL,
    evaluations INTEGER NOT NULL, created_at TEXT NOT NULL, state TEXT NOT NULL) WITHOUT ROWID;
CREATE INDEX by_key ON shards (config_key, state, games, samples, evaluations, created_at);
CREATE TABLE places (folder TEXT NOT NULL, stem TEXT NOT NULL, PRIMARY KEY (stem, folder)) WITHOUT ROWID;
CREATE INDEX by_folder ON places (folder);
CREATE TABLE refused (
    folder TEXT NOT NULL, stem TEXT NOT NULL, version TEXT NOT NULL, reason TEXT NOT NULL,
    PRIMARY KEY (folder, stem)) WITHOUT ROWID;
"""
DAMAGE_ADVICE = (
    "move it elsewhere (with its -wal and -shm files): the next scan rebuilds it, omitting previously deleted shards"
)
DATABASE_FORMAT = DatabaseFormat("index of shards", APPLICATION_ID, 1, TABLES, DAMAGE_ADVICE)
SUMS = """
SELECT config_key, sum(games), sum(samples), sum(evaluations), max(created_at), count(*), sum(state = 'kept')
FROM shards WHERE state != 'quarantined' GROUP BY config_key
"""

logger = logging.getLogger(__name__)


class ShardIndexRow(NamedTuple):
    """A row of the table `shards`."""

    stem: str
    config_key: str
    games: int
    samples: int
    evaluations: int
    created_at: str
    state: str


class ShardPresence(StrEnum):
    """Whether a shard still exists."""

    KEPT = "kept"
    DELETED = "deleted"  # no longer in any folder; it still counts
    QUARANTINED = "quarantined"  # moved away because it is faulty; it does not count


@dataclass(frozen=True, slots=True)
class ShardTotals:
    """Everything that was ever made for one configuration."""

    games: int = 0
    samples: int = 0
    evaluations: int = 0  # positions that nets evaluated in selfplay; those of the heuristic are not counted
    newest_at: datetime | None = None  # creation time of the newest shard, even if it has been deleted
    shards: int = 0
    shards_kept: int = 0  # shards that are still in a folder

    def __add__(self, other: "ShardTotals") -> "ShardTotals":
        return ShardTotals(
            games=self.games + other.games,
            samples=self.samples + other.samples,
            evaluations=self.evaluations + other.evaluations,
            newest_at=max(filter(None, (self.newest_at, other.newest_at)), default=None),
            shards=self.shards + other.shards,
            shards_kept=self.shards_kept + other.shards_kept,
        )


@dataclass(frozen=True, slots=True)
class RefusedShard:
    """A shard in the folder that does not count, and why."""

    file: str
    reason: str


@dataclass(frozen=True, slots=True)
class ShardScanResult:
    """The result of a scan; totals include all folders that were ever scanned."""

    totals: Mapping[str, ShardTotals]  # by config key
    new: int  # shards that this folder did not have at its last scan
    gone: int  # shards that have gone from the folder since then
    refused: tuple[RefusedShard, ...]  # all shards in the folder that any scan has refused, sorted by name
    is_complete: bool = True  # False if the scan stopped at its limit, so there may be more new shards

    def of(self, key: ConfigKey) -> ShardTotals:
        """The totals of one configuration."""
        return self.totals.get(str(key), ShardTotals())


class _Refusal(NamedTuple):
    version: str  # the fingerprint of the manifest's file
    reason: str


@dataclass(frozen=True, slots=True)
class _IndexedShards:
    stems: Set[str]
    refused: Mapping[str, _Refusal]  # by name of the shard


@dataclass(frozen=True, slots=True)
class _FolderDiff:
    found: tuple[shard_manifest.ShardManifest, ...]
    refused: Mapping[str, _Refusal]  # all that are refused now, as in _IndexedShards
    gone: Set[str]
    quarantined: Mapping[str, list[str]]  # those of `gone` that are in quarantine, with the names of their parts


class ShardIndex:
    """The index file; nothing is held open, and several processes may use it at once."""

    def __init__(self, path: Path, *, is_only_writer: bool = False) -> None:
        """An object that `is_only_writer` adds new shards to its last totals, instead of summing all shards again."""
        self._database = SqliteDatabase(path, DATABASE_FORMAT)
        self._is_only_writer = is_only_writer
        self._last_totals: Mapping[str, ShardTotals] = {}
        self._last_places = 0  # rows of `places` at that time, by which a lost file is noticed

    def scan(self, folder: Path, most: int | None = None, names: Set[str] | None = None) -> ShardScanResult:
        """Update the index from a folder.

        `most` limits the number of shards added. If `names` is given, it is used instead of a listing of the folder.
        Raises StorageError if the folder cannot be listed or the index is damaged.

        A scan is one transaction: after a kill the index is unchanged, and the next scan finds the same differences.
        """
        folder_key = self._relative_path(folder)
        with self._database.read_transaction() as connection:
            indexed = _load_indexed(connection, folder_key)
        # List the folder after reading the index, so that a concurrent scan loses nothing.
        present = set(_list_shard_stems(folder)) if names is None else names
        change = _diff_folder(folder, present, indexed, most)

        has_changed = change.found or change.gone or change.refused != indexed.refused
        must_write = has_changed or not self._database.path.exists()
        with self._database.write_transaction() if must_write else self._database.read_transaction() as connection:
            totals = self._extend_last_totals(connection, change)
            if must_write:
                _apply_diff_to_index(connection, folder_key, change)
            if totals is None:
                totals = _sum_totals(connection)
            places = _count_places(connection)
        self._last_totals = totals
        self._last_places = places

        suffix = shard_manifest.MANIFEST_SUFFIX
        refused = tuple(RefusedShard(f"{stem}{suffix}", change.refused[stem].reason) for stem in sorted(change.refused))
        return ShardScanResult(
            totals, len(change.found), len(change.gone), refused, is_complete=len(change.found) != most
        )

    def totals(self, key: ConfigKey) -> ShardTotals:
        """The totals of a configuration in all scanned folders."""
        with self._database.read_transaction() as connection:
            return _sum_totals(connection).get(str(key), ShardTotals())

    def names_in(self, folder: Path) -> frozenset[str]:
        """The names of the shards that were in a folder at its last scan."""
        with self._database.read_transaction() as connection:
            return frozenset(_load_indexed(connection, self._relative_path(folder)).stems)

    def _extend_last_totals(self, connection: sqlite3.Connection, change: _FolderDiff) -> dict[str, ShardTotals] | None:
        """Return the totals after a change that only adds unknown shards, or None if all must be summed again."""
        is_unchanged = self._is_only_writer and 0 < self._last_places == _count_places(connection)
        if not is_unchanged or change.gone:
            return None
        totals = dict(self._last_totals)
        for manifest in change.found:
            if manifest.parts or connection.execute("SELECT 1 FROM shards WHERE stem = ?", (manifest.stem,)).fetchone():
                return None
            row = _shard_row(manifest)
            created_at = datetime.fromisoformat(row.created_at)
            added = ShardTotals(row.games, row.samples, row.evaluations, created_at, shards=1, shards_kept=1)
            totals[row.config_key] = totals.get(row.config_key, ShardTotals()) + added
        return totals

    def _relative_path(self, folder: Path) -> str:
        """The path of a folder relative to the index, so that both can be moved together."""
        return os.path.relpath(folder.resolve(), self._database.path.parent.resolve())


def _load_indexed(connection: sqlite3.Connection, place: str) -> _IndexedShards:
    stems = connection.execute("SELECT stem FROM places WHERE folder = ?", (place,)).fetchall()
    refused = connection.execute("SELECT stem, version, reason FROM refused WHERE folder = ?", (place,)).fetchall()
    refusals = {stem: _Refusal(version, reason) for stem, version, reason in refused}
    return _IndexedShards({stem for (stem,) in stems}, refusals)


def _diff_folder(folder: Path, present: Set[str], indexed: _IndexedShards, limit: int | None) -> _FolderDiff:
    """Compare a folder with its entries in the index. Only new manifests are read, up to `limit` valid ones."""
    manifests = list[shard_manifest.ShardManifest]()
    refused = dict[str, _Refusal]()
    for stem in sorted(present - indexed.stems):
        if len(manifests) == limit:
            if stem in indexed.refused:
                refused[stem] = indexed.refused[stem]
            continue
        path = folder / f"{stem}{shard_manifest.MANIFEST_SUFFIX}"
        fingerprint = _file_fingerprint(path)
        if fingerprint is None:  # deleted since it was listed
            continue
        if stem in indexed.refused and indexed.refused[stem].version == fingerprint:
            refused[stem] = indexed.refused[stem]
            continue
        try:
            manifests.append(_read_valid_manifest(path))
        except UnreadableError as error:  # store no fingerprint, so that the next scan tries the file again
            refused[stem] = _Refusal("", error.problem)
        except StorageError as error:
            if _file_fingerprint(path) is not None:
                refused[stem] = _Refusal(fingerprint, error.problem)

    gone = indexed.stems - present
    quarantined = _find_quarantined(folder / shard_manifest.QUARANTINE, gone)
    return _FolderDiff(tuple(manifests), refused, gone, quarantined)


def _list_shard_stems(folder: Path) -> Iterator[str]:
    """The names of the shards that have a manifest in a folder; other JSON files are left out."""
    for name in _list_file_names(folder):
        stem = name.removesuffix(shard_manifest.MANIFEST_SUFFIX)
        if stem != name and shard_manifest.STEM.fullmatch(stem):
            yield stem


def _find_quarantined(folder: Path, stems: Set[str]) -> dict[str, list[str]]:
    """Return those of `stems` that are in a quarantine, each with the names of its parts if it is a merged shard."""
    if not stems or not folder.is_dir():
        return {}
    parts_by_stem: dict[str, list[str]] = {}
    for name in _list_file_names(folder):
        stem = name[: shard_manifest.STEM_DIGITS]  # a number or `.reason` may follow
        if stem in stems:
            parts = parts_by_stem.setdefault(stem, [])
            if Path(name).suffixes == [shard_manifest.MANIFEST_SUFFIX]:
                parts.extend(_read_part_stems(folder / name))
    return parts_by_stem


def _read_part_stems(path: Path) -> list[str]:
    """Return the names of the parts that a quarantined manifest lists, or none if it cannot be read."""
    try:
        manifest = shard_manifest.ShardManifest.parse(read_bounded(path, shard_manifest.MANIFEST_BYTES_MAX))
    except StorageError as error:
        logger.warning("if %s was a merged shard, its games still count: %s", path, error)
        return []
    return [part.stem for part in manifest.parts]


def _list_file_names(folder: Path) -> list[str]:
    try:
        with os.scandir(folder) as entries:
            return [entry.name for entry in entries]
    except OSError as error:
        raise StorageError(f"cannot be listed: {error.strerror}", path=folder) from error


def _file_fingerprint(path: Path) -> str | None:
    """Return a string that changes when the file is replaced, or None if the file is missing."""
    if (state := stat_if_exists(path)) is None:
        return None
    return f"{state.st_size} {state.st_mtime_ns} {state.st_ino}"


def _read_valid_manifest(path: Path) -> shard_manifest.ShardManifest:
    """Read a shard's manifest. Raises StorageError with the reason if the shard must not be counted."""
    manifest = shard_manifest.ShardManifest.parse(read_bounded(path, shard_manifest.MANIFEST_BYTES_MAX))
    if manifest.stem != path.stem:
        raise StorageError(f"its name does not match its content; expected {manifest.stem}", path=path)
    if manifest.rules_digest != RULES_DIGEST:
        raise StorageError(
            f"played under rules {manifest.rules_digest[:16]}, but this version has {RULES_DIGEST[:16]}", path=path
        )
    return manifest


def _apply_diff_to_index(connection: sqlite3.Connection, place: str, change: _FolderDiff) -> None:
    # Add the new shards, and the parts that the merged ones were made from.
    connection.executemany(
        "INSERT INTO shards VALUES (?, ?, ?, ?, ?, ?, ?) ON CONFLICT (stem) DO UPDATE SET state = excluded.state, "
        "created_at = min(created_at, excluded.created_at)",
        [_shard_row(manifest) for manifest in change.found],
    )
    parts = [row for manifest in change.found for row in _merged_source_rows(manifest)]
    connection.executemany(
        "INSERT INTO shards VALUES (?, ?, ?, ?, ?, ?, ?) ON CONFLICT (stem) DO UPDATE SET state = excluded.state "
        "WHERE state = 'quarantined'",
        parts,
    )
    new_places = [(place, manifest.stem) for manifest in change.found]
    connection.executemany("INSERT OR IGNORE INTO places VALUES (?, ?)", new_places)

    # A shard that has left this folder changes its state only if no other folder has it.
    connection.executemany("DELETE FROM places WHERE folder = ? AND stem = ?", [(place, stem) for stem in change.gone])
    states = [
        (ShardPresence.QUARANTINED if stem in change.quarantined else ShardPresence.DELETED, stem)
        for stem in change.gone
    ]
    connection.executemany(
        "UPDATE shards SET state = ?1 WHERE stem = ?2 AND NOT EXISTS (SELECT 1 FROM places WHERE stem = ?2)", states
    )

    # The games of a merged shard are counted in the rows of its parts. So quarantine the parts too, unless a folder
    # still has the part or the merged shard.
    connection.executemany(
        "UPDATE shards SET state = 'quarantined' WHERE stem = ?1 "
        "AND NOT EXISTS (SELECT 1 FROM places WHERE stem IN (?1, ?2))",
        [(part, stem) for stem, part_stems in change.quarantined.items() for part in part_stems],
    )

    connection.execute("DELETE FROM refused WHERE folder = ?", (place,))
    rows = [(place, stem, version, reason) for stem, (version, reason) in change.refused.items()]
    connection.executemany("INSERT INTO refused VALUES (?, ?, ?, ?)", rows)


def _shard_row(manifest: shard_manifest.ShardManifest) -> ShardIndexRow:
    """Build the index row of a shard. A merged shard gets zero counts, because its parts have their own rows."""
    counts = manifest.counts
    evaluations = manifest.header.evaluations
    totals = (0, 0, 0) if manifest.parts else (counts.games, counts.samples, evaluations)
    return _build_row(manifest, manifest.stem, totals, ShardPresence.KEPT)


def _merged_source_rows(manifest: shard_manifest.ShardManifest) -> Iterator[ShardIndexRow]:
    """The entries of the parts of a merged shard, for an index that has never seen them."""
    for part in manifest.parts:
        yield _build_row(manifest, part.stem, (part.games, part.samples, part.evaluations), ShardPresence.DELETED)


def _build_row(
    manifest: shard_manifest.ShardManifest, stem: str, totals: tuple[int, int, int], state: ShardPresence
) -> ShardIndexRow:
    games, samples, evaluations = totals
    created_at = manifest.header.created_at.astimezone(UTC).strftime(shard_manifest.TIME_FORMAT)
    evaluated = evaluations if manifest.searched_by_net else 0
    return ShardIndexRow(stem, str(manifest.header.config_key), games, samples, evaluated, created_at, state)


def _count_places(connection: sqlite3.Connection) -> int:
    return int(connection.execute("SELECT count(*) FROM places").fetchone()[0])


def _sum_totals(connection: sqlite3.Connection) -> dict[str, ShardTotals]:
    """The totals of all shards that count, by config key."""
    return {
        name: ShardTotals(games, samples, evaluations, datetime.fromisoformat(newest), shards, kept)
        for name, games, samples, evaluations, newest, shards, kept in connection.execute(SUMS)
    }
