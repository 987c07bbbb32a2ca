"""A stand-in for gossip, for tests of a node that has none."""

from collections.abc import Mapping

from managers.cluster.contacts import GossipObservation


class NoGossip:
    """The gossip of a node that takes no part in it."""

    is_cut_off = False

    def member_observations(self) -> Mapping[str, GossipObservation]:
        return {}
