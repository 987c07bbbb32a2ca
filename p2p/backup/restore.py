"""Makes the data folder of a new cluster from a backup: the node that is started there leads it, and others can join.

Damaged files are left out. The state is written last, so that an interrupted restore can be repeated.
"""

import secrets
import shutil
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from managers.log.durable_log import DurableLog
from managers.log.log_files import DiskFiles
from managers.runtime.node_folder import NodeFolder
from managers.state.apply import apply
from managers.state.cluster_state import ClusterState
from managers.state.commands import Command, Leave
from managers.state.learners import Learner
from managers.state.machine import StateMachine
from managers.state.schema_marks import read_snapshot_schema
from p2p.backup.files import LastingFile, copy_files, lasting_files
from p2p.backup.head import STATE, read_head
from p2p.membership.recovery import ID_BYTES, SEQ_LEAP
from ringrift_core.errors import RingriftError, StorageError
from ringrift_core.storage import make_folder, prepare_folder, read_bounded

STATE_BYTES_MAX = 1 << 30
CLIENT = "restore"  # of the commands that take the old nodes out
SNAPSHOTS = 2  # as many as a log keeps, in case one becomes unreadable
EMPTY_RECORD = b"restored"  # a snapshot follows a record; this one changes nothing


@dataclass(frozen=True, slots=True)
class Restored:
    """The result of a restore."""

    cluster_id: str  # of the new cluster
    copied: int  # files
    damaged: tuple[str, ...]  # what was left out, and why
    games: tuple[str, ...]  # that the old cluster has learned
    has_settings: bool = False  # whether the backup includes the cluster's settings, and so its list of games


def restore(backup: Path, folder: NodeFolder) -> Restored:
    """Fill a folder from a backup; blocks on the disk.

    RingriftError if the backup is missing, or if a node has already used the folder. StorageError if a disk fails, or
    if the state in the backup is damaged.
    """
    if read_head(backup) is None:
        raise RingriftError(f"{backup} does not contain a backup: it has no backup.json")
    if any(path.exists() for path in (folder.node_state, folder.log, folder.key)):
        raise RingriftError(f"{folder.root} already holds the data of a node; choose an empty folder")
    state = StateMachine().load(read_bounded(backup / STATE, STATE_BYTES_MAX))
    prepare_folder(folder.root)
    damaged: list[str] = []
    copied = copy_files(_sound(lasting_files(NodeFolder(backup), folder), damaged))
    new = for_new_cluster(state, secrets.token_hex(ID_BYTES))
    _write_log(folder, StateMachine().dump(new))
    games = sorted(game for game, it in new.learners.items() if it.nets or it.total.games)
    return Restored(new.cluster_id, copied, tuple(damaged), tuple(games), new.settings is not None)


def for_new_cluster(state: ClusterState, cluster_id: str) -> ClusterState:
    """The state without the old nodes: their jobs wait in the queue, and their games still count.

    The seq leaps ahead, so that old results and orders are never taken for new ones.
    """
    alone = state.model_copy(update={"voters": (), "roles": {}, "admin_token": None, "answered": {}})
    for number, node in enumerate((*state.members, *state.invitations, *state.view_tokens), 1):
        alone, _ = apply(alone, Command(client=CLIENT, sequence=number, at=alone.now, body=Leave(node=node)))
    learners = {game: _in_one_row(learner, state.cluster_id) for game, learner in alone.learners.items()}
    leap = {"cluster_id": cluster_id, "learners": learners, "answered": {}, "seq": alone.seq + SEQ_LEAP}
    return alone.model_copy(update=leap)


def _in_one_row(learner: Learner, cluster_id: str) -> Learner:
    """Count the data of all old nodes under one name, since a new node with an old name counts from zero."""
    return learner.model_copy(update={"data": {f"{CLIENT}.{cluster_id}": learner.total}}) if learner.data else learner


def _sound(files: Iterator[LastingFile], damaged: list[str]) -> Iterator[LastingFile]:
    """The files that are still missing and undamaged; damaged ones are added to `damaged`."""
    for file in files:
        if file.is_copied:
            continue
        try:
            file.check()
        except StorageError as error:
            damaged.append(str(error))
            continue
        yield file


def _write_log(folder: NodeFolder, dump: bytes) -> None:
    """Write the log of a single-node cluster that starts from a state; the write is atomic."""
    aside = folder.log.with_name(f"{folder.log.name}.new")
    shutil.rmtree(aside, ignore_errors=True)  # of a restore that was interrupted
    make_folder(aside)
    log = DurableLog(DiskFiles(aside))
    log.recover()
    try:
        log.raise_schema(read_snapshot_schema(dump))
        while log.last < SNAPSHOTS:
            log.append([EMPTY_RECORD])
            log.compact(dump)
    finally:
        log.close()
    aside.rename(folder.log)
