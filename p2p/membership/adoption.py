"""A node adopts at most one cluster id. It is stored in the replicated state and outside it, and both must agree.

A node that finds none in either place founds a single-node cluster. The id is on the disk before the node answers
requests.
"""

import logging

from managers.machine.node_folder import NodeFolder
from managers.machine.state_manager import StateManager
from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.commands import FinalizeUpgrade, FoundCluster
from managers.state.ports import Consensus
from managers.state.proposer import Proposer
from managers.state.schema import SCHEMA_NEWEST
from ringrift_core.errors import RingriftError, StorageError

CLUSTER_ID_FACT = "cluster_id"  # under which the id is kept

logger = logging.getLogger(__name__)


async def load_or_found_cluster(
    consensus: Consensus[ClusterState, CommandResult],
    store: StateManager,
    founder: Proposer,
    folder: NodeFolder,
    new_id: str,
    schema: int = SCHEMA_NEWEST,
) -> str:
    """Return the cluster id of the node in a folder; without one, found the cluster `new_id` (random) at `schema`.

    StorageError, before anything is written, when the log and the stored id belong to two clusters.
    """
    known, found = (await store.load_state()).get(CLUSTER_ID_FACT), consensus.state.cluster_id
    if known is not None and known != found:
        log = f"belongs to the cluster {found}" if found else "belongs to no cluster"
        raise StorageError(
            f"{folder.root}: {folder.log.name}/ {log}, but {folder.node_state.name} belongs to the cluster "
            f"{str(known)[:64]}; restore whichever is incorrect from a backup, or move {folder.node_state} away "
            "to continue with the log"
        )
    if consensus.state.seq == 0 and schema > 1:  # a new cluster has no earlier release to go back to
        await founder.propose(FinalizeUpgrade(schema_version=schema))
    if not found:
        result = await founder.propose(FoundCluster(cluster_id=new_id))
        if not result.accepted:
            raise RingriftError(f"cannot create the cluster: {result.reason}")
        found = consensus.state.cluster_id
        logger.info("founded the cluster %s", found)
    if known is None:
        await store.save_state({CLUSTER_ID_FACT: found})
    return found
