"""A SQLite file that several processes can use at once and that survives kill -9.

Every call opens the file, so no connection is kept between calls and forking is safe. Writers take turns
(`BEGIN IMMEDIATE`), readers never wait (WAL). A file that is damaged or belongs to another program is a StorageError.
"""

import os
import sqlite3
from collections.abc import Iterator
from contextlib import AbstractContextManager, closing, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import quote

from ringrift_core.errors import StorageError
from ringrift_core.storage import exists, make_folder, temporary_path

BUSY_TIMEOUT_S = 30.0  # how long a writer waits for another one, which may copy a large net under the lock for seconds
ADVICE = {
    "SQLITE_BUSY": f"another process has kept it locked for {BUSY_TIMEOUT_S:.0f} s: try again",
    "SQLITE_FULL": "the disk is full: free some space",
    "SQLITE_READONLY": "make the file and its folder writable by this user",
    "SQLITE_CANTOPEN": "make the folder writable by this user",
    "SQLITE_PERM": "make the file and its folder writable by this user",
    "SQLITE_IOERR": "the disk is full or failing: free some space or check it",
}


@dataclass(frozen=True, slots=True)
class DatabaseFormat:
    """Describes one kind of SQLite file."""

    name: str  # such as "index of a registry"
    application_id: int  # distinguishes it from the files of other programs
    version: int
    tables: str  # SQL that creates the tables
    damage_advice: str  # advice for the user when a file is damaged

    @property
    def schema_sql(self) -> str:
        """SQL that sets up a new file."""
        return f"{self.tables}PRAGMA application_id = {self.application_id};\nPRAGMA user_version = {self.version};\n"


def connect(target: str | Path, busy_s: float = BUSY_TIMEOUT_S) -> sqlite3.Connection:
    """Open a SQLite file, by path or URI, so that committed transactions survive a power cut.

    Each statement outside of BEGIN and COMMIT is its own transaction. sqlite3.Error when the file cannot be used.
    """
    uri = str(target).startswith("file:")
    connection = sqlite3.connect(target, uri=uri, timeout=busy_s, isolation_level=None)  # noqa: TID251 - the one place
    try:
        connection.execute("PRAGMA synchronous = FULL")
        connection.execute("PRAGMA fullfsync = ON")  # see `fsync_file`; has an effect only on macOS
        connection.execute("PRAGMA checkpoint_fullfsync = ON")
    except BaseException:
        connection.close()
        raise
    return connection


class SqliteDatabase:
    """Read and write transactions on one file; there is nothing to close."""

    def __init__(self, path: Path, file_format: DatabaseFormat) -> None:
        self.path = path
        self._format = file_format

    @contextmanager
    def read_transaction(self) -> Iterator[sqlite3.Connection]:
        """Open a consistent view, empty if the file does not exist yet; StorageError when it is damaged."""
        with self._translate_errors():
            if exists(self.path):
                database = self._open()
            else:
                database = connect(":memory:")
                database.executescript(self._format.schema_sql)
            with closing(database) as connection:
                connection.execute("BEGIN")
                yield connection

    @contextmanager
    def write_transaction(self) -> Iterator[sqlite3.Connection]:
        """Run the block as one exclusive transaction, rolled back when it raises. Creates a missing file."""
        if not self.path.exists():
            self._create_atomically()
        with self._translate_errors(), closing(self._open()) as connection, connection:
            connection.execute("BEGIN IMMEDIATE")
            yield connection

    def _open(self) -> sqlite3.Connection:
        if self.path.stat().st_size == 0:
            raise StorageError(f"{self.path} is damaged (the file is empty); {self._format.damage_advice}")
        connection = connect(f"file:{quote(str(self.path))}?mode=rw")
        try:
            self._check_app_and_version(connection)
            connection.execute("PRAGMA foreign_keys = ON")
        except BaseException:
            connection.close()
            raise
        return connection

    def _check_app_and_version(self, connection: sqlite3.Connection) -> None:
        (application_id,) = connection.execute("PRAGMA application_id").fetchone()
        (version,) = connection.execute("PRAGMA user_version").fetchone()
        if application_id != self._format.application_id:
            raise StorageError(f"{self.path} belongs to another program; {self._format.damage_advice}")
        if version != self._format.version:
            raise StorageError(
                f"{self.path} has format version {version}, but this program reads version {self._format.version}: "
                "use the program that wrote it"
            )

    def _create_atomically(self) -> None:
        """Link the finished file into place, so that no process sees it incomplete; the first creator wins."""
        make_folder(self.path.parent)
        if Path(f"{self.path}-wal").exists() and not self.path.exists():
            raise StorageError(
                f"{self.path} is missing, but its -wal file exists; restore the database, or move the -wal and "
                "-shm files elsewhere too"
            )
        temporary = temporary_path(self.path)
        try:
            with self._translate_errors():
                with closing(connect(temporary)) as connection:
                    connection.execute("PRAGMA journal_mode = WAL")
                    connection.executescript(self._format.schema_sql)
                with suppress(FileExistsError):
                    os.link(temporary, self.path)
        finally:
            for part in (temporary, Path(f"{temporary}-wal"), Path(f"{temporary}-shm")):
                with suppress(OSError):
                    part.unlink(missing_ok=True)

    def _translate_errors(self) -> AbstractContextManager[None]:
        return translate_sqlite_errors(self.path, self._format.name, self._format.damage_advice)


@contextmanager
def translate_sqlite_errors(path: Path, name: str, damaged: str) -> Iterator[None]:
    """Turn SQLite and disk errors into StorageErrors; `name` is the kind of file, `damaged` the advice for damage."""
    try:
        yield
    except sqlite3.OperationalError as error:
        code = getattr(error, "sqlite_errorname", None) or ""
        advice = next((text for prefix, text in ADVICE.items() if code.startswith(prefix)), damaged)
        raise StorageError(f"{error}; {advice}", path=path) from error
    except sqlite3.DatabaseError as error:
        raise StorageError(f"damaged, or not a valid {name} ({error}); {damaged}", path=path) from error
    except OSError as error:
        raise StorageError(f"{error.strerror}; check the disk and the folder", path=path) from error
