"""Synchronizes two neighbours' views of all members: compares digests, then summaries, then versions.

Each ping and each ack has a digest over all members. If it differs from a node's own, that node sends its `Summary`.
The other one answers with a `VersionRange` for each part that differs. Then each sends what the other lacks.
"""

from p2p.gossip.frame import Summary, Version, VersionRange, encode_summary, encode_versions
from p2p.gossip.links import Link, Links


class Comparison:
    """Compares one node's members with those of its neighbours."""

    def __init__(self, links: Links) -> None:
        self._links, self._view, self._table = links, links.view, links.table

    def digest(self, peer: str, link: Link, digest: int) -> None:
        """Send the summary to a neighbour whose digest differs, at most once per `sync_interval_s`."""
        if digest != self._view.digest and self._table.now - link.compared_at >= self._links.profile.sync_interval_s:
            link.compared_at = self._table.now
            self._links.send(peer, encode_summary(self._view.summary))

    def summary(self, peer: str, link: Link, summary: Summary) -> None:
        """Answer a summary with the versions in the parts that differ; rarely, because the answer can be large."""
        if self._table.now - link.listed_at < self._links.profile.sync_interval_s / 2:
            return
        link.listed_at = self._table.now
        for low, high in self._view.differences(summary.buckets):
            self._list(peer, low, high, [self._view.version(it) for it in self._view.between(low, high)])

    def versions(self, peer: str, message: VersionRange) -> None:
        """Send the records that the peer lacks, and request those that this node lacks."""
        listed = {it.node for it in message.versions}
        for node in self._view.between(message.low, message.high):
            if node not in listed:
                self._links.queue_update(peer, node, with_record=True)
        wanted = []
        for theirs in message.versions:
            mine = self._view.version(theirs.node)
            if mine[1:] > theirs[1:]:
                self._links.queue_update(peer, theirs.node, with_record=True)
            elif mine[1:] < theirs[1:]:
                wanted.append(mine)
        if wanted and message.low <= message.high:
            self._list(peer, 1, 0, wanted)

    def _list(self, peer: str, low: int, high: int, versions: list[Version]) -> None:
        for frame in encode_versions(low, high, versions):
            self._links.send(peer, frame)
