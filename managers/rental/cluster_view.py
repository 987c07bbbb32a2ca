"""What the node that rents knows of its cluster: the nodes of rented machines, and whether there is work for more."""

from collections.abc import Mapping
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class RentedNode:
    """The node of a rented machine, which is a member of the cluster."""

    is_heard: bool
    is_busy: bool = False  # runs a job that takes long to show a result, such as a training run
    games: int = 0  # that it has played


@dataclass(frozen=True, slots=True)
class ClusterView:
    """The cluster at one moment."""

    nodes: Mapping[str, RentedNode] = field(default_factory=dict)  # by name
    work: str = ""  # what more machines would do; "": nothing
    elo: float = 0.0  # by which the champions are above the heuristic, all together
    obstacle: str = ""  # why a new machine could not join; "": nothing is known to prevent it
