"""Locks a node's data folder, reads how the node last ran, and opens the state of a stopped node."""

import asyncio
import shlex
import ssl
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from enum import StrEnum

from managers.files.data_folders import count_local_nodes
from managers.log.disk import DiskFolder, FolderInUseError
from managers.log.durable_log import DurableLog
from managers.log.local_consensus import LocalConsensus, LogWriteLimits
from managers.machine.format_versions import check_and_record_versions
from managers.machine.node_folder import NodeFolder
from managers.machine.state_manager import StateManager
from managers.runtime.clock import SteadyClock
from managers.runtime.every import wait_for_tick
from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.state_machine import StateMachine
from p2p.auth.node_key import NodeKey
from p2p.consensus.raft.log_store import RaftStore
from p2p.membership.repair.quorum_recovery import RECOVERED
from p2p.membership.repair.stopped_node import NON_VOTER_FACT
from ringrift_core.config.environment import ConfigError
from ringrift_core.config.schema import Settings
from ringrift_core.errors import StorageError
from ringrift_core.storage import exists, make_writable_folder

FOLDER_CHECK_S = 10.0


class ConsensusMode(StrEnum):
    """How a node takes part in the consensus, as its data folder shows."""

    ALONE = "alone"  # a single-node cluster, or a new folder
    VOTER = "voter"
    FOLLOWER = "follower"  # a non-voter


@dataclass(frozen=True, slots=True)
class NodeStartupContext:
    """What a node has before it takes part in a cluster."""

    settings: Settings
    folder: NodeFolder
    store: StateManager  # the node's local database
    key: NodeKey
    tls: ssl.SSLContext | None = None  # for calls to other nodes over https; None: plain HTTP
    is_guest: bool = False  # invited with a token of its own: it needs no admission, and never votes
    pins: Mapping[str, str] | None = None  # public keys by node, if its token had them (p2p/transport/tls/key_pins.py)


@asynccontextmanager
async def open_stopped_node_state(settings: Settings) -> AsyncIterator[LocalConsensus[ClusterState, CommandResult]]:
    """Open the replicated state in the folder of a single-node cluster that is not running.

    Raise StorageError if another process uses the folder, or if it belongs to a node of a larger cluster.
    """
    folder = NodeFolder(settings.node.data_dir.absolute())
    make_writable_folder(folder.root)
    async with lock_data_folder(folder):
        async with StateManager(folder.node_state, SteadyClock()) as state_manager:
            facts = await state_manager.load_state()
        if await asyncio.to_thread(detect_consensus_mode, folder, facts) is not ConsensusMode.ALONE:
            raise StorageError(await asyncio.to_thread(explain_stopped_cluster, folder))
        log = DurableLog(DiskFolder(folder.log))
        async with LocalConsensus(StateMachine(), log, log_compaction_settings(settings)) as consensus:
            yield consensus


def explain_stopped_cluster(folder: NodeFolder) -> str:
    """Say why a stopped node of a larger cluster cannot change the state alone, and how to start it. Reads the disk."""
    command = "ringrift run-node"
    if nodes := count_local_nodes(folder.root):
        command = f"ringrift up --data-dir {shlex.quote(str(folder.root.parent))} --nodes {nodes}"
    return (
        f"{folder.root}: belongs to a node in a multi-node cluster; this action needs a running node: start it "
        f"({command}), then try again"
    )


@asynccontextmanager
async def lock_data_folder(folder: NodeFolder) -> AsyncIterator[None]:
    """Lock a data folder against other processes until the block ends.

    Raise FolderInUseError if another process holds the lock, and StorageError if files have a newer format.
    """
    files = DiskFolder(folder.lock_folder)
    await asyncio.to_thread(files.lock)
    try:
        await asyncio.to_thread(check_and_record_versions, folder)
        yield
    finally:
        files.unlock()


async def raise_when_folder_lost(folder: NodeFolder) -> None:
    """Wait until a running node's folder is gone, then raise StorageError, so that it does not fill a new one."""

    def is_gone() -> bool:
        with suppress(OSError):  # a failing disk is reported by the services that write to it
            return not (folder.key.exists() or folder.node_state.exists())
        return False

    while not await asyncio.to_thread(is_gone):
        await wait_for_tick(FOLDER_CHECK_S)
    raise StorageError(f"{folder.root} was renamed, moved or removed; start the node again with its new --data-dir")


def detect_consensus_mode(folder: NodeFolder, facts: Mapping[str, object]) -> ConsensusMode:
    """Find out from its folder how a node last took part in the consensus; reads the disk.

    `facts` come from the StateManager. Raise StorageError if `voters recover` was started and not finished.
    """
    if (folder.log / RECOVERED).exists() and not folder.group.exists():
        raise StorageError(
            f"{folder.root} has an unfinished recovery; complete it with: ringrift voters recover --data-dir "
            f"{folder.root}"
        )
    if has_raft_log(folder):
        return ConsensusMode.VOTER
    is_non_voter = facts.get(NON_VOTER_FACT) and not has_single_node_log(folder)
    return ConsensusMode.FOLLOWER if is_non_voter else ConsensusMode.ALONE


def has_raft_log(folder: NodeFolder) -> bool:
    """Whether a folder holds the log of a voter that has received or founded its group's state; reads the disk.

    Also True while the Raft process of an earlier run still locks the log.
    """
    if not exists(folder.group):
        return False
    store = RaftStore(DiskFolder(folder.group))
    try:
        store.open()
    except FolderInUseError:
        return True
    try:
        return not store.has_no_snapshot
    finally:
        store.close()


def has_single_node_log(folder: NodeFolder) -> bool:
    """Whether a folder holds the log of a single-node cluster; reads the disk."""
    return exists(folder.log) and any(path.is_file() and path.name != "lock" for path in folder.log.iterdir())


def log_compaction_settings(settings: Settings) -> LogWriteLimits:
    """Return the limits at which the log of a single-node cluster is compacted."""
    return LogWriteLimits(compact_records=settings.log.snapshot_records, compact_bytes=settings.log.snapshot_bytes)


def apply_stored_node_id(settings: Settings, stored_id: object) -> Settings:
    """Return the settings with the node name that is stored in the folder, whatever the machine is called.

    Raise ConfigError if the settings give another name. Games are counted by node, so under a new name they would count
    twice.
    """
    if not isinstance(stored_id, str) or settings.node.node_id == stored_id:
        return settings
    if "node_id" in settings.node.model_fields_set:
        raise ConfigError(
            f"{settings.node.data_dir.absolute()} belongs to node {stored_id}, not {settings.node.node_id}; remove "
            "node.node_id (RINGRIFT_NODE_ID), or choose another folder"
        )
    node = settings.node.model_copy(update={"node_id": stored_id})
    return settings.model_copy(update={"node": node})
