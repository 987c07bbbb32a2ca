"""Makes a stopped node leave its cluster (`ringrift-p2p voters leave`), so that its next start can join another one.

Cluster id and contacts are deleted; name, key, nets and games stay. The log is renamed and never deleted, because it
may be the last copy of the cluster's state.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

from managers.runtime.node_folder import NodeFolder
from p2p.membership.adoption import FACT
from p2p.membership.kept import ADOPTED, CONTACTS
from p2p.membership.resting import (
    FOLLOWS_FACT,
    GUEST_FACT,
    NAME_FACT,
    REMOVED_FACT,
    SCHEMA_FACT,
    facts_of,
    resting,
    set_aside,
    write_node_facts,
)
from ringrift_core.errors import RingriftError

FORGOTTEN = (FACT, FOLLOWS_FACT, ADOPTED, CONTACTS, REMOVED_FACT, GUEST_FACT, SCHEMA_FACT)


@dataclass(frozen=True, slots=True)
class Leavable:
    """A stopped node that can leave its cluster; its folder is locked."""

    folder: NodeFolder
    node: str
    cluster_id: str
    logs: tuple[str, ...]  # what the folder holds of the state, in words

    def lines(self) -> list[str]:
        """What the user should know before the node leaves."""
        held = " and ".join(self.logs)
        lines = [f"node {self.node} of the cluster {self.cluster_id or 'that it has not joined yet'}"]
        if held:
            lines.append(
                f"it holds {held}; this data will be set aside, and any cluster state that exists only on this "
                "node will be lost"
            )
        lines.append(
            "it will forget its cluster; if you then start it with --peers, it joins their cluster as a non-voter"
        )
        return lines


@contextmanager
def leavable(root: Path) -> Iterator[Leavable]:
    """Lock the folder of a stopped node until the block ends; RingriftError if it is running or has no cluster."""
    with resting(root) as folder:
        facts = facts_of(folder)
        logs = []
        if folder.group.exists():
            logs.append("a voter's log")
        if folder.log.exists() and any(path.is_file() and path.name != "lock" for path in folder.log.iterdir()):
            logs.append("the log of a single-node cluster")
        if folder.state_copy.exists():
            logs.append("a copy of the state")
        if not logs and not any(facts.get(name) for name in FORGOTTEN):
            raise RingriftError(f"{root}: this node is not in a cluster")
        yield Leavable(folder, str(facts.get(NAME_FACT) or ""), str(facts.get(FACT) or ""), tuple(logs))


def leave(found: Leavable, at: datetime) -> Path | None:
    """Make the node forget its cluster; return the new path of its log, if it had one.

    After an interruption, calling it again finishes the work.
    """
    log = found.folder.log
    archived = set_aside(log, "left", at) if log.exists() else None
    write_node_facts(found.folder, dict.fromkeys(FORGOTTEN))
    return archived
