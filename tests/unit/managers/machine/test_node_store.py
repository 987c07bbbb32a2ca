"""The file with a node's local state, without the thread that usually owns it."""

import sqlite3
from contextlib import closing
from dataclasses import replace

import pytest

from managers.machine.gpu_probe import Gpu, GpuSnapshot
from managers.machine.node_store import (
    COUNT_MAX,
    NodeStore,
    ResourceSample,
)
from managers.machine.resource_monitor import ResourceSnapshot
from ringrift_core.errors import InvalidArgumentError, StorageError


@pytest.fixture
def store(tmp_path):
    with closing(NodeStore(tmp_path / "node.db")) as store:
        yield store


def test_a_sample_sums_the_memory_and_averages_the_load_of_working_gpus():
    gpus = (
        Gpu(0, memory_free_bytes=10, busy_percent=20.0),
        Gpu(1, memory_free_bytes=30, busy_percent=80.0),
        Gpu(2),
        Gpu(3, memory_free_bytes=99, busy_percent=0.0, trouble="lost"),
    )
    resources = replace(ResourceSnapshot(1, 2, 3, 4, 5.0, 6, 7), gpus=GpuSnapshot(gpus))
    assert ResourceSample.of(resources, 60.0) == ResourceSample(60.0, 1, 3, 5.0, 3, 40, 50.0)


def test_the_replacement_of_a_damaged_file_works_at_once(store):
    store.path.write_bytes(b"noise" * 100)
    assert "moved to node.db.damaged" in store.open()
    store.write_metadata({"a": 1})
    assert store.read_metadata() == {"a": 1}


def test_a_stored_value_that_is_not_json_is_reported_as_damage(store):
    store.open()
    store._query("INSERT INTO node_meta VALUES ('a', '{')")
    with pytest.raises(StorageError, match="not valid JSON"):
        store.read_metadata()


@pytest.mark.parametrize("trace", ["PRAGMA application_id = 7", "PRAGMA user_version = 1", "CREATE TABLE theirs (x)"])
def test_any_trace_of_another_program_keeps_the_file_closed(store, trace):
    with closing(sqlite3.connect(store.path)) as connection:
        connection.execute(trace)
    with pytest.raises(StorageError, match="belongs to another program"):
        store.open()
    with pytest.raises(StorageError, match="is not open"):
        store.read_metadata()


@pytest.mark.parametrize("count", [0, COUNT_MAX + 1])
def test_an_impossible_number_of_refusals_is_not_counted(store, count):
    with pytest.raises(InvalidArgumentError, match="must be from 1 to"):
        store.count_refusals("busy", count, 0.0)


def test_records_are_replaced_and_deleted_within_their_kind(store):
    store.open()
    assert store.read_records("job") == {}
    for kind in ("job", "file"):
        store.write_records(kind, {"a": "1", "b": "2", "c": "3"})
    store.write_records("job", {"a": "new", "b": None})
    assert list(store.read_records("job").items()) == [("c", "3"), ("a", "new")]
    assert store.read_records("file") == {"a": "1", "b": "2", "c": "3"}
