"""Reachability: which members this node is in contact with, whoever is at fault.

Leases (contacts.py) stop counting when many members vanish at once, because this node may be cut off.
That is exactly when a person needs to know, so outages are detected from this view.
"""

from collections.abc import Collection

from managers.cluster.membership import Membership
from managers.state.cluster_state import ClusterState


class Reachability:
    """Sorts the other members into reachable and unreachable. A member about which nothing is known yet is neither."""

    def __init__(self, node: str, membership: Membership) -> None:
        self._node = node
        self._membership = membership
        self._suspected_at: dict[str, float] = {}
        self.reachable: set[str] = set()
        self.unreachable: set[str] = set()
        self.stopped: set[str] = set()  # members that announced their shutdown

    def update(
        self, state: ClusterState, at: float, lease_s: float, *, is_leader: bool, disconnected: Collection[str] = ()
    ) -> None:
        """Combine gossip, heartbeats and leases; `at` is monotonic seconds.

        `disconnected` are members to which this node has lost its connection; they count only in a mass failure.
        """
        membership = self._membership
        others = state.members.keys() - {self._node}
        observed = {
            node: observation
            for node, observation in membership.gossip.member_observations().items()
            if node in others and observation.session >= state.members[node].session
        }
        alive = {node for node, observation in observed.items() if observation.is_alive}
        self._suspected_at = {node: self._suspected_at.get(node, at) for node in observed.keys() - alive}
        self.stopped = {node for node in self._suspected_at if observed[node].has_left}

        # A recent heartbeat outweighs an earlier suspicion.
        reporting = {
            node
            for node, heartbeat in membership.sightings.latest.items()
            if heartbeat.at > max(at - lease_s, self._suspected_at.get(node, at - lease_s))
        }

        silent = membership.silent_nodes_s(state, membership.stall_adjusted_now(at))
        missing = {*self._suspected_at, *silent} - alive
        if membership.gossip.is_cut_off:  # gossip probes only neighbours, so its view of the rest is out of date
            missing |= others - alive
            if is_leader:
                missing |= others & membership.sightings.latest.keys()
            missing |= others.intersection(disconnected)
        self.unreachable = missing - reporting
        self.reachable = (alive | reporting) - self.unreachable
