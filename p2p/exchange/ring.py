"""ReplicaRing: which node keeps the copies of which in a large cluster, and whose lists of files each node reads. Pure.

The living nodes stand on a ring, in the order of the digests of their names. The keeper of a node is the next suitable
one. It copies every file of that node that has too few copies. So a node reads about three lists, whatever the size of
the cluster: that of its keeper, those of the nodes that it keeps, and those of the nodes that these keep. The last ones
tell it which files of its neighbours are second copies already.
"""

import hashlib
from bisect import bisect_right
from collections.abc import Collection, Iterable


class ReplicaRing:
    """The keepers of all living nodes; every node computes the same ones."""

    def __init__(self, nodes: Iterable[str], choices: Iterable[Collection[str]], spot: Collection[str] = ()) -> None:
        """`choices` are the nodes that may be keepers, the preferred ones first; a later set is used only if needed.

        The keeper of a `spot` node is not one itself, where possible.
        """
        positions = {node: hashlib.sha256(node.encode()).digest() for node in nodes}
        rings = [sorted((positions[node], node) for node in choice) for choice in choices]
        steady = [it for it in rings[0] if it[1] not in spot]
        self._successors: dict[str, str] = {}
        for node, position in positions.items():
            for ring in [steady, *rings] if node in spot else rings:
                if ring and (successor := ring[bisect_right(ring, (position, node)) % len(ring)][1]) != node:
                    self._successors[node] = successor
                    break

    def successors(self, nodes: Iterable[str]) -> set[str]:
        """The nodes that keep the copies of some others."""
        return {self._successors[node] for node in nodes if node in self._successors}

    def predecessors(self, successors: Collection[str]) -> set[str]:
        """The nodes whose copies some others keep."""
        return {node for node, successor in self._successors.items() if successor in successors}

    def neighbours(self, node: str, *, is_draining: bool = False) -> frozenset[str]:
        """The nodes whose lists a node reads; a draining one also looks for the second copy, as its own is leaving."""
        sources, successors = self.predecessors({node}), self.successors([node])
        further = self.successors(successors) if is_draining else ()
        return frozenset({*sources, *self.predecessors(sources), *successors, *further} - {node})
