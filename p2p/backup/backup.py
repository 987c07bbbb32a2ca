"""Writes a backup: the replicated state, and the nets, results and games of one node.

A backup is a folder laid out like a data folder (docs/formats/backup.md). The next backup into the same folder copies
only what is new. The state is written last: by then, every file that it names and the node has is in the backup.
"""

from dataclasses import dataclass
from pathlib import Path

from managers.runtime.node_folder import NodeFolder
from managers.state.cluster_state import ClusterState
from managers.state.machine import StateMachine
from p2p.backup.files import copy_files, lasting_files
from p2p.backup.head import HEAD, STATE, BackupHead, read_head
from ringrift_core.errors import RingriftError
from ringrift_core.storage import make_folder, sync_folder, write_whole


@dataclass(frozen=True, slots=True)
class BackupReport:
    """The result of a backup."""

    copied: int  # files
    copied_bytes: int
    present: int  # files that an earlier backup has copied
    missing: tuple[str, ...]  # digests of champions and current nets that this node does not have


def write_backup(
    folder: NodeFolder, state: ClusterState, target: Path, at: float, games_bytes: int | None = None
) -> BackupReport:
    """Copy what is new into a backup; blocks on the disk. `at` is unix seconds.

    `games_bytes`: only the newest games of this size; None: all. RingriftError if the folder has the backup of another
    cluster. StorageError if a disk fails; the earlier backup is still whole then.
    """
    make_folder(target)
    head = read_head(target)
    if head is not None and head.cluster_id != state.cluster_id:
        raise RingriftError(f"{target} contains a backup of another cluster ({head.cluster_id}): choose another folder")
    there = NodeFolder(target)
    files = list(lasting_files(folder, there, games_bytes))
    new = [file for file in files if not file.is_copied]
    copied = copy_files(new)
    write_whole(target / STATE, StateMachine().dump(state))
    head = BackupHead(cluster_id=state.cluster_id, at=at)
    write_whole(target / HEAD, head.model_dump_json().encode())
    sync_folder(target)
    return BackupReport(
        copied=copied,
        copied_bytes=sum(file.size_bytes for file in new),
        present=len(files) - len(new),
        missing=tuple(sha256 for sha256 in _needed_nets(state) if not there.net(sha256).exists()),
    )


def _needed_nets(state: ClusterState) -> list[str]:
    """The nets without which the cluster cannot continue: those that play and the champions."""
    found = [sha256 for it in state.learners.values() for sha256 in (it.current, it.champion)]
    return [*dict.fromkeys(sha256 for sha256 in found if sha256 is not None)]
