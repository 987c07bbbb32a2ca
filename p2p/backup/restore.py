"""Makes the data folder of a new cluster from a backup: the node that is started there leads it, and others can join.

Damaged files and withdrawn games are left out. The state is written last, so an interrupted restore can be repeated.
"""

import secrets
import shutil
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from managers.essentials import is_ledger_complete
from managers.log.disk import DiskFolder
from managers.log.durable_log import DurableLog
from managers.machine.format_versions import check_and_record_versions
from managers.machine.node_folder import NodeFolder
from managers.rental.ledger import Ledger
from managers.rental.ledger_storage import write_ledger
from managers.rental.restored_ledger import build_restored_ledger
from managers.rental.spending_history import copy_spending_if_newer, read_spending
from managers.state.cluster_state import ClusterState
from managers.state.commands import CommandEnvelope, RemoveMember
from managers.state.records.learners import Learner
from managers.state.reducers.apply_command import apply
from managers.state.state_machine import StateMachine
from p2p.backup.contents import DataFile, list_backup_subfolders
from p2p.backup.header import read_backup_header
from p2p.backup.records import restore_guest_records
from p2p.backup.verify import PREVIOUS, BackupContents, read_verified_contents
from p2p.membership.repair.quorum_recovery import ID_BYTES, SEQ_LEAP, read_earlier_cluster_ids, write_lineage
from ringrift_core.errors import RingriftError, StorageError
from ringrift_core.selfplay.shard_errors import ShardError
from ringrift_core.selfplay.shard_io import read_manifest
from ringrift_core.selfplay.shard_merge import find_contained_shards
from ringrift_core.storage import exists, fsync_folder, list_folder, make_folder, make_writable_folder

CLIENT = "restore"  # client name of the commands that remove the old nodes
SNAPSHOTS = 2  # a log keeps this many snapshots, in case one becomes unreadable
EMPTY_RECORD = b"restored"  # every snapshot needs a log record before it; this record changes nothing


@dataclass(frozen=True, slots=True)
class RestoreResult:
    """The result of a restore."""

    cluster_id: str  # the id of the new cluster
    copied: int  # number of files
    damaged: tuple[str, ...]  # what was left out, and why
    games: tuple[str, ...]  # the games that the old cluster has trained
    has_settings: bool = False  # whether the backup includes the cluster's settings, and so its list of games
    spent_dollars: float | None = None  # spending that counts against the budget; None if nothing was ever rented
    rented_machines: tuple[str, ...] = ()  # the old cluster's machines, which the new one leaves alone


def restore(backup: Path, folder: NodeFolder, now: float = 0.0) -> RestoreResult:
    """Fill a folder from a backup.

    Blocks on the disk. Rented machines are charged until `now`, in unix seconds. Raises RingriftError if the backup is
    missing, or if a node has already used the folder. Raises StorageError if a disk fails, or if the state in the
    backup is damaged.
    """
    if any(map(exists, (folder.node_state, folder.log, folder.key))):
        raise RingriftError(f"{folder.root} already holds the data of a node; choose an empty folder")
    contents = read_verified_contents(backup)

    make_writable_folder(folder.lock_folder)
    check_and_record_versions(folder)
    copied = _copy_missing(_drop_superseded_shards(contents.files), folder.root)
    copy_spending_if_newer(NodeFolder(contents.root), folder)
    restore_guest_records(contents.records, contents.files, folder)
    ledger = _restore_ledger(contents, folder, max(now, contents.header.at, contents.state.now))

    # Check that the drive is still there. If it is gone, intact files may have been skipped as damaged.
    latest_header = read_backup_header(contents.root)
    if latest_header is None:
        raise StorageError(f"{backup} was unmounted or removed during the restore: reconnect it and try again")

    new_state = build_new_cluster_state(contents.state, secrets.token_hex(ID_BYTES), contents.records.withdrawals)
    earlier_ids = (path.name.partition("-")[0] for path in list_folder(contents.root / PREVIOUS))
    write_lineage(folder, new_state.cluster_id, {latest_header.cluster_id, *earlier_ids})
    _write_initial_state_log(folder, StateMachine().dump(new_state))

    games = sorted(game for game, learner in new_state.learners.items() if learner.nets or learner.total_data.games)
    return RestoreResult(
        cluster_id=new_state.cluster_id,
        copied=copied,
        damaged=tuple(contents.problems),
        games=tuple(games),
        has_settings=new_state.settings is not None,
        spent_dollars=ledger.spent_dollars if ledger else None,
        rented_machines=tuple(contents.records.ledger.rentals) if contents.records.ledger else (),
    )


def is_restored_from_cluster(folder: NodeFolder, state: ClusterState, cluster_id: str) -> bool:
    """Return whether the cluster of a node was restored or recovered from another one.

    Only the restored node has the lineage file. Other nodes can tell by the game counts that the cluster has inherited.
    """
    has_its_games = any(f"{CLIENT}.{cluster_id}" in learner.data for learner in state.learners.values())
    return has_its_games or cluster_id in read_earlier_cluster_ids(folder, state.cluster_id)


def build_new_cluster_state(state: ClusterState, cluster_id: str, withdrawn: Collection[str] = ()) -> ClusterState:
    """Return the state without the old nodes: their jobs wait in the queue, and their games still count.

    The sequence number jumps ahead by SEQ_LEAP, so that old results and launch requests are never taken for new ones.
    """
    state = StateMachine().migrate(state)
    new_state = state.model_copy(update={"voters": (), "roles": {}, "admin_token": None, "answered": {}})
    for number, node in enumerate((*state.members, *state.invitations, *state.view_tokens), 1):
        envelope = CommandEnvelope(client=CLIENT, sequence=number, at=new_state.now, body=RemoveMember(node=node))
        new_state, _ = apply(new_state, envelope)
    learners = {
        game: _merge_node_data_counts(learner, state.cluster_id, withdrawn)
        for game, learner in new_state.learners.items()
    }
    new_fields = {"cluster_id": cluster_id, "learners": learners, "answered": {}, "seq": new_state.seq + SEQ_LEAP}
    return new_state.model_copy(update=new_fields)


def _restore_ledger(contents: BackupContents, folder: NodeFolder, now: float) -> Ledger | None:
    """Write the new cluster's rental ledger. Return None if there is no sign that the old cluster rented machines."""
    spending = read_spending(folder)
    ledger = contents.records.ledger
    if ledger is None and not spending.total_dollars and is_ledger_complete(contents.state, None):
        return None
    ledger = build_restored_ledger(ledger, spending, contents.state.cluster_id, now)
    write_ledger(folder.rental, ledger)
    return ledger


def _merge_node_data_counts(learner: Learner, cluster_id: str, withdrawn: Collection[str]) -> Learner:
    """Count the data of all old nodes under one name, since a new node with an old name counts from zero.

    Withdrawn guests keep their own entries, so that reports can still leave their games out.
    """
    data = {node: count for node, count in learner.data.items() if node in withdrawn}
    data[f"{CLIENT}.{cluster_id}"] = learner.total_data_without_nodes(withdrawn)
    return learner.model_copy(update={"data": data}) if learner.data else learner


def _drop_superseded_shards(files: list[DataFile]) -> list[DataFile]:
    """Leave out the shards whose games are all in a merged shard. A backup can hold both, as it only adds files."""
    shards = {file.path for file in files if file.kind == "shard"}
    redundant = set[Path]()
    for shard in shards:
        named_parts = (shard.with_stem(part.stem) for part in read_manifest(shard).parts)
        if parts := shards.intersection(named_parts):
            with suppress(ShardError):  # if the check fails, both the merged shard and its parts are restored
                redundant.update(map(shard.with_stem, find_contained_shards(shard, parts)))
    return [file for file in files if file.path not in redundant]


def _copy_missing(files: list[DataFile], root: Path) -> int:
    """Copy the files that no interrupted restore has copied, and return their number."""
    missing = [file for file in files if file.rebase_to_root(root).find_damage()]
    for file in missing:
        if not file.copy_to(root):
            raise StorageError(f"{file.path} disappeared during the restore: check its drive and try again")
    for subfolder in list_backup_subfolders(root):
        fsync_folder(subfolder)
    return len(missing)


def _write_initial_state_log(folder: NodeFolder, snapshot: bytes) -> None:
    """Write the log of a single-node cluster that starts from a state. The write is atomic."""
    staged = folder.log.with_name(f"{folder.log.name}.new")
    shutil.rmtree(staged, ignore_errors=True)  # left by an interrupted restore
    make_folder(staged)
    log = DurableLog(DiskFolder(staged))
    log.recover()
    try:
        while log.last < SNAPSHOTS:
            log.append([EMPTY_RECORD])
            log.compact(snapshot)
    finally:
        log.close()
    staged.rename(folder.log)
    fsync_folder(folder.root)
