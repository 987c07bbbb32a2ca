"""Records which clusters a restored or recovered cluster continues, so that it may use their backup folders."""

from collections.abc import Iterable
from typing import Literal

from pydantic import BaseModel, ValidationError

from managers.machine.node_folder import NodeFolder
from ringrift_core.errors import StorageError
from ringrift_core.storage import exists, make_folder, read_bounded, write_atomic

LINEAGE_BYTES_MAX = 1 << 20


class ClusterLineage(BaseModel):
    """The file data/lineage.json."""

    format: Literal["ringrift.lineage/1"] = "ringrift.lineage/1"
    cluster_id: str
    predecessors: tuple[str, ...]


def write_lineage(folder: NodeFolder, cluster_id: str, predecessors: Iterable[str]) -> None:
    """Record the ids of the clusters that a new one continues; StorageError if the disk fails."""
    lineage = ClusterLineage(cluster_id=cluster_id, predecessors=tuple(sorted(predecessors)))
    make_folder(folder.cluster_lineage.parent)
    write_atomic(folder.cluster_lineage, lineage.model_dump_json().encode())


def read_predecessors(folder: NodeFolder, cluster_id: str) -> tuple[str, ...]:
    """The ids of the clusters that a cluster continues, if it was founded in this folder; StorageError if damaged."""
    if not exists(folder.cluster_lineage):
        return ()
    try:
        lineage = ClusterLineage.model_validate_json(read_bounded(folder.cluster_lineage, LINEAGE_BYTES_MAX))
    except ValidationError:
        raise StorageError(f"{folder.cluster_lineage}: damaged, or written by a newer version; delete it") from None
    return lineage.predecessors if lineage.cluster_id == cluster_id else ()
