"""Logs recognize a finalization and lock out earlier releases."""

import asyncio

import pytest

from managers.log import log_format
from managers.log.disk import DiskFolder
from managers.log.durable_log import DurableLog
from managers.log.local_consensus import LocalConsensus
from managers.log.log_recovery import read_log_folder
from managers.machine.node_folder import NodeFolder
from managers.state.cluster_state import ClusterState, snapshot_format_name
from managers.state.commands import CommandEnvelope, FinalizeUpgrade, HaltAll
from managers.state.schema_header import SCHEMA_NEWEST, SchemaTooNewError, read_finalize_target
from managers.state.state_machine import StateMachine
from managers.state.versioned_codec import encode_command, encode_state
from p2p.backup.restore import restore
from p2p.backup.writer import write_backup
from p2p.consensus.process.secure_channel import VERSION_BY_SCHEMA, VERSIONS
from p2p.consensus.raft.log_codec import TAG_BYTES, encode_payloads
from p2p.consensus.raft.log_store import RaftStore
from ringrift_core.errors import StorageError


def encoded(body):
    return encode_command(CommandEnvelope(client=body.kind, sequence=1, at=1.0, body=body), StateMachine().initial())


FINALIZE = encoded(FinalizeUpgrade(schema_version=2))
FINALIZE_TO_3 = encoded(FinalizeUpgrade(schema_version=3))
HALT = encoded(HaltAll(by="admin", reason=FINALIZE.decode()))


def old_release_opens(folder, supported=1):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(log_format, "SCHEMA_NEWEST", supported)
        try:
            read_log_folder(DiskFolder(folder))
        except StorageError as error:
            if "use the program that wrote it" not in str(error):
                raise
            return False
    return True


def test_only_a_finalize_command_names_a_schema():
    assert [read_finalize_target(command) for command in (FINALIZE, HALT, FINALIZE[:-1], b"")] == [2, 1, 1, 1]


@pytest.mark.parametrize("earlier", [[], [HALT]], ids=["new cluster", "upgraded"])
def test_a_single_node_locks_its_log_before_it_acknowledges_a_finalization(tmp_path, earlier):
    async def run():
        async with LocalConsensus(StateMachine(), DurableLog(DiskFolder(tmp_path))) as consensus:
            for command in earlier:
                await consensus.propose(command, 30.0)
            assert old_release_opens(tmp_path)
            await consensus.propose(FINALIZE, 30.0)
            assert not old_release_opens(tmp_path)

    asyncio.run(run())
    log = DurableLog(DiskFolder(tmp_path))
    assert log.recover().records == (*earlier, FINALIZE)
    for _ in range(3):
        log.append([HALT])
        log.compact(b"snapshot")
    log.close()
    assert not old_release_opens(tmp_path)


@pytest.mark.parametrize(
    ("base", "command", "schema"),
    [(1, HALT, 1), (1, FINALIZE, 2), (2, HALT, 2), (1, FINALIZE_TO_3, 3), (2, FINALIZE_TO_3, 3), (3, HALT, 3)],
)
def test_a_voter_locks_its_log_for_a_snapshot_or_an_uncommitted_finalization(tmp_path, base, command, schema):
    store = RaftStore(DiskFolder(tmp_path))
    store.open()
    store.bootstrap_group(1, encode_state(ClusterState(form=snapshot_format_name(base))), ["a"])
    store.add(encode_payloads([bytes(TAG_BYTES) + command]), 4, 1)
    store.sync()
    assert (store.required_schema, old_release_opens(tmp_path)) == (schema, schema == 1)
    assert old_release_opens(tmp_path, supported=2) == (schema <= 2)
    store.close()
    restarted = RaftStore(DiskFolder(tmp_path))
    restarted.open()
    restarted.close()
    assert restarted.required_schema == schema


@pytest.mark.parametrize("schema", [1, 2, 3])
def test_a_restored_cluster_has_the_schema_of_its_backup(tmp_path, schema):
    state, restored = ClusterState(form=snapshot_format_name(schema), cluster_id="c" * 32), NodeFolder(tmp_path / "new")
    (tmp_path / "old").mkdir()
    write_backup(NodeFolder(tmp_path / "old"), state, tmp_path / "backup", 1.0)
    restore(tmp_path / "backup", restored)
    assert StateMachine().load(read_log_folder(DiskFolder(restored.log)).snapshot).schema_version == schema
    assert old_release_opens(restored.log) == (schema == 1)
    assert old_release_opens(restored.log, supported=2) == (schema <= 2)


def test_a_snapshot_of_a_later_schema_is_refused_with_advice():
    snapshot = f'{{"form":"{snapshot_format_name(SCHEMA_NEWEST + 1)}","zones":[]}}'.encode()
    with pytest.raises(SchemaTooNewError, match="upgrade RingRift on this machine"):
        StateMachine().load(snapshot)


def test_every_schema_has_its_own_version_of_the_channel_between_voters():
    versions = [VERSION_BY_SCHEMA[schema] for schema in range(1, SCHEMA_NEWEST + 1)]
    assert versions == sorted(set(versions))
    assert versions[-1] <= VERSIONS[1]
