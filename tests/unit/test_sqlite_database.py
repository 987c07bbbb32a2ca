"""Transactions on a SQLite file that several processes share."""

import os
import sqlite3
from dataclasses import replace

import pytest

from ringrift_core.errors import StorageError
from ringrift_core.sqlite_database import DatabaseFormat, SqliteDatabase, translate_sqlite_errors

TABLES = "CREATE TABLE nets (id INTEGER PRIMARY KEY, parent REFERENCES nets);"
FORMAT = DatabaseFormat("index", 7, 1, TABLES, "rebuild it")


@pytest.fixture
def database(tmp_path):
    return SqliteDatabase(tmp_path / "folder" / "index.sqlite", FORMAT)


def insert(database, *nets):
    with database.write_transaction() as connection:
        connection.executemany("INSERT INTO nets VALUES (?, ?)", nets)


def count_nets(connection):
    return connection.execute("SELECT count(*) FROM nets").fetchone()[0]


def test_a_reader_keeps_its_view_and_holds_up_no_writer(database):
    insert(database, (1, None))
    assert os.listdir(database.path.parent) == ["index.sqlite"]
    with database.read_transaction() as connection:
        assert connection.execute("PRAGMA journal_mode").fetchone() == ("wal",)
        assert count_nets(connection) == 1
        insert(database, (2, 1))
        assert count_nets(connection) == 1


def test_a_dangling_reference_rolls_back_the_whole_transaction(database):
    with pytest.raises(StorageError, match="FOREIGN KEY"):
        insert(database, (1, None), (2, 99))
    with database.read_transaction() as connection:
        assert count_nets(connection) == 0


@pytest.mark.parametrize(
    ("changes", "message"), [({"application_id": 8}, "another program"), ({"version": 2}, "format version 1")]
)
def test_a_file_of_another_format_is_refused(database, changes, message):
    insert(database)
    with pytest.raises(StorageError, match=message):
        insert(SqliteDatabase(database.path, replace(FORMAT, **changes)))


@pytest.mark.parametrize(("name", "message"), [("index.sqlite", "file is empty"), ("index.sqlite-wal", "is missing")])
def test_the_remains_of_a_database_are_not_replaced_by_a_new_one(database, name, message):
    database.path.parent.mkdir()
    database.path.with_name(name).touch()
    with pytest.raises(StorageError, match=message):
        insert(database)


@pytest.mark.parametrize(("code", "advice"), [("SQLITE_IOERR_WRITE", "full or failing"), (None, "rebuild it")])
def test_an_error_comes_with_the_advice_for_its_cause(code, advice):
    error = sqlite3.OperationalError("failed")
    error.sqlite_errorname = code
    with pytest.raises(StorageError, match=advice), translate_sqlite_errors("file", "index", "rebuild it"):
        raise error
