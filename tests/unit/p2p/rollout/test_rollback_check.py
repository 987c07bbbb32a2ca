"""A rollback is refused also for a node that has no log of its own."""

from managers.machine.node_folder import NodeFolder
from managers.machine.node_store import NodeStore, put_metadata_action
from p2p.membership.repair.stopped_node import SCHEMA_FACT
from p2p.rollout.rollback_check import read_needed_schema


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
