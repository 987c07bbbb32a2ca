"""Reads the replicated state from a node's folder, without locking or changing it."""

from managers.log.disk import DiskFolder
from managers.log.log_recovery import read_log_folder
from managers.machine.node_folder import NodeFolder
from managers.state.cluster_state import ClusterState
from managers.state.state_machine import StateMachine
from p2p.consensus.nonvoter.state_backup import read_state_copy
from p2p.consensus.raft.log_store import RaftStore
from p2p.membership.repair.quorum_recovery import replay_log


def read_stopped_node_state(paths: NodeFolder) -> tuple[ClusterState, int, tuple[str, ...]]:
    """The state of a stopped node, the number of commands that led to it, and damaged snapshots of its log.

    It comes from the log of a cluster of one, from that of a voter, or from the copy of a non-voter.
    StorageError if it is unreadable.
    """
    machine = StateMachine()
    store = RaftStore(DiskFolder(paths.group))
    if paths.group.exists():
        store.load_read_only()
    if not store.has_no_snapshot:
        return *replay_log(store)[:2], ()
    found = read_log_folder(DiskFolder(paths.log))
    if found is None:
        copy = read_state_copy(paths.state_copy)
        return (machine.initial(), 0, ()) if copy is None else (machine.load(copy.content), copy.version, ())
    state = machine.initial() if found.snapshot is None else machine.load(found.snapshot)
    for record in found.records:
        state, _ = machine.apply(state, record)
    return state, found.number + len(found.records), found.damaged
