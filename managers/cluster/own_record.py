"""What a node declares about itself when it joins, apart from its hardware."""

from dataclasses import asdict, dataclass

from managers.runtime.resource_watch import ResourceMonitor
from managers.state.commands import Join
from managers.state.members import NodeOrigin
from ringrift_core.capacity import usable_cores
from ringrift_core.config.schema import Settings


@dataclass(frozen=True, slots=True)
class OwnMemberFields:
    """The fields of a member record that the node's settings and files decide (managers/state/members.py)."""

    session: int  # greater than that of any earlier life of the node
    public_key: str = ""
    addresses: tuple[str, ...] = ()
    raft_address: str = ""
    spot: bool = False
    protocol: int = 0
    rules: str = ""
    origin: NodeOrigin = NodeOrigin.OWN  # a guest claims the least trust; its invitation decides

    @property
    def is_guest(self) -> bool:
        """Whether the node joins with a token of its own."""
        return self.origin is not NodeOrigin.OWN


def build_join_command(settings: Settings, resources: ResourceMonitor, own: OwnMemberFields) -> Join:
    """The record of a life; looks at the machine, so not for the event loop's thread."""
    node, found = settings.node, resources.measure()
    cores = (node.cores or usable_cores()) if node.runs_jobs else 0
    return Join(
        node=node.node_id,
        cores=cores,
        gpus=found.gpus.usable if cores else 0,
        memory_bytes=found.memory_bytes,
        **asdict(own),
    )
