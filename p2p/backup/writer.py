"""Writes a backup, one process at a time: the replicated state, and the nets, results and games of one node.

A backup is a folder laid out like a data folder (docs/formats/backup.md). The next backup into the same folder only
adds files and replaces the state last, so the folder can be restored from wherever the writer stops.
"""

import fcntl
import hashlib
import logging
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from managers.essentials import describe_missing, essential_nets, retained_nets
from managers.machine.node_folder import NodeFolder
from managers.rental.spending_history import copy_spending_if_newer
from managers.state.cluster_state import ClusterState
from managers.state.state_machine import SchemaTooNewError, StateMachine
from p2p.backup.contents import LAYOUT, DataFile, list_backup_subfolders, list_files, select_newest_shards
from p2p.backup.header import HEADER, STATE, BackupHeader, read_backup_header
from p2p.backup.mount_check import describe_unmounted_drive, record_mount_point
from p2p.backup.records import RECORDS, update_records
from p2p.backup.restore import is_restored_from_cluster
from p2p.backup.verify import FILE_BYTES_MAX, INVENTORY, PREVIOUS, BackupInventory, read_inventory
from ringrift_core import storage
from ringrift_core.errors import RingriftError, StorageError

LOCK = "backup.lock"
# The files are listed twice, because the node may merge shards during the backup.
# A merged shard is written before its parts are deleted, and is never merged again. So if the first pass misses a
# part, even without noticing, the merged shard exists before the second pass begins.
PASSES = 2

logger = logging.getLogger(__name__)


class BackupInProgressError(StorageError):
    """Another process is writing to the backup folder."""


class MissingChampionError(StorageError):
    """The state names a champion that neither the node nor the backup has."""


@dataclass(frozen=True, slots=True)
class BackupReport:
    """The result of a backup."""

    copied: int  # number of files
    copied_bytes: int
    present: int  # files that an earlier backup has copied
    missing: tuple[str, ...]  # digests of retained nets (managers/essentials.py) that the backup lacks
    damaged: tuple[str, ...] = ()  # the faults of files that are damaged on this node, so they cannot be restored


class IncompleteBackupError(StorageError):
    """The backup was written, but it lacks something that must survive."""

    def __init__(self, problems: Sequence[str], report: BackupReport) -> None:
        super().__init__(
            f"the backup is incomplete: {'; '.join(problems)}. A running node fetches these from the others: try "
            "again in a minute, or also back up a node that has them to this folder. If a named net is lost, remove "
            "its name with `ringrift models label`"
        )
        self.problems = tuple(problems)
        self.report = report


def write_backup(
    folder: NodeFolder,
    state: ClusterState,
    target: Path,
    at: float,
    games_bytes: int | None = None,
    progress: Callable[[], object] = lambda: None,
) -> BackupReport:
    """Copy a node's new files and its state into a backup. Blocks on the disk.

    `at` is the backup's time in unix seconds. `games_bytes` limits the games to the newest ones of that total size.
    `progress` is called for each file.

    Raises RingriftError if the folder has the backup of an unrelated cluster, and StorageError or OSError if a disk
    fails; the earlier backup is then still usable. Raises IncompleteBackupError or MissingChampionError if something
    that must survive is on neither the node nor the drive.
    """
    if problem := describe_unmounted_drive(folder, target):
        raise StorageError(problem)
    if storage.exists(NodeFolder(target).node_state):
        raise RingriftError(f"{target} is the data folder of a node: choose another folder")

    storage.make_writable_folder(target)
    with lock_backup(target):
        record_mount_point(folder, target)
        header = read_backup_header(target)
        if header is not None and header.cluster_id != state.cluster_id:
            _archive_previous_cluster(folder, state, target, header)
        elif header is not None:
            stored_state = _read_stored_state(target, state.cluster_id)
            if stored_state is not None and _is_newer(stored_state, state):
                logger.warning("keeping the state in %s, which is newer than this node's", target)
                state = stored_state

        writer = _BackupWriter(folder, target)
        # Update the records before copying too, so that an interrupted backup knows who made its shards.
        update_records(folder, state, target)
        copy_spending_if_newer(folder, NodeFolder(target))
        for sha256 in essential_nets(state):
            writer.recheck_net(sha256)
            progress()
        for _ in range(PASSES):
            for file in _select_files(folder, games_bytes):
                writer.add_file(file)
                progress()
        return writer.commit_state(state, at, is_first=header is None)


@contextmanager
def lock_backup(target: Path) -> Iterator[None]:
    """Keep other writers out until the block ends, and delete the temporary files of killed ones."""
    with (target / LOCK).open("ab") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise BackupInProgressError(f"another backup is writing to {target}: wait until it has finished") from None
        except OSError as error:  # some network shares have no locks
            logger.warning("%s cannot be locked (%s): run only one backup at a time", target, error.strerror)
        else:
            for subfolder in list_backup_subfolders(target):
                storage.remove_temporary_files(subfolder)
            temp_prefixes = tuple(storage.TEMP_PREFIX + name for name in (HEADER, STATE, INVENTORY, RECORDS))
            for path in storage.list_folder(target):  # the user's own files may be here, too
                if path.name.startswith(temp_prefixes):
                    path.unlink()
        yield


class _BackupWriter:
    def __init__(self, folder: NodeFolder, target: Path) -> None:
        self._folder = folder
        self._target = target
        self._devices = {path: path.stat().st_dev for path in (folder.root, target, target / LOCK)}
        self._checksums = _read_inventory_checksums(target)  # by name, for the intact files in the backup
        self._copied: dict[str, int] = {}  # sizes by name
        self._present = set[str]()
        self._damaged: dict[str, str] = {}

    def recheck_net(self, sha256: str) -> None:
        """Read the backup's copy of a net, so that it is replaced if it has been damaged since it was written."""
        name = str(LAYOUT.net(sha256))
        if DataFile("net", self._target / name, name).find_damage():
            self._checksums.pop(name, None)
        else:
            self._checksums[name] = ""

    def add_file(self, file: DataFile) -> None:
        """Copy a file and read it back, unless the backup has it or the node has deleted it."""
        name = file.name
        copy = file.rebase_to_root(self._target)
        if name in self._present or name in self._copied:
            return
        sizes = file.read_sizes()
        if not sizes:
            return
        if name in self._checksums and copy.read_sizes() == sizes:
            self._present.add(name)
            return

        if copy.find_damage(self._checksums.pop(name, "")):
            self._require_drives_mounted()
            if not file.copy_to(self._target):
                return
            self._copied[name] = sizes[0]
            if damage := copy.find_damage():
                self._damaged[name] = file.find_damage()
                if not self._damaged[name]:
                    raise StorageError(f"{damage}; the original is intact, so check the backup drive")
                return
        else:  # an intact copy is never overwritten: the original may have been damaged since
            self._present.add(name)
        self._checksums[name] = copy.shard_manifest_digest()

    def commit_state(self, state: ClusterState, at: float, *, is_first: bool) -> BackupReport:
        """Replace the state, once all copies are on the disk."""
        self._require_drives_mounted()
        records = update_records(self._folder, state, self._target)
        retained = retained_nets(state)
        nets = {sha256 for sha256 in retained if str(LAYOUT.net(sha256)) in self._checksums}
        missing = tuple(sorted(retained - nets))
        for game, learner in state.learners.items():
            if learner.champion in missing and not is_first:
                raise MissingChampionError(
                    f"the champion of {game} is missing or damaged on this node, so the backup keeps its earlier "
                    "state: try again later, or back up another node"
                )

        # Flush the copies first, so that the new state never refers to files that are not on the disk.
        for subfolder in list_backup_subfolders(self._target):
            storage.fsync_folder(subfolder)
        snapshot = StateMachine().dump(state)
        inventory = BackupInventory(
            at=at, state_sha256=hashlib.sha256(snapshot).hexdigest(), files=self._checksums, has_records=True
        )
        for name, content in (
            (INVENTORY, inventory.model_dump_json().encode()),
            (STATE, snapshot),
            (HEADER, BackupHeader(cluster_id=state.cluster_id, at=at).model_dump_json().encode()),
        ):
            self._require_drives_mounted()
            storage.write_atomic(self._target / name, content)
            storage.fsync_folder(self._target)

        report = BackupReport(
            copied=len(self._copied),
            copied_bytes=sum(self._copied.values()),
            present=len(self._present),
            missing=missing,
            damaged=tuple(self._damaged.values()),
        )
        if problems := describe_missing(state, nets, records.ledger):
            raise IncompleteBackupError(problems, report)
        return report

    def _require_drives_mounted(self) -> None:
        """Raise StorageError if the drive of the source or of the target is gone.

        Without its drive, the source would look empty, and the target would be created again on another disk.
        """
        for path, device in self._devices.items():
            status = storage.stat_if_exists(path)
            if status is None or status.st_dev != device:
                raise StorageError(f"{path} was unmounted or removed during the backup: reconnect it and try again")


def _select_files(folder: NodeFolder, games_bytes: int | None) -> Iterator[DataFile]:
    shards = []
    for file in list_files(folder):
        if file.kind == "shard" and games_bytes is not None:
            shards.append(file)
        else:
            yield file
    yield from select_newest_shards(shards, games_bytes or 0)


def _read_inventory_checksums(target: Path) -> dict[str, str]:
    """Return the inventory's entries, without the files that were deleted from the backup to make space."""
    try:
        inventory = read_inventory(target)
    except StorageError as error:
        logger.warning("%s; checking the files in the backup again", error)
        return {}
    checksums = inventory.files if inventory else {}
    return {file.name: checksums[file.name] for file in list_files(NodeFolder(target)) if file.name in checksums}


def _read_stored_state(target: Path, cluster_id: str) -> ClusterState | None:
    """Return the state in a backup, or None if it is damaged or of another cluster."""
    try:
        stored = StateMachine().load(storage.read_bounded(target / STATE, FILE_BYTES_MAX))
    except storage.UnreadableError, SchemaTooNewError:  # it may be intact
        raise
    except StorageError as error:
        logger.warning("replacing the state in %s, which cannot be read: %s", target, error)
        return None
    return stored if stored.cluster_id == cluster_id else None


def _is_newer(stored: ClusterState, state: ClusterState) -> bool:
    """Return whether the backup's state is ahead of this node's, which happens if the node was stopped or cut off."""
    return stored.seq > state.seq and stored.now > state.now


def _archive_previous_cluster(folder: NodeFolder, state: ClusterState, target: Path, header: BackupHeader) -> None:
    """Keep the backup of the cluster that this one continues. Raises RingriftError for an unrelated cluster.

    A cluster that is still running also takes its folder back from a copy, as after the rehearsal of a restore.
    """
    has_outlived_copy = storage.exists(target / PREVIOUS / state.cluster_id / HEADER) and state.now > header.at
    if not has_outlived_copy and not is_restored_from_cluster(folder, state, header.cluster_id):
        raise RingriftError(
            f"{target} contains a backup of another cluster ({header.cluster_id}): choose another folder"
        )
    archive = target / PREVIOUS / (header.cluster_id if header.cluster_id.isalnum() else "unnamed")
    # Skip this if an interrupted backup has already made the archive: it may have replaced the state since.
    if read_backup_header(archive) != header:
        storage.make_folder(archive)
        storage.remove_temporary_files(archive)
        for name in (INVENTORY, STATE, HEADER):
            storage.copy_atomic(target / name, archive / name)
            storage.fsync_folder(archive)
        storage.fsync_folder(archive.parent)
