"""Removes an adopted cluster id from the folder of a stopped node (`ringrift-p2p voters forget-id`)."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from managers.machine.node_folder import NodeFolder
from p2p.membership.adoption import CLUSTER_ID_FACT
from p2p.membership.bootstrap import AdoptedClusterId
from p2p.membership.kept import ADOPTED_FACT, CONTACTS_FACT, parse_adoption
from p2p.membership.resting import lock_stopped_node, read_node_facts, write_node_facts
from p2p.net.node_socket import read_socket_record
from ringrift_core.errors import RingriftError


@dataclass(frozen=True, slots=True)
class PendingAdoption:
    """A cluster id that can be forgotten, and the folder that holds it."""

    folder: NodeFolder
    adoption: AdoptedClusterId


@contextmanager
def lock_pending_adoption(root: Path) -> Iterator[PendingAdoption | None]:
    """The cluster id that a node has adopted, None without one; no node starts in the folder until the block ends.

    RingriftError if a node is running there, if none ever ran there, or if the cluster was founded: then its id is
    final.
    """
    if read_socket_record(root) is not None:
        raise RingriftError(f"a node is running in {root}: stop it first")
    with lock_stopped_node(root) as folder:
        facts = read_node_facts(folder)
        if CLUSTER_ID_FACT in facts or (folder.log.exists() and any(folder.log.iterdir())):
            raise RingriftError(
                f"{folder.log} holds the log of a cluster that has already started, so its id cannot be "
                f"forgotten; to leave that cluster permanently: ringrift-p2p voters leave --data-dir {folder.root}"
            )
        found = parse_adoption(facts)
        yield None if found is None else PendingAdoption(folder, found)


def forget_cluster_id(found: PendingAdoption) -> None:
    """Remove the adopted id and the stored contacts; durable when this returns."""
    write_node_facts(found.folder, {ADOPTED_FACT: None, CONTACTS_FACT: None})
