"""Continues a cluster that lost its quorum as a new one (`voters recover`), and records its lineage.

One stopped node continues alone with its state. A voter has the state that its log leads to, any other node the latest
copy that it made while it followed the voters.

It becomes a *new* cluster with a new id. If the old voters come back they have the old id, and both sides refuse each
other, so one cluster never has two leaders. All commands in the voter's log are applied, even those not known to be
committed. The seq jumps ahead, so that fences, epochs and job names of lost commands are never used again.
Its lineage records which clusters a recovered or restored one continues, so that it may use their backup folders.

    write group.recovered -> rename group -> store the facts -> rename group.recovered to group

If the process is interrupted, running the command again finishes the recovery. The node does not start before that.
"""

import secrets
import shutil
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Literal

from pydantic import BaseModel, ValidationError

from managers.log.disk import DiskFolder
from managers.machine.node_folder import NodeFolder
from managers.state.cluster_state import ClusterState
from managers.state.state_machine import StateMachine
from p2p.consensus.nonvoter.state_backup import read_state_copy
from p2p.consensus.raft.log_codec import TAG_BYTES, decode_payloads
from p2p.consensus.raft.log_store import RaftStore
from p2p.membership.join.stored_membership import ADOPTED_FACT, CLUSTER_ID_FACT, CONTACTS_FACT
from p2p.membership.repair import stopped_node
from p2p.membership.repair.stopped_node import rename_folder_aside, write_node_facts
from ringrift_core.errors import RingriftError, StorageError
from ringrift_core.storage import exists, fsync_folder, make_folder, read_bounded, write_atomic

LINEAGE_BYTES_MAX = 1 << 20
SEQ_LEAP = 1_000_000  # more commands than the other voters can have committed without this node
ID_BYTES = 16
NAMED_MAX = 50  # most members that the summary names
DIGEST_CHARS = 10
RECOVERED = "group.recovered"
LOST = "lost"  # the label in the name of the old group's archived folder


class ClusterLineage(BaseModel):
    """The file data/lineage.json."""

    format: Literal["ringrift.lineage/1"] = "ringrift.lineage/1"
    cluster_id: str
    predecessors: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class RecoveryPlan:
    """A stopped node that can be recovered, with its state; its folder is locked."""

    folder: NodeFolder
    node: str
    state: ClusterState
    version: int
    voters: tuple[str, ...]  # the voters according to the node's log
    uncertain: int  # the number of final commands that were not known to be committed
    is_incomplete: bool  # the voter started with an empty disk, and has not received a leader's whole log
    interrupted: bool  # an earlier recovery has written everything but not finished
    copied: bool = False  # the state comes from a non-voter's copy, not from a voter's log

    def summary_lines(self) -> list[str]:
        """Return what the user should know before the recovery."""
        state = self.state
        last_at = f"{datetime.fromtimestamp(state.now, UTC):%Y-%m-%d %H:%M:%S}"
        learners = sorted(state.learners.items())
        champions = [f"{game} {learner.champion[:DIGEST_CHARS]}" for game, learner in learners if learner.champion]
        members = [*sorted(state.members)]
        more = f" and {len(members) - NAMED_MAX} more" if len(members) > NAMED_MAX else ""
        voters = ", ".join(self.voters) or "the leader alone"
        lines = [
            f"node {self.node} of the cluster {state.cluster_id}; voters: {voters}",
            f"version {self.version}, seq {state.seq}, epoch {state.epoch}, last command at {last_at} UTC",
            f"champions: {', '.join(champions) or 'none yet'}",
            f"members: {', '.join(members[:NAMED_MAX])}{more}",
        ]

        if self.interrupted:
            return [*lines, "an unfinished recovery on this node will now be completed"]
        if self.uncertain:
            lines.append(
                f"the last {self.uncertain} commands may not have been committed; they will now count as committed"
            )
        if self.is_incomplete:
            lines.append(
                "this voter started with an empty disk and has not received the whole log: run the recovery on "
                "another node if you can"
            )
        if self.copied:
            lines.append(
                "this node was not a voter: it has only a copy of the state as of that time, so later changes "
                "will be lost; if a voter is left, run the recovery there instead"
            )
        lines += [
            "changes committed without this node will be lost; if several nodes are left, run the recovery on "
            "the one with the highest version",
            "this node will continue alone as a new cluster; its current data is kept",
        ]
        return lines


@dataclass(frozen=True, slots=True)
class RecoveryResult:
    """The result of a recovery."""

    cluster_id: str
    archived: Path  # the old log, or the copy


@contextmanager
def lock_and_plan_recovery(root: Path) -> Iterator[RecoveryPlan]:
    """Lock the folder of a stopped node until the block ends, and read its state without writing to its log.

    Raises RingriftError if the node is running or has no state, and StorageError if its log or its copy is damaged.
    """
    with stopped_node.lock_stopped_node(root) as folder:
        recovered_group = folder.log / RECOVERED
        node = str(stopped_node.read_node_facts(folder).get(stopped_node.NAME_FACT) or "")
        interrupted = recovered_group.exists() and not folder.group.exists()
        path = recovered_group if interrupted else folder.group
        store = RaftStore(DiskFolder(path))
        if path.exists():
            store.load_read_only()

        if store.snapshot is not None:
            state, version, uncertain = replay_log(store)
            is_incomplete = store.must_not_vote
            voters = store.voters or ()
            yield RecoveryPlan(folder, node, state, version, voters, uncertain, is_incomplete, interrupted)
        elif (copy := read_state_copy(folder.state_copy)) is not None:
            state = StateMachine().load(copy.content)
            yield RecoveryPlan(
                folder,
                node,
                state,
                copy.version,
                copy.voters,
                uncertain=0,
                is_incomplete=False,
                interrupted=False,
                copied=True,
            )
        else:
            raise RingriftError(
                f"{root}: this node has no state to recover from: run the recovery on another node, preferably a "
                "voter (see ringrift voters list), or leave the cluster: ringrift voters leave"
            )


def replay_log(store: RaftStore) -> tuple[ClusterState, int, int]:
    """Apply all commands in a voter's log.

    Returns the state, its version, and the number of commands that were not known to be committed.
    """
    machine = StateMachine()
    base = store.snapshot
    assert base is not None
    state = machine.load(base.content)
    version = base.version
    uncertain = 0
    for command, index, _term in store[2:]:  # the first two are in the snapshot
        for payload in decode_payloads(command):
            state, _ = machine.apply(state, payload[TAG_BYTES:])
            version += 1
            if index > store.getRaftCommitIndex():
                uncertain += 1
    return state, version, uncertain


def recover_as_new_cluster(plan: RecoveryPlan, at: datetime) -> RecoveryResult:
    """Turn the folder into that of a new cluster with this node alone.

    Raises StorageError if the disk fails.
    """
    folder = plan.folder
    recovered_group = plan.folder.log / RECOVERED
    if plan.interrupted:
        cluster_id = str(plan.state.cluster_id)
        archived = max(folder.log.glob(f"{folder.group.name}.{LOST}-*"), default=folder.log)
    else:
        cluster_id = secrets.token_hex(ID_BYTES)
        shutil.rmtree(recovered_group, ignore_errors=True)
        _write_new_cluster_log(recovered_group, plan, cluster_id)
        write_lineage(folder, cluster_id, [plan.state.cluster_id])
        old_folders = [path for path in (folder.group, folder.state_copy.parent) if path.exists()]
        archives = [rename_folder_aside(path, LOST, at) for path in old_folders]
        archived = archives[-1] if plan.copied else archives[0]

    facts = {CLUSTER_ID_FACT: cluster_id, stopped_node.NON_VOTER_FACT: None, ADOPTED_FACT: None, CONTACTS_FACT: None}
    write_node_facts(folder, facts)
    recovered_group.rename(folder.group)
    fsync_folder(folder.log)
    return RecoveryResult(cluster_id, archived)


def write_lineage(folder: NodeFolder, cluster_id: str, predecessors: Iterable[str]) -> None:
    """Record the ids of the clusters that a new one continues.

    Raises StorageError if the disk fails.
    """
    lineage = ClusterLineage(cluster_id=cluster_id, predecessors=tuple(sorted(predecessors)))
    make_folder(folder.cluster_lineage.parent)
    write_atomic(folder.cluster_lineage, lineage.model_dump_json().encode())


def read_earlier_cluster_ids(folder: NodeFolder, cluster_id: str) -> tuple[str, ...]:
    """Return the ids of the clusters that a cluster continues, if it was founded in this folder.

    Raises StorageError if the lineage file is damaged.
    """
    if not exists(folder.cluster_lineage):
        return ()
    try:
        lineage = ClusterLineage.model_validate_json(read_bounded(folder.cluster_lineage, LINEAGE_BYTES_MAX))
    except ValidationError:
        raise StorageError("damaged, or written by a newer version; delete it", path=folder.cluster_lineage) from None
    return lineage.predecessors if lineage.cluster_id == cluster_id else ()


def _write_new_cluster_log(path: Path, plan: RecoveryPlan, cluster_id: str) -> None:
    new_fields: dict[str, object] = {
        "cluster_id": cluster_id,
        "voters": (plan.node,),
        "roles": {},
        "admin_token": None,
        "seq": plan.state.seq + SEQ_LEAP,
    }
    store = RaftStore(DiskFolder(path))
    store.open()
    try:
        snapshot = StateMachine().dump(plan.state.model_copy(update=new_fields))
        store.bootstrap_group(plan.version, snapshot, voters=(plan.node,))
    finally:
        store.close()
    fsync_folder(path.parent)
