"""NodeStore: the SQLite file with a node's local state, on which no other node relies.

It has one connection, on one thread (that of `StateManager`). A damaged file is set aside and replaced by a new one; a
file of another program or of a newer version is refused. Committed transactions survive a power cut. Writing new rows
deletes those that are too old, or that come from a clock that was ahead.
"""

import json
import logging
import os
import sqlite3
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import astuple, dataclass
from pathlib import Path
from typing import Any

from managers.machine.resource_monitor import ResourceSnapshot
from managers.runtime.circuit_breaker import StoredCircuit
from ringrift_core.errors import InvalidArgumentError, PreconditionError, StorageError
from ringrift_core.sqlite_database import connect, translate_sqlite_errors
from ringrift_core.storage import make_folder
from ringrift_core.units import HOUR_S, MINUTE_S

APPLICATION_ID = 0x52524E31  # "RRN1"
MIGRATIONS = (  # the statements that lead from each version to the next; a released migration must never change
    (
        "CREATE TABLE node_meta (name TEXT PRIMARY KEY, value TEXT NOT NULL) WITHOUT ROWID",
        """CREATE TABLE resource_samples (minute INTEGER PRIMARY KEY, at REAL NOT NULL,
           disk_free_bytes INTEGER NOT NULL, memory_free_bytes INTEGER NOT NULL, cpu_percent REAL NOT NULL,
           gpus INTEGER NOT NULL, gpu_memory_free_bytes INTEGER, gpu_busy_percent REAL)""",
        """CREATE TABLE refusals (hour INTEGER NOT NULL, code TEXT NOT NULL, count INTEGER NOT NULL,
           PRIMARY KEY (hour, code)) WITHOUT ROWID""",
        """CREATE TABLE breakers (target TEXT PRIMARY KEY, failures INTEGER NOT NULL, reason TEXT NOT NULL,
           retry_at REAL) WITHOUT ROWID""",
    ),
)
# This table is created on demand.
RECORDS_TABLE = """CREATE TABLE IF NOT EXISTS records (id INTEGER PRIMARY KEY, kind TEXT NOT NULL, name TEXT NOT NULL,
    value TEXT NOT NULL, UNIQUE (kind, name))"""
NAME = "state of a node"
DAMAGED = "stop the node and move the file aside: the node will create a new one"
EPOCH = "cluster_epoch"  # a name in node_meta; its value never decreases
SAMPLES_S = 48 * HOUR_S  # how long samples are kept
REFUSALS_S = 7 * 24 * HOUR_S
# Rows that are dated further in the future than this come from a clock that has since been set back.
AHEAD_S = 2 * HOUR_S
CODES_MAX = 100  # this many refusal codes are counted per hour; further ones count as OTHER
OTHER = "other"
COUNT_MAX = 1 << 40  # at most this many refusals are added at once
FACTS_MAX = 256
NAME_CHARS_MAX = 100
VALUE_BYTES_MAX = 1 << 16  # the limit on a metadata value, as JSON
TIME_MAX = 1e12  # unix seconds
BUSY_S = 5.0  # how long to wait for a lock, which only a person who inspects the file should hold

Json = bool | int | float | str | list["Json"] | dict[str, "Json"] | None

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class ResourceSample:
    """Free resources and load of the machine in one minute."""

    at: float  # unix seconds
    disk_free_bytes: int
    memory_free_bytes: int
    cpu_percent: float
    gpus: int = 0  # the number of working GPUs
    gpu_memory_free_bytes: int | None = None  # sum over the GPUs
    gpu_busy_percent: float | None = None  # average over the GPUs

    @classmethod
    def of(cls, snapshot: ResourceSnapshot, at: float) -> "ResourceSample":
        """Make a sample from the resources measured at a time."""
        working = [gpu for gpu in snapshot.gpus.devices if not gpu.trouble]
        free_bytes = [gpu.memory_free_bytes for gpu in working if gpu.memory_free_bytes is not None]
        busy_percents = [gpu.busy_percent for gpu in working if gpu.busy_percent is not None]
        return cls(
            at=at,
            disk_free_bytes=snapshot.disk_free_bytes,
            memory_free_bytes=snapshot.memory_free_bytes,
            cpu_percent=snapshot.cpu_percent,
            gpus=len(working),
            gpu_memory_free_bytes=sum(free_bytes) if free_bytes else None,
            gpu_busy_percent=sum(busy_percents) / len(busy_percents) if busy_percents else None,
        )


@dataclass(frozen=True, slots=True)
class RefusedRequestCount:
    """How many requests the node refused with one error code in one hour."""

    hour: int  # hours since the unix epoch
    code: str
    count: int


class NodeStore:
    """The file with the local state. Every call may block on the disk and raise StorageError."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._connection: sqlite3.Connection | None = None

    def open(self) -> str:
        """Open the file, creating or migrating it if necessary; return a warning for people, or ""."""
        make_folder(self.path.parent)
        with translate_sqlite_errors(self.path, NAME, DAMAGED):
            try:
                self._connect()
            except sqlite3.OperationalError:
                self.close()
                raise
            except sqlite3.DatabaseError as error:
                self.close()
                damaged_path = self._move_damaged_file()
                self._connect()
                warning = f"{self.path}: damaged ({error}); moved to {damaged_path.name} and replaced by a new one"
                logger.warning("%s", warning)
                return warning
            except BaseException:
                self.close()
                raise
        return ""

    def write_metadata(self, facts: Mapping[str, Json]) -> None:
        """Store metadata by name. A value of None deletes its entry.

        Raise InvalidArgumentError for an invalid name or value, and PreconditionError for too many entries.
        """
        with self._transaction() as connection:
            for name, value in facts.items():
                text = _encode_value(name, value)
                if text is None:
                    connection.execute("DELETE FROM node_meta WHERE name = ?", (name,))
                    continue
                # The epoch only ever grows. Any other value is replaced.
                connection.execute(
                    "INSERT INTO node_meta VALUES (?1, ?2) ON CONFLICT (name) DO UPDATE SET value = "
                    "CASE WHEN ?1 = ?3 THEN max(CAST(value AS INTEGER), CAST(?2 AS INTEGER)) ELSE ?2 END",
                    (name, text, EPOCH),
                )
            (count,) = connection.execute("SELECT count(*) FROM node_meta").fetchone()
            if count > FACTS_MAX:
                raise PreconditionError(f"a node's local database can hold at most {FACTS_MAX} entries; delete some")

    def write_sample(self, sample: ResourceSample) -> None:
        """Store the machine's load and free memory; the last sample of a minute is kept."""
        if not 0 <= sample.at < TIME_MAX:
            raise InvalidArgumentError(f"a sample's time must be in unix seconds, not {sample.at}")
        minute = int(sample.at // MINUTE_S)
        with self._transaction() as connection:
            connection.execute(
                "INSERT OR REPLACE INTO resource_samples VALUES (?, ?, ?, ?, ?, ?, ?, ?)", (minute, *astuple(sample))
            )
            connection.execute(
                "DELETE FROM resource_samples WHERE at < ? OR at > ?", (sample.at - SAMPLES_S, sample.at + AHEAD_S)
            )

    def count_refusals(self, code: str, count: int, at: float) -> None:
        """Add `count` to the requests that were refused with this error code in the hour of `at`."""
        hour = int(at // HOUR_S)
        name = code[:NAME_CHARS_MAX]
        if not 0 < count <= COUNT_MAX:
            raise InvalidArgumentError(f"the number of refused requests must be from 1 to {COUNT_MAX}, not {count}")

        with self._transaction() as connection:
            rows = connection.execute("SELECT code FROM refusals WHERE hour = ?", (hour,))
            known_codes = {row[0] for row in rows} - {OTHER}
            stored_code = name if name in known_codes or len(known_codes) < CODES_MAX else OTHER
            connection.execute(
                "INSERT INTO refusals VALUES (?, ?, ?) "
                "ON CONFLICT (hour, code) DO UPDATE SET count = count + excluded.count",
                (hour, stored_code, count),
            )
            first_hour = int((at - REFUSALS_S) // HOUR_S)
            last_hour = int((at + AHEAD_S) // HOUR_S)
            connection.execute("DELETE FROM refusals WHERE hour < ? OR hour > ?", (first_hour, last_hour))

    def write_breakers(self, rows: Iterable[StoredCircuit]) -> None:
        """Replace the stored states of the circuit breakers."""
        with self._transaction() as connection:
            connection.execute("DELETE FROM breakers")
            connection.executemany("INSERT INTO breakers VALUES (?, ?, ?, ?)", map(astuple, rows))

    def write_records(self, kind: str, records: Mapping[str, str | None]) -> None:
        """Store records by name; None deletes one. The caller bounds their number."""
        with self._transaction() as connection:
            connection.execute(RECORDS_TABLE)
            for name, value in records.items():
                connection.execute("DELETE FROM records WHERE kind = ? AND name = ?", (kind, name))
                if value is not None:
                    connection.execute("INSERT INTO records VALUES (NULL, ?, ?, ?)", (kind, name, value))

    def read_metadata(self) -> dict[str, Json]:
        """Read all metadata entries, by name."""
        try:
            return {name: json.loads(value) for name, value in self._query("SELECT name, value FROM node_meta")}
        except (ValueError, TypeError) as error:
            raise StorageError(
                f"damaged: a stored value is not valid JSON ({error}); {DAMAGED}", path=self.path
            ) from error

    def read_highest_epoch(self) -> int:
        """Read the highest epoch that was ever seen, or 0 if there is none."""
        rows = self._query("SELECT CAST(value AS INTEGER) FROM node_meta WHERE name = ?", EPOCH)
        return int(rows[0][0]) if rows else 0

    def read_resource_samples(self, since: float) -> tuple[ResourceSample, ...]:
        """Read the samples since a time (unix seconds), the oldest first."""
        rows = self._query("SELECT * FROM resource_samples WHERE at >= ? ORDER BY minute", since)
        return tuple(ResourceSample(*columns) for _minute, *columns in rows)

    def read_refusals(self) -> tuple[RefusedRequestCount, ...]:
        """Read how many requests were refused, by hour and error code."""
        return tuple(RefusedRequestCount(*row) for row in self._query("SELECT hour, code, count FROM refusals"))

    def read_breakers(self) -> tuple[StoredCircuit, ...]:
        """Read the stored states of the circuit breakers."""
        rows = self._query("SELECT target, failures, reason, retry_at FROM breakers")
        return tuple(StoredCircuit(*row) for row in rows)

    def read_records(self, kind: str) -> dict[str, str]:
        """Read the records of one kind by name, in the order in which they were written."""
        if not self._query("SELECT 1 FROM sqlite_master WHERE name = 'records'"):
            return {}
        return dict(self._query("SELECT name, value FROM records WHERE kind = ? ORDER BY id", kind))

    def close(self) -> None:
        """Close the file. Idempotent."""
        connection = self._connection
        self._connection = None
        if connection is not None:
            with suppress(sqlite3.Error):  # everything that was acknowledged is on the disk
                connection.close()

    @contextmanager
    def _transaction(self) -> Iterator[sqlite3.Connection]:
        """Run the block as one transaction, which is on the disk when it ends, and rolled back if it raises."""
        connection = self._require_connection()
        with translate_sqlite_errors(self.path, NAME, DAMAGED), connection:
            connection.execute("BEGIN IMMEDIATE")
            try:
                yield connection
            except (OverflowError, ValueError, sqlite3.InterfaceError) as error:
                raise InvalidArgumentError(f"{self.path}: cannot be saved: {error}") from error

    def _query(self, query: str, *parameters: object) -> list[Any]:
        with translate_sqlite_errors(self.path, NAME, DAMAGED):
            return self._require_connection().execute(query, parameters).fetchall()

    def _require_connection(self) -> sqlite3.Connection:
        if self._connection is None:
            raise StorageError(f"{self.path} is not open")
        return self._connection

    def _connect(self) -> None:
        """Open, check and migrate the file. Raise sqlite3.DatabaseError if it is damaged."""
        connection = connect(self.path, BUSY_S)
        self._connection = connection

        (application_id,) = connection.execute("PRAGMA application_id").fetchone()
        (version,) = connection.execute("PRAGMA user_version").fetchone()
        (table_count,) = connection.execute("SELECT count(*) FROM sqlite_master").fetchone()
        if application_id != APPLICATION_ID and (application_id or version or table_count):
            raise StorageError(f"{self.path} belongs to another program; {DAMAGED}")
        if version > len(MIGRATIONS):
            raise StorageError(
                f"{self.path} has format version {version}, but this program supports {len(MIGRATIONS)}: use the "
                "program that wrote it, or move the file aside; the node can run without its contents"
            )

        results = [str(row[0]) for row in connection.execute("PRAGMA quick_check(1)")]
        if results != ["ok"]:
            raise sqlite3.DatabaseError(" ".join(results))
        connection.execute("PRAGMA journal_mode = WAL")
        self._migrate(connection, version)

    def _migrate(self, connection: sqlite3.Connection, version: int) -> None:
        """Apply all missing migrations, or none."""
        if version == len(MIGRATIONS):
            return
        connection.execute("BEGIN IMMEDIATE")
        for statements in MIGRATIONS[version:]:
            for statement in statements:
                connection.execute(statement)
        connection.execute(f"PRAGMA application_id = {APPLICATION_ID}")
        connection.execute(f"PRAGMA user_version = {len(MIGRATIONS)}")
        connection.execute("COMMIT")

    def _move_damaged_file(self) -> Path:
        """Rename the damaged file and its WAL files, replacing the one that was set aside before."""
        damaged_path = self.path.with_name(f"{self.path.name}.damaged")
        for suffix in ("-wal", "-shm"):
            with suppress(FileNotFoundError):
                os.replace(f"{self.path}{suffix}", f"{damaged_path}{suffix}")
        self.path.replace(damaged_path)
        return damaged_path


def _encode_value(name: str, value: Json) -> str | None:
    if not 0 < len(name) <= NAME_CHARS_MAX:
        raise InvalidArgumentError(
            f"a node database entry's name must be 1 to {NAME_CHARS_MAX} characters long; got {name[:60]!r}"
        )
    if name == EPOCH and (isinstance(value, bool) or not isinstance(value, int) or not 0 <= value < 1 << 62):
        raise InvalidArgumentError(f"{EPOCH} must be a whole number of at least 0, not {value!r}"[:200])
    if value is None:
        return None
    try:
        text = json.dumps(value, allow_nan=False, sort_keys=True)
    except (TypeError, ValueError, RecursionError) as error:
        raise InvalidArgumentError(f"the node database entry {name} cannot be stored as JSON: {error}") from None
    if len(text) > VALUE_BYTES_MAX:
        raise InvalidArgumentError(
            f"the node database entry {name} is {len(text)} bytes; the maximum is {VALUE_BYTES_MAX}"
        )
    return text
