"""A voter at rest goes on alone as a new cluster; a node at rest leaves its cluster. Nothing is removed."""

import asyncio
import time
from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import pytest
from typer.testing import CliRunner

from managers.log.disk import DiskFolder, FolderInUseError
from managers.machine.node_folder import NodeFolder
from managers.machine.state_manager import StateManager
from managers.state.commands import (
    CommandEnvelope,
    CommandPayload,
    HaltAll,
    InitClusterId,
    ResumeAll,
    SetVoters,
    TakeRole,
    encode,
)
from managers.state.records.members import LEADER
from managers.state.state_machine import StateMachine
from p2p.cli.node import app
from p2p.consensus.nonvoter.state_backup import write_state_copy
from p2p.consensus.process.pending_requests import TAG_BYTES
from p2p.consensus.raft.log_codec import NO_OP, encode_payloads
from p2p.consensus.raft.log_store import RaftStore
from p2p.membership.join.stored_membership import ADOPTED_FACT, CLUSTER_ID_FACT, CONTACTS_FACT
from p2p.membership.repair import quorum_recovery
from p2p.membership.repair.leave_cluster import lock_and_plan_leave
from p2p.membership.repair.quorum_recovery import (
    LOST,
    SEQ_LEAP,
    lock_and_plan_recovery,
    read_earlier_cluster_ids,
    recover_as_new_cluster,
    replay_log,
    write_lineage,
)
from p2p.membership.repair.stopped_node import NAME_FACT, NON_VOTER_FACT, read_node_facts, write_node_facts
from p2p.node.data_folder import ConsensusMode, detect_consensus_mode
from ringrift_core.errors import RingriftError, StorageError
from tests.support.builders.cluster_state import GAME, StateBuilder, digest

OLD = "0" * 32
AT = datetime(2026, 1, 31, 12, 0, 5, tzinfo=UTC)
NET = digest(7)


def led() -> StateBuilder:
    """Three voters, one of whom leads, and a champion."""
    cluster = StateBuilder()
    cluster.do(InitClusterId(cluster_id=OLD))
    for node in "abc":
        cluster.join(node)
    cluster.do(SetVoters(voters=("a", "b", "c")))
    cluster.do(TakeRole(role=LEADER, node="a", session=1, lease_s=60.0, term=9))
    cluster.force_promote(NET)
    return cluster


def body(cluster: StateBuilder, number: int, wish: CommandPayload) -> bytes:
    return bytes(TAG_BYTES) + encode(cluster.command(wish, "late", number))


def voter(root: Path, *wishes: CommandPayload, agreed: int = 0) -> NodeFolder:
    """The folder of voter b, whose log has a base and some commands; so many of them known to be agreed on."""
    folder, cluster = NodeFolder(root), led()
    folder.node_state.parent.mkdir()
    folder.lock_folder.mkdir(exist_ok=True)
    store = RaftStore(DiskFolder(folder.group))
    store.open()
    store.bootstrap_group(40, cluster.machine.dump(cluster.state), "abc")
    store.add(NO_OP, 4, 9)
    for number, wish in enumerate(wishes, 1):
        store.add(encode_payloads([body(cluster, number, wish)]), 4 + number, 9)
    store.setCurrentTerm(9, "a")
    store.setRaftCommitIndex(4 + agreed)
    store.sync()
    store.close()
    write_node_facts(
        folder, {NAME_FACT: "b", CLUSTER_ID_FACT: OLD, NON_VOTER_FACT: True, ADOPTED_FACT: {"x": 1}, CONTACTS_FACT: []}
    )
    return folder


def names(folder: NodeFolder) -> Sequence[str]:
    return sorted(path.name for path in folder.log.iterdir())


def check_alone(folder: NodeFolder, cluster_id: str) -> None:
    """The folder is that of a new cluster of b alone, with everything that there was."""
    store = RaftStore(DiskFolder(folder.group))
    store.load_read_only()
    assert store.voters == ("b",)
    state, version, uncertain = replay_log(store)
    assert (state.cluster_id, state.voters, dict(state.roles)) == (cluster_id, ("b",), {})
    assert (version, uncertain, sorted(state.members)) == (42, 0, ["a", "b", "c"])
    assert state.halt is not None
    assert state.halt.reason == "late"
    assert state.learner(GAME).champion == NET
    assert state.seq == led().state.seq + 1 + SEQ_LEAP
    assert read_earlier_cluster_ids(folder, cluster_id) == (OLD,)
    facts = read_node_facts(folder)
    names = (CLUSTER_ID_FACT, NAME_FACT, NON_VOTER_FACT, ADOPTED_FACT, CONTACTS_FACT)
    assert {name: facts.get(name) for name in names} == {
        CLUSTER_ID_FACT: cluster_id, NAME_FACT: "b", NON_VOTER_FACT: None, ADOPTED_FACT: None, CONTACTS_FACT: None,
    }  # fmt: skip


LATE = (HaltAll(by="admin", reason="late"), SetVoters(voters=("a", "b", "c")))  # the second one is refused


def test_everything_in_the_log_counts_and_the_old_one_is_kept(tmp_path: Path):
    folder = voter(tmp_path, *LATE, agreed=1)
    before = {path.name: path.read_bytes() for path in folder.group.iterdir()}
    with lock_and_plan_recovery(tmp_path) as found:
        assert (found.node, found.version, found.uncertain, found.voters) == ("b", 42, 1, ("a", "b", "c"))
        text = "\n".join(found.summary_lines())
        assert f"{GAME} {NET[:10]}" in text
        assert {"members: a, b, c", f"node b of the cluster {OLD}; voters: a, b, c"} <= set(found.summary_lines())
        assert "changes committed without this node will be lost" in text
        assert "empty disk" not in text
        assert "empty disk" in "\n".join(replace(found, is_incomplete=True).summary_lines())
        assert "the last 1 commands may not have been committed" in text
        assert {path.name: path.read_bytes() for path in folder.group.iterdir() if path.name != "lock"} == {
            name: content for name, content in before.items() if name != "lock"
        }, "it was only read"
        done = recover_as_new_cluster(found, AT)
    assert done.cluster_id != OLD
    assert names(folder) == ["group", "group.lost-20260131T120005Z"]
    assert {path.name for path in done.archived.iterdir()} == set(before)
    check_alone(folder, done.cluster_id)


@pytest.mark.parametrize("step", ["rename_folder_aside", "write_node_facts", "fsync_folder"])
def test_a_recovery_that_was_cut_off_is_finished_by_the_next_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, step: str
):
    folder = voter(tmp_path, *LATE)

    def cut(*_: object) -> None:
        raise StorageError("cut")

    with monkeypatch.context() as patch, lock_and_plan_recovery(tmp_path) as found:
        patch.setattr(quorum_recovery, step, cut)
        with pytest.raises(StorageError, match="cut"):
            recover_as_new_cluster(found, AT)
    if step == "write_node_facts":
        with pytest.raises(StorageError, match="complete it with: ringrift voters recover"):
            detect_consensus_mode(folder, read_node_facts(folder))
    else:
        assert detect_consensus_mode(folder, read_node_facts(folder)) is ConsensusMode.VOTER
    with lock_and_plan_recovery(tmp_path) as found:
        assert found.interrupted == (step == "write_node_facts")
        assert found.uncertain == (0 if found.interrupted else len(LATE))
        done = recover_as_new_cluster(found, AT)
    assert f"group.{LOST}-20260131T120005Z" in names(folder)
    assert done.archived.name.startswith(f"group.{LOST}-")
    check_alone(folder, done.cluster_id)


def test_the_node_and_its_raft_process_must_have_ended(tmp_path: Path):
    folder = voter(tmp_path)
    for place in (folder.lock_folder, folder.group):
        files = DiskFolder(place)
        files.lock()
        with pytest.raises(FolderInUseError), lock_and_plan_recovery(tmp_path):
            pass
        files.unlock()
    with lock_and_plan_recovery(tmp_path):
        pass


def test_who_has_no_state_of_its_own_recovers_nothing(tmp_path: Path):
    with pytest.raises(RingriftError, match="--data-dir"), lock_and_plan_recovery(tmp_path):
        pass
    folder = NodeFolder(tmp_path)
    folder.node_state.parent.mkdir()
    write_node_facts(folder, {NON_VOTER_FACT: True})
    with pytest.raises(RingriftError, match="has no state to recover from"), lock_and_plan_recovery(tmp_path):
        pass
    store = RaftStore(DiskFolder(folder.group))
    store.open()
    store.close()
    with pytest.raises(RingriftError, match="has no state to recover from"), lock_and_plan_recovery(tmp_path):
        pass


@pytest.mark.parametrize("joining", [False, True])
def test_a_node_that_did_not_vote_goes_on_from_its_copy(tmp_path: Path, joining: bool):
    folder, cluster = NodeFolder(tmp_path), led()
    folder.node_state.parent.mkdir()
    write_node_facts(folder, {NAME_FACT: "b", CLUSTER_ID_FACT: OLD, NON_VOTER_FACT: True})
    write_state_copy(folder.state_copy, 42, cluster.machine.dump(cluster.state), ("a",))
    assert detect_consensus_mode(folder, read_node_facts(folder)) is ConsensusMode.FOLLOWER, (
        "the copy is no log of its own"
    )
    if joining:  # it was to vote, and had not got the state
        store = RaftStore(DiskFolder(folder.group))
        store.open()
        store.close()
    with lock_and_plan_recovery(tmp_path) as found:
        assert (found.node, found.version, found.voters, found.copied) == ("b", 42, ("a",), True)
        assert "run the recovery there instead" in "\n".join(found.summary_lines())
        done = recover_as_new_cluster(found, AT)
    assert done.archived.name == "copy.lost-20260131T120005Z"
    assert detect_consensus_mode(folder, read_node_facts(folder)) is ConsensusMode.VOTER
    store = RaftStore(DiskFolder(folder.group))
    store.load_read_only()
    state, version, _ = replay_log(store)
    assert (version, store.voters, state.voters, state.cluster_id) == (42, ("b",), ("b",), done.cluster_id)
    assert state.learner(GAME).champion == NET


def test_a_damaged_copy_is_not_used(tmp_path: Path):
    folder, cluster = NodeFolder(tmp_path), led()
    folder.node_state.parent.mkdir()
    write_node_facts(folder, {NAME_FACT: "b"})
    write_state_copy(folder.state_copy, 42, cluster.machine.dump(cluster.state), ("a",))
    content = bytearray(folder.state_copy.read_bytes())
    content[len(content) // 2] ^= 1
    folder.state_copy.write_bytes(content)
    with pytest.raises(StorageError, match="damaged"), lock_and_plan_recovery(tmp_path):
        pass


def test_a_person_has_to_type_the_name(tmp_path: Path):
    folder = voter(tmp_path)
    for command in ("recover", "leave"):
        done = CliRunner().invoke(app, ["voters", command, "--data-dir", str(tmp_path)], input="a\n")
        assert isinstance(done.exception, RingriftError)
        assert names(folder) == ["group"]
        assert read_node_facts(folder)[CLUSTER_ID_FACT] == OLD
    done = CliRunner().invoke(app, ["voters", "recover", "--data-dir", str(tmp_path)], input="b\n")
    assert done.exit_code == 0, done.output
    assert read_node_facts(folder)[CLUSTER_ID_FACT] != OLD


def test_who_leaves_keeps_name_and_log_and_is_in_no_cluster(tmp_path: Path):
    folder = voter(tmp_path)
    folder.key.parent.mkdir()
    folder.key.write_text("key")
    done = CliRunner().invoke(app, ["voters", "leave", "--data-dir", str(tmp_path), "--yes"])
    assert done.exit_code == 0, done.output
    (kept,) = tmp_path.glob("raft.left-*")
    assert (kept / "group").exists()
    assert not folder.log.exists()
    facts = read_node_facts(folder)
    assert [facts.get(name) for name in (NAME_FACT, CLUSTER_ID_FACT, NON_VOTER_FACT, ADOPTED_FACT, CONTACTS_FACT)] == [
        "b",
        *[None] * 4,
    ]
    assert folder.key.read_text() == "key"
    with pytest.raises(RingriftError, match="is not in a cluster"), lock_and_plan_leave(tmp_path):
        pass


def test_a_follower_leaves_too(tmp_path: Path):
    folder = NodeFolder(tmp_path)
    folder.node_state.parent.mkdir()
    write_node_facts(folder, {NAME_FACT: "w", CLUSTER_ID_FACT: OLD, NON_VOTER_FACT: True})
    done = CliRunner().invoke(app, ["voters", "leave", "--data-dir", str(tmp_path)], input="w\n")
    assert done.exit_code == 0, done.output
    assert "its old log is kept" not in done.output


def test_the_last_command_decides_of_a_client_as_it_did_before(tmp_path: Path):
    """What was answered is answered again: nothing takes effect twice in the recovered cluster."""
    folder = voter(tmp_path, *LATE)
    with lock_and_plan_recovery(tmp_path) as found:
        recover_as_new_cluster(found, AT)
    store = RaftStore(DiskFolder(folder.group))
    store.load_read_only()
    state, _, _ = replay_log(store)
    again, result = StateMachine().apply(
        state, encode(CommandEnvelope(client="late", sequence=1, at=2e3, body=ResumeAll(by="admin")))
    )
    assert again.halt is not None
    assert "already sent the later command 2" in result.reason


def test_facts_are_kept_by_the_same_file_that_a_node_has(tmp_path: Path):
    folder = NodeFolder(tmp_path)
    folder.node_state.parent.mkdir()
    write_node_facts(folder, {"a": 1})

    async def read() -> object:
        async with StateManager(folder.node_state, time.monotonic) as kept:
            return await kept.load_state()

    assert asyncio.run(read()) == read_node_facts(folder) == {"a": 1}


def test_a_lineage_counts_only_for_its_own_cluster_and_must_be_readable(tmp_path):
    folder = NodeFolder(tmp_path)
    assert read_earlier_cluster_ids(folder, "new") == ()
    write_lineage(folder, "new", [OLD])
    assert read_earlier_cluster_ids(folder, "other") == ()
    folder.cluster_lineage.write_text("{")
    with pytest.raises(StorageError, match="damaged"):
        read_earlier_cluster_ids(folder, "new")
