"""Determines which members probe each other. It depends on the members alone, so nodes that know the same ones agree.

Nodes that can be dialled are placed on RINGS rings, each sorted by a different hash. Neighbours are the next and the
previous node on each ring: six at most in a cluster of any size, and such a random graph is hard to split. A node that
cannot be dialled has as its only neighbours the next ANCHORS nodes on the first ring.
"""

from bisect import bisect_left, bisect_right, insort
from functools import lru_cache
from hashlib import blake2b

from p2p.gossip.member_record import Dialability

RINGS = 3
ANCHORS = 3
POSITION_BYTES = 8
POSITION_MAX = (1 << 8 * POSITION_BYTES) - 1
CACHED = 20_000  # twice the members that there may be


@lru_cache(maxsize=CACHED)
def ring_positions(node: str) -> tuple[int, ...]:
    """The position of a node on each ring."""
    hashed = blake2b(node.encode(), digest_size=RINGS * POSITION_BYTES).digest()
    return tuple(int.from_bytes(hashed[at : at + POSITION_BYTES]) for at in range(0, len(hashed), POSITION_BYTES))


def first_ring_position(node: str) -> int:
    """A short name for a node: its position on the first ring."""
    return ring_positions(node)[0]


class HashRings:
    """The members that are alive or suspect, in the order of their positions."""

    def __init__(self) -> None:
        self._dialable: tuple[list[tuple[int, str]], ...] = tuple([] for _ in range(RINGS))
        self._outbound: list[tuple[int, str]] = []

    def copy(self) -> "HashRings":
        """An independent copy."""
        other = HashRings()
        other._dialable = tuple(list(ring) for ring in self._dialable)
        other._outbound = list(self._outbound)
        return other

    def __len__(self) -> int:
        return len(self._dialable[0]) + len(self._outbound)

    def add(self, node: str, reach: Dialability) -> None:
        """Add a node that is not on the rings."""
        for ring, position in self._ring_slots(node, reach):
            insort(ring, (position, node))

    def remove(self, node: str, reach: Dialability) -> None:
        """Remove a node that was added with this reach."""
        for ring, position in self._ring_slots(node, reach):
            del ring[bisect_left(ring, (position, node))]

    def _ring_slots(self, node: str, reach: Dialability) -> list[tuple[list[tuple[int, str]], int]]:
        if reach is Dialability.OUTBOUND:
            return [(self._outbound, first_ring_position(node))]
        return list(zip(self._dialable, ring_positions(node), strict=True))

    def neighbours(self, node: str, reach: Dialability) -> tuple[str, ...]:
        """The neighbours of a node, sorted by name; the node itself need not be on the rings."""
        if reach is Dialability.OUTBOUND:
            first = self._dialable[0]
            start = bisect_right(first, (first_ring_position(node), node))
            found = {first[(start + step) % len(first)][1] for step in range(min(ANCHORS, len(first)))}
        else:
            found = set(self._undialable_neighbours(node))
            for ring, position in zip(self._dialable, ring_positions(node), strict=True):
                if ring:
                    found.add(ring[bisect_left(ring, (position, node)) - 1][1])
                    found.add(ring[bisect_right(ring, (position, node)) % len(ring)][1])
        return tuple(sorted(found - {node}))

    def _undialable_neighbours(self, node: str) -> list[str]:
        """Nodes that cannot be dialled and have this node among their anchors."""
        first = self._dialable[0]
        outbound = self._outbound
        here = (first_ring_position(node), node)
        at = bisect_left(first, here)
        others = len(first) - (first[at : at + 1] == [here])
        if others < ANCHORS:
            return [name for _, name in outbound]
        since = first[at - ANCHORS]
        low = bisect_left(outbound, since)
        high = bisect_left(outbound, here)
        return [name for _, name in (outbound[low:high] if since < here else outbound[low:] + outbound[:high])]
