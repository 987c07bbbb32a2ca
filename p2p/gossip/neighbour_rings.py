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
CACHED = 20_000  # cached positions, for twice the largest number of members


@lru_cache(maxsize=CACHED)
def ring_positions(node: str) -> tuple[int, ...]:
    """Return the position of a node on each ring."""
    hashed = blake2b(node.encode(), digest_size=RINGS * POSITION_BYTES).digest()
    return tuple(
        int.from_bytes(hashed[start : start + POSITION_BYTES]) for start in range(0, len(hashed), POSITION_BYTES)
    )


def first_ring_position(node: str) -> int:
    """Return a node's position on the first ring, which messages also use as a short id."""
    return ring_positions(node)[0]


class HashRings:
    """The members that are alive or suspect, in the order of their positions."""

    def __init__(self) -> None:
        self._dialable: tuple[list[tuple[int, str]], ...] = tuple([] for _ in range(RINGS))
        self._outbound: list[tuple[int, str]] = []

    def copy(self) -> "HashRings":
        """Return an independent copy."""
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
        """Return the neighbours of a node, sorted by name. The node itself need not be on the rings."""
        if reach is Dialability.OUTBOUND:
            first_ring = self._dialable[0]
            start = bisect_right(first_ring, (first_ring_position(node), node))
            nodes = {first_ring[(start + step) % len(first_ring)][1] for step in range(min(ANCHORS, len(first_ring)))}
        else:
            nodes = set(self._undialable_neighbours(node))
            for ring, position in zip(self._dialable, ring_positions(node), strict=True):
                if ring:
                    _, predecessor = ring[bisect_left(ring, (position, node)) - 1]
                    _, successor = ring[bisect_right(ring, (position, node)) % len(ring)]
                    nodes.update((predecessor, successor))
        return tuple(sorted(nodes - {node}))

    def _undialable_neighbours(self, node: str) -> list[str]:
        """Return the nodes that cannot be dialled and have `node` among their anchors."""
        first_ring = self._dialable[0]
        outbound = self._outbound
        own_slot = (first_ring_position(node), node)
        index = bisect_left(first_ring, own_slot)
        is_on_ring = first_ring[index : index + 1] == [own_slot]
        other_count = len(first_ring) - 1 if is_on_ring else len(first_ring)
        if other_count < ANCHORS:
            return [name for _, name in outbound]

        # They lie between this node and the dialable node ANCHORS places before it. That arc may wrap around.
        start_slot = first_ring[index - ANCHORS]
        low = bisect_left(outbound, start_slot)
        high = bisect_left(outbound, own_slot)
        arc = outbound[low:high] if start_slot < own_slot else outbound[low:] + outbound[:high]
        return [name for _, name in arc]
