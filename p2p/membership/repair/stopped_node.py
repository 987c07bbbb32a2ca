"""Locks the folder of a stopped node, and reads and changes its stored facts, for commands that repair a node."""

from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from datetime import datetime
from pathlib import Path

from managers.log.disk import DiskFolder
from managers.machine.format_versions import check_and_record_versions
from managers.machine.node_folder import NodeFolder
from managers.machine.node_store import Json, NodeStore
from ringrift_core.errors import RingriftError
from ringrift_core.storage import fsync_folder

# The names of the facts that a node stores outside the replicated state.
NAME_FACT = "node_id"  # the name of the node
NON_VOTER_FACT = "follows"  # set if the node has followed voters; it then has no log, and must not start one
GUEST_FACT = "guest"  # set if the node was invited; its key is known, so it does not ask to be admitted
REMOVED_FACT = "removed"  # set if a person has removed the node, which then must not rejoin automatically


@contextmanager
def lock_stopped_node(root: Path) -> Iterator[NodeFolder]:
    """Lock a stopped node's folder until the block ends.

    Raises FolderInUseError while one of its processes runs, and RingriftError if no node ever ran in this folder.
    """
    folder = NodeFolder(root)
    if not folder.node_state.exists():
        raise RingriftError(f"{root}: no node has run in this folder; specify the node's folder with --data-dir")
    with ExitStack() as stack:
        for path in (folder.lock_folder, folder.group):  # a raft process may outlive its node for a moment
            if path.exists():
                files = DiskFolder(path)
                files.lock()
                stack.callback(files.unlock)
        check_and_record_versions(folder)
        yield folder


def read_node_facts(folder: NodeFolder) -> dict[str, Json]:
    """Read the facts that a node stores outside the replicated state."""
    with closing(NodeStore(folder.node_state)) as store:
        store.open()
        return store.read_metadata()


def write_node_facts(folder: NodeFolder, facts: Mapping[str, Json]) -> None:
    """Durably store facts of a node by name. A value of None deletes the fact."""
    with closing(NodeStore(folder.node_state)) as store:
        store.open()
        store.write_metadata(facts)


def rename_folder_aside(path: Path, label: str, at: datetime) -> Path:
    """Rename a folder so that it is kept with a label and a date in its name, and return the new path."""
    archived = path.with_name(f"{path.name}.{label}-{at:%Y%m%dT%H%M%SZ}")
    path.rename(archived)
    fsync_folder(path.parent)
    return archived
