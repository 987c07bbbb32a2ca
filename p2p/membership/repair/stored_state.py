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
    """Return a stopped node's state, the number of commands that led to it, and the damaged snapshots of its log.

    The state comes from a voter's log, a single-node log or a non-voter's copy. Raises StorageError if it is
    unreadable.
    """
    machine = StateMachine()
    state, version, damaged = _replay_stored_log(paths, machine)
    return machine.migrate(state), version, damaged


def _replay_stored_log(paths: NodeFolder, machine: StateMachine) -> tuple[ClusterState, int, tuple[str, ...]]:
    store = RaftStore(DiskFolder(paths.group))
    if paths.group.exists():
        store.load_read_only()
    if not store.has_no_snapshot:
        state, version, _ = replay_log(store)
        return state, version, ()

    log = read_log_folder(DiskFolder(paths.log)) if paths.log.exists() else None
    if log is None:
        copy = read_state_copy(paths.state_copy)
        return (machine.initial(), 0, ()) if copy is None else (machine.load(copy.content), copy.version, ())

    state = machine.initial() if log.snapshot is None else machine.load(log.snapshot)
    for record in log.records:
        state, _ = machine.apply(state, record)
    return state, log.number + len(log.records), log.damaged
