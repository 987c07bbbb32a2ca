"""A rollback is refused also for a node that has no log of its own."""

from types import SimpleNamespace

import pytest

from managers.machine.node_folder import NodeFolder
from managers.machine.node_store import NodeStore, put_metadata_action
from managers.state.schema import SCHEMA_NEWEST
from p2p.membership.repair.stopped_node import SCHEMA_FACT
from p2p.rollout import rollback_check
from p2p.rollout.rollback_check import read_needed_schema
from tests.support.builders.stored_cluster import StoredCluster


def test_a_stopped_non_voter_needs_the_schema_of_its_cluster(tmp_path):
    assert read_needed_schema(tmp_path) == 1
    store = NodeStore(NodeFolder(tmp_path).node_state)
    store.open()
    try:
        assert read_needed_schema(tmp_path) == 1
        store.run_transaction([put_metadata_action({SCHEMA_FACT: 2})])
        assert read_needed_schema(tmp_path) == 2, "as after kill -9, the fact is only in the write-ahead log"
    finally:
        store.close()
    files = set(tmp_path.rglob("*"))
    assert read_needed_schema(tmp_path) == 2
    assert set(tmp_path.rglob("*")) == files


@pytest.mark.parametrize(("query_code", "schema", "code"), [(0, "2", 0), (0, "1", 3), (1, "", 3)])
def test_a_release_must_support_the_schema_of_the_running_node(tmp_path, monkeypatch, capsys, query_code, schema, code):
    monkeypatch.setattr(rollback_check, "fetch_blocking", lambda *_: b'{"schema_version": 2}')
    monkeypatch.setattr(rollback_check, "run_child", lambda *_: SimpleNamespace(returncode=query_code, stdout=schema))
    assert rollback_check.main(str(tmp_path), "python") == code
    assert ("lacks state schema 2" in capsys.readouterr().err) is (code != 0)


def test_a_damaged_database_is_reported_and_left_unchanged(tmp_path, capsys):
    database = NodeFolder(tmp_path).node_state
    database.parent.mkdir()
    database.write_text("not a database")
    assert read_needed_schema(tmp_path) == 1
    assert "the schema of the cluster may be unknown" in capsys.readouterr().err
    assert database.read_text() == "not a database"


def test_a_log_shows_the_schema_even_if_no_node_has_recorded_it(tmp_path):
    cluster = StoredCluster(tmp_path)
    cluster.back_up()
    folder, _ = cluster.restore()
    assert read_needed_schema(folder.root) == SCHEMA_NEWEST
