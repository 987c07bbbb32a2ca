"""Makes a stopped node leave its cluster, or forget an adopted id (`voters leave`, `voters forget-id`).

Leaving lets its next start join another cluster. Cluster id and contacts are deleted; name, key, nets and games stay.
The log is renamed and never deleted, because it may be the last copy of the cluster's state.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

from managers.machine.node_folder import NodeFolder
from p2p.membership.join.bootstrap import AdoptedClusterId
from p2p.membership.join.stored_membership import ADOPTED_FACT, CLUSTER_ID_FACT, CONTACTS_FACT, parse_adopted_id
from p2p.membership.repair import stopped_node
from p2p.membership.repair.stopped_node import GUEST_FACT, NAME_FACT, NON_VOTER_FACT, REMOVED_FACT
from p2p.transport.socket_path import read_socket_record
from ringrift_core.errors import RingriftError

CLUSTER_FACTS = (CLUSTER_ID_FACT, NON_VOTER_FACT, ADOPTED_FACT, CONTACTS_FACT, REMOVED_FACT, GUEST_FACT)


@dataclass(frozen=True, slots=True)
class ForgettableClusterId:
    """A cluster id that can be forgotten, and the folder that holds it."""

    folder: NodeFolder
    adoption: AdoptedClusterId


@dataclass(frozen=True, slots=True)
class LeavePlan:
    """A stopped node that can leave its cluster; its folder is locked."""

    folder: NodeFolder
    node: str
    cluster_id: str
    logs: tuple[str, ...]  # descriptions of the copies of the state that the folder holds

    def summary_lines(self) -> list[str]:
        """Return what the user should know before the node leaves."""
        logs_text = " and ".join(self.logs)
        lines = [f"node {self.node} of the cluster {self.cluster_id or 'that it has not joined yet'}"]
        if logs_text:
            lines.append(
                f"it holds {logs_text}; this data will be set aside, and any cluster state that exists only on this "
                "node will be lost"
            )
        lines.append(
            "it will forget its cluster; if you then start it with --peers, it joins their cluster as a non-voter"
        )
        return lines


@contextmanager
def lock_and_plan_leave(root: Path) -> Iterator[LeavePlan]:
    """Lock the folder of a stopped node until the block ends.

    Raises RingriftError if it is running or has no cluster.
    """
    with stopped_node.lock_stopped_node(root) as folder:
        facts = stopped_node.read_node_facts(folder)
        logs = []
        if folder.group.exists():
            logs.append("a voter's log")
        if folder.log.exists() and any(path.is_file() and path.name != "lock" for path in folder.log.iterdir()):
            logs.append("the log of a single-node cluster")
        if folder.state_copy.exists():
            logs.append("a copy of the state")
        if not logs and not any(facts.get(name) for name in CLUSTER_FACTS):
            raise RingriftError(f"{root}: this node is not in a cluster")
        yield LeavePlan(folder, str(facts.get(NAME_FACT) or ""), str(facts.get(CLUSTER_ID_FACT) or ""), tuple(logs))


def leave_cluster(plan: LeavePlan, at: datetime) -> Path | None:
    """Make the node forget its cluster, and return the new path of its log, if it had one.

    After an interruption, calling it again finishes the work.
    """
    log = plan.folder.log
    archived = stopped_node.rename_folder_aside(log, "left", at) if log.exists() else None
    stopped_node.write_node_facts(plan.folder, dict.fromkeys(CLUSTER_FACTS))
    return archived


@contextmanager
def lock_adopted_id(root: Path) -> Iterator[ForgettableClusterId | None]:
    """Lock a stopped node's folder, and yield the cluster id that it has adopted, or None if there is none.

    Raises RingriftError if a node is running there, if none ever ran there, or if the cluster was founded, which makes
    its id final.
    """
    if read_socket_record(root) is not None:
        raise RingriftError(f"a node is running in {root}: stop it first")
    with stopped_node.lock_stopped_node(root) as folder:
        facts = stopped_node.read_node_facts(folder)
        if CLUSTER_ID_FACT in facts or (folder.log.exists() and any(folder.log.iterdir())):
            raise RingriftError(
                f"{folder.log} holds the log of a cluster that has already started, so its id cannot be "
                f"forgotten; to leave that cluster permanently: ringrift voters leave --data-dir {folder.root}"
            )
        adoption = parse_adopted_id(facts)
        yield None if adoption is None else ForgettableClusterId(folder, adoption)


def forget_cluster_id(adopted_id: ForgettableClusterId) -> None:
    """Durably remove the adopted id and the stored contacts."""
    stopped_node.write_node_facts(adopted_id.folder, {ADOPTED_FACT: None, CONTACTS_FACT: None})
