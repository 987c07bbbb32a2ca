"""Synchronizes two neighbours' views of all members: compares one digest, then bucket digests, then versions.

Each ping and each ack has a digest over all members. If an ack's digest differs from a node's own, that node sends its
`BucketDigests`. The other one responds with a `MemberVersionsInRange` for each range that differs. Then each sends what
the other lacks.
"""

from p2p.gossip import messages
from p2p.gossip.neighbour_links import GossipLink, GossipLinks


class AntiEntropy:
    """Compares one node's members with those of its neighbours."""

    def __init__(self, links: GossipLinks) -> None:
        self._links = links
        self._view = links.view
        self._timers = links.timers

    def handle_digest(self, peer: str, link: GossipLink, digest: int) -> None:
        """Send the bucket digests to a neighbour whose digest differs, at most once per `sync_interval_s`."""
        if digest != self._view.digest and self._timers.now - link.compared_at >= self._links.profile.sync_interval_s:
            link.compared_at = self._timers.now
            self._links.send(peer, messages.encode_bucket_digests(self._view.bucket_digests))

    def handle_bucket_digests(self, peer: str, link: GossipLink, summary: messages.BucketDigests) -> None:
        """Respond with the versions in the ranges that differ. This is rate-limited, as the response can be large."""
        if self._timers.now - link.listed_at < self._links.profile.sync_interval_s / 2:
            return
        link.listed_at = self._timers.now
        for low, high in self._view.find_differing_ranges(summary.buckets):
            versions = [self._view.get_version(node) for node in self._view.members_in_range(low, high)]
            self._send_versions(peer, low, high, versions)

    def handle_versions(self, peer: str, message: messages.MemberVersionsInRange) -> None:
        """Send the records that the peer lacks, and request those that this node lacks."""
        listed_nodes = {version.node for version in message.versions}
        for node in self._view.members_in_range(message.low, message.high):
            if node not in listed_nodes:
                self._links.queue_update(peer, node, with_record=True)

        outdated_versions = []
        for peer_version in message.versions:
            own_version = self._view.get_version(peer_version.node)
            # Both versions are of the same node, so they compare by identity and then by `dead`.
            if own_version > peer_version:
                self._links.queue_update(peer, peer_version.node, with_record=True)
            elif own_version < peer_version:
                outdated_versions.append(own_version)

        # A message with low > high covers no range. It requests its members, and is not answered with a request.
        if outdated_versions and message.low <= message.high:
            self._send_versions(peer, low=1, high=0, versions=outdated_versions)

    def _send_versions(self, peer: str, low: int, high: int, versions: list[messages.MemberVersion]) -> None:
        for frame in messages.encode_versions(low, high, versions):
            self._links.send(peer, frame)
