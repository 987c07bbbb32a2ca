"""The index of the registry: its tables in one SQLite file (sqlite_database.py), and typed access to their rows."""

import json
import sqlite3
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

from ringrift_core.errors import RulesError, StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.registry.record_types import Measured, ModelVersion, Stage, Transition, format_utc
from ringrift_core.sqlite_database import DatabaseFormat, SqliteDatabase

APPLICATION_ID = 0x52525247  # "RRRG": distinguishes a registry from other SQLite files
SCHEMA_VERSION = 1
VERSION_MAX = (1 << 63) - 1  # the highest version number of a net: the largest integer in SQLite
TABLES = """
CREATE TABLE versions (
    sha256 TEXT PRIMARY KEY, config_key TEXT NOT NULL, version INTEGER NOT NULL, size_bytes INTEGER NOT NULL,
    stage TEXT NOT NULL, arch TEXT NOT NULL, rules_digest TEXT NOT NULL, label INTEGER NOT NULL,
    trained_at TEXT NOT NULL, elo REAL, parent TEXT, data TEXT NOT NULL, train TEXT NOT NULL, gauntlet TEXT NOT NULL,
    registered_at TEXT NOT NULL, UNIQUE (config_key, version));
CREATE UNIQUE INDEX one_production ON versions (config_key) WHERE stage = 'production';
CREATE TABLE transitions (
    id INTEGER PRIMARY KEY, sha256 TEXT NOT NULL REFERENCES versions, from_stage TEXT, to_stage TEXT NOT NULL,
    at TEXT NOT NULL, reason TEXT NOT NULL);
CREATE TABLE metrics (
    id INTEGER PRIMARY KEY, sha256 TEXT NOT NULL REFERENCES versions, at TEXT NOT NULL, measured TEXT NOT NULL);
CREATE TABLE installs (
    config_key TEXT PRIMARY KEY, sha256 TEXT NOT NULL REFERENCES versions, at TEXT NOT NULL, reason TEXT NOT NULL,
    restores INTEGER NOT NULL);
CREATE TABLE blocked (sha256 TEXT PRIMARY KEY, at TEXT NOT NULL, reason TEXT NOT NULL);
"""
DAMAGE_ADVICE = (
    "move it elsewhere (with its -wal and -shm files) and call ModelRegistry.repair() to rebuild the index from "
    "the version files"
)
DATABASE_FORMAT = DatabaseFormat("index of a registry", APPLICATION_ID, SCHEMA_VERSION, TABLES, DAMAGE_ADVICE)


@dataclass(frozen=True, slots=True)
class PendingInstall:
    """An unfinished install: recorded before it changes the first file, removed after the last one."""

    key: ConfigKey
    sha256: str
    at: datetime
    reason: str
    restores: bool  # whether this install restores the backup


class RegistryIndex:
    """The registry's SQLite file; it is reopened for each transaction, so there is nothing to close."""

    def __init__(self, path: Path) -> None:
        self._database = SqliteDatabase(path, DATABASE_FORMAT)

    @property
    def path(self) -> Path:
        """The path of the index."""
        return self._database.path

    @contextmanager
    def read_transaction(self) -> "Iterator[RegistryTables]":
        """Open a consistent view, an empty one if the index does not exist yet.

        Raises StorageError if it is damaged.
        """
        with self._database.read_transaction() as connection:
            yield RegistryTables(connection)

    @contextmanager
    def write_transaction(self) -> "Iterator[RegistryTables]":
        """Run the block as one exclusive transaction, rolled back when it raises. Creates a missing index."""
        with self._database.write_transaction() as connection:
            yield RegistryTables(connection)

    def quick_check(self) -> str | None:
        """The first fault that SQLite's own check finds in the file, or None."""
        with self.read_transaction() as tables:
            result = tables.quick_check()
        return None if result == "ok" else result


class RegistryTables:
    """Reads and writes the registry's tables (versions, metrics, installs, blocked nets) within one transaction."""

    def __init__(self, connection: sqlite3.Connection) -> None:
        self._db = connection
        self._db.row_factory = sqlite3.Row

    def versions(self, key: ConfigKey | None = None) -> tuple[ModelVersion, ...]:
        """The versions of a configuration, or all, oldest first."""
        where = "" if key is None else " WHERE config_key = ?"
        rows = self._db.execute(f"SELECT * FROM versions{where} ORDER BY config_key, version", _key_params(key))  # noqa: S608
        return tuple(_decode_version(row) for row in rows)

    def get_version(self, key: ConfigKey, version: int) -> ModelVersion | None:
        """Return a version by its number, or None if it does not exist."""
        if not 0 < version <= VERSION_MAX:
            return None
        query = "SELECT * FROM versions WHERE config_key = ? AND version = ?"
        row = self._db.execute(query, (str(key), version)).fetchone()
        return None if row is None else _decode_version(row)

    def find_by_digest(self, sha256: str) -> ModelVersion | None:
        """One version by its digest."""
        row = self._db.execute("SELECT * FROM versions WHERE sha256 = ?", (sha256,)).fetchone()
        return None if row is None else _decode_version(row)

    def find_by_prefix(self, prefix: str) -> tuple[ModelVersion, ...]:
        """The versions whose digest begins with these hex digits; at most two, enough to see that it is ambiguous."""
        query = "SELECT * FROM versions WHERE substr(sha256, 1, ?) = ? LIMIT 2"
        return tuple(_decode_version(row) for row in self._db.execute(query, (len(prefix), prefix)))

    def production_version(self, key: ConfigKey) -> ModelVersion | None:
        """The production version of a configuration."""
        query = "SELECT * FROM versions WHERE config_key = ? AND stage = 'production'"
        row = self._db.execute(query, (str(key),)).fetchone()
        return None if row is None else _decode_version(row)

    def next_version_number(self, key: ConfigKey) -> int:
        """The number of the next version: 1, 2, 3 .. within a configuration."""
        query = "SELECT coalesce(max(version), 0) + 1 FROM versions WHERE config_key = ?"
        return int(self._db.execute(query, (str(key),)).fetchone()[0])

    def add_version(self, new: ModelVersion, reason: str) -> ModelVersion:
        """Add a version and return it as stored. Raises StorageError if SQLite cannot store one of its values."""
        mappings = (json.dumps(part, allow_nan=False) for part in (new.data, new.train, new.gauntlet))
        row = (
            new.sha256, str(new.key), new.version, new.size_bytes, new.stage.value, new.arch, new.rules_digest,
            new.label, new.trained_at, new.elo, new.parent, *mappings, format_utc(new.registered_at),
        )  # fmt: skip
        try:
            self._db.execute(f"INSERT INTO versions VALUES ({', '.join('?' * len(row))})", row)  # noqa: S608
        except (OverflowError, UnicodeEncodeError) as error:
            raise StorageError(
                f"{new.sha256[:16]}: its header contains something that the index cannot store: {error}"
            ) from None
        self._record_transition(Transition(new.sha256, None, new.stage, new.registered_at, reason))
        return _decode_version(self._db.execute("SELECT * FROM versions WHERE sha256 = ?", (new.sha256,)).fetchone())

    def set_stage(self, version: ModelVersion, stage: Stage, at: datetime, reason: str) -> None:
        """Move a version to another stage and record the transition."""
        self._db.execute("UPDATE versions SET stage = ? WHERE sha256 = ?", (stage.value, version.sha256))
        self._record_transition(Transition(version.sha256, version.stage, stage, at, reason))

    def remove_version(self, sha256: str) -> None:
        """Remove a version with its metrics and transitions."""
        for table in ("metrics", "transitions", "versions"):
            self._db.execute(f"DELETE FROM {table} WHERE sha256 = ?", (sha256,))  # noqa: S608

    def _record_transition(self, step: Transition) -> None:
        source = None if step.from_stage is None else step.from_stage.value
        row = (step.sha256, source, step.to_stage.value, format_utc(step.at), step.reason)
        self._db.execute("INSERT INTO transitions VALUES (NULL, ?, ?, ?, ?, ?)", row)

    def transitions(self, sha256: str) -> tuple[Transition, ...]:
        """The changes of a version's stage, oldest first."""
        rows = self._db.execute("SELECT * FROM transitions WHERE sha256 = ? ORDER BY id", (sha256,))
        return tuple(_decode_transition(row) for row in rows)

    def add_metrics(self, sha256: str, at: datetime, measured: str) -> None:
        """Append metrics, given as JSON."""
        self._db.execute("INSERT INTO metrics VALUES (NULL, ?, ?, ?)", (sha256, format_utc(at), measured))

    def metrics(self, sha256: str) -> tuple[Measured, ...]:
        """All metrics of a version, in the order in which they were added."""
        rows = self._db.execute("SELECT at, measured FROM metrics WHERE sha256 = ? ORDER BY id", (sha256,))
        return tuple(_decode_metrics(row) for row in rows)

    def pending_installs(self, key: ConfigKey | None = None) -> tuple[PendingInstall, ...]:
        """The unfinished installs of a configuration, or all."""
        where = "" if key is None else " WHERE config_key = ?"
        rows = self._db.execute(f"SELECT * FROM installs{where}", _key_params(key))  # noqa: S608
        return tuple(_decode_install(row) for row in rows)

    def add_pending_install(self, install: PendingInstall) -> None:
        """Record that an install begins."""
        row = (str(install.key), install.sha256, format_utc(install.at), install.reason, int(install.restores))
        self._db.execute("INSERT INTO installs VALUES (?, ?, ?, ?, ?)", row)

    def remove_pending_install(self, install: PendingInstall) -> None:
        """Remove the record of an install that is finished or abandoned."""
        row = (str(install.key), install.sha256)
        self._db.execute("DELETE FROM installs WHERE config_key = ? AND sha256 = ?", row)

    def block_digest(self, sha256: str, at: datetime, reason: str) -> None:
        """Record that a digest must not be installed; if it is blocked already, its first reason is kept."""
        self._db.execute("INSERT OR IGNORE INTO blocked VALUES (?, ?, ?)", (sha256, format_utc(at), reason))

    def unblock_digest(self, sha256: str) -> None:
        """Allow a digest to be installed again."""
        self._db.execute("DELETE FROM blocked WHERE sha256 = ?", (sha256,))

    def blocked_digests(self) -> Mapping[str, str]:
        """The blocked digests, each with the reason."""
        return dict(self._db.execute("SELECT sha256, reason FROM blocked ORDER BY at").fetchall())

    def quick_check(self) -> str:
        """The result of SQLite's own check of the file: "ok", or the first fault."""
        return str(self._db.execute("PRAGMA quick_check").fetchone()[0])


def _key_params(key: ConfigKey | None) -> tuple[str, ...]:
    return () if key is None else (str(key),)


@contextmanager
def _wrap_decode_errors() -> Iterator[None]:
    try:
        yield
    except (ValueError, TypeError, RulesError) as error:
        raise StorageError(f"the index contains invalid data ({error}); {DAMAGE_ADVICE}") from error


def _decode_version(row: sqlite3.Row) -> ModelVersion:
    plain_columns = ("version", "sha256", "size_bytes", "arch", "rules_digest", "label", "trained_at", "elo", "parent")
    with _wrap_decode_errors():
        return ModelVersion(
            key=ConfigKey.parse(row["config_key"]),
            stage=Stage(row["stage"]),
            registered_at=datetime.fromisoformat(row["registered_at"]),
            **{name: json.loads(row[name]) for name in ("data", "train", "gauntlet")},
            **{name: row[name] for name in plain_columns},
        )


def _decode_transition(row: sqlite3.Row) -> Transition:
    source = row["from_stage"]
    with _wrap_decode_errors():
        return Transition(
            sha256=row["sha256"],
            from_stage=None if source is None else Stage(source),
            to_stage=Stage(row["to_stage"]),
            at=datetime.fromisoformat(row["at"]),
            reason=row["reason"],
        )


def _decode_metrics(row: sqlite3.Row) -> Measured:
    with _wrap_decode_errors():
        return Measured(datetime.fromisoformat(row["at"]), json.loads(row["measured"]))


def _decode_install(row: sqlite3.Row) -> PendingInstall:
    with _wrap_decode_errors():
        at = datetime.fromisoformat(row["at"])
        key = ConfigKey.parse(row["config_key"])
        return PendingInstall(key, row["sha256"], at, row["reason"], bool(row["restores"]))
