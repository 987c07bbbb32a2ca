"""Chooses which nodes keep a shard, and which shards fit on a node. Pure.

A shard is stored on `replicas` nodes: its maker and the first nodes of an order that every node computes from the names
of its maker and of the living nodes (rendezvous hashing). So no coordination is needed, and the death of a node moves
only what it held. What a node makes on one day goes to the same node, which so holds a merged shard with its parts.

Where there are nodes that are not spot instances, one of them is chosen. Copies on a draining node do not count,
because its machine may soon be switched off. What guests say that they hold counts only where there are too few other
nodes. Of a shard that only guests hold one node takes the first copy, reads the games, and counts them.

In a large cluster no node knows what all others hold. There the keeper of each holder takes the next copy (ring.py).
"""

import hashlib
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

from managers.files.ref import FileRef
from p2p.exchange.ring import Ring

REPLICAS = 2
DAY_S = 86_400

# Nodes that hold a shard, with what they say of it, by digest; guests come last.
Holders = Mapping[str, Sequence[tuple[str, FileRef]]]


@dataclass(frozen=True)
class LivingNodes:
    """The living nodes, this one included, and those of them that are spot instances or draining."""

    me: str
    nodes: frozenset[str]
    spot: frozenset[str] = frozenset()
    draining: frozenset[str] = frozenset()
    guests: frozenset[str] = frozenset()
    on_ring: frozenset[str] = frozenset()  # those that copy by the ring; none in a small cluster
    audited: frozenset[str] = frozenset()  # guests that keep their shards among themselves (guest_replicator.py)

    @cached_property
    def without_audited(self) -> "LivingNodes":
        """The nodes with which this one shares shards by the rules of this file: none, if it is an audited guest."""
        nodes = frozenset({self.me}) if self.me in self.audited else self.nodes - self.audited
        return replace(self, nodes=nodes, guests=self.guests & nodes, audited=frozenset())

    @cached_property
    def guest_ring(self) -> Ring:
        """The ring on which each audited guest has the second copies of the one before it."""
        return Ring(self.audited, (self.audited - self.draining,))

    @cached_property
    def ring(self) -> Ring | None:
        """The ring of a large cluster; None in a small one, and while too few nodes know of rings."""
        able = self.keeping & self.on_ring
        return Ring(self.nodes, (able - self.guests, able), self.spot) if len(able) >= REPLICAS else None

    @cached_property
    def neighbours(self) -> frozenset[str]:
        """The other nodes whose lists of files this one reads all the time."""
        if self.ring is None:
            return self.nodes - {self.me}
        return self.ring.neighbours(self.me, is_draining=self.me in self.draining)

    @cached_property
    def keeping(self) -> frozenset[str]:
        """The nodes whose copies count: those that are not draining, or all if every node is."""
        return self.nodes - self.draining or self.nodes

    @property
    def replicas(self) -> int:
        """The number of nodes that should hold a shard."""
        return min(REPLICAS, len(self.keeping))

    @cached_property
    def trusted(self) -> frozenset[str]:
        """Those of them that are not guests."""
        return self.keeping - self.guests

    def enough(self, holders: Collection[str]) -> bool:
        """Return whether a shard needs no further copy: enough nodes hold it, and it is `safe`."""
        return len(self.keeping & frozenset(holders)) >= self.replicas and self.safe(holders)

    def safe(self, holders: Collection[str]) -> bool:
        """Return whether enough living nodes hold a shard, one of them not a spot instance where possible.

        Guests do not count, unless there are no others: so no guest can keep the games of others from counting.
        """
        there, counting = self.keeping & frozenset(holders), self.trusted or self.keeping
        return len(there & counting) >= min(REPLICAS, len(counting)) and self._steady(there)

    def _steady(self, chosen: frozenset[str]) -> bool:
        return bool(chosen - self.spot) or self.keeping <= self.spot


def nodes_of(holdings: Iterable[tuple[str, FileRef]]) -> list[str]:
    """Return the nodes among the holders of a file."""
    return [node for node, _ in holdings]


def keepers(key: str, makers: Collection[str], alive: LivingNodes) -> tuple[str, ...]:
    """Return the nodes that should hold a shard: living makers, then others in the order of a key.

    Guests are among them only where there are too few other nodes.
    """
    able = alive.trusted if len(alive.trusted) >= alive.replicas else alive.keeping
    living = able & frozenset(makers)
    chosen = sorted(living)[: alive.replicas]
    others = sorted(able - set(chosen), key=lambda node: (node not in alive.guests, _weight(key, node)), reverse=True)
    for node in others:
        if len(chosen) >= alive.replicas:
            break
        chosen.append(node)
    steady = [node for node in others if node not in alive.spot]
    if len(chosen) > len(living) and steady and not set(chosen) - alive.spot:
        chosen[-1] = steady[0]
    return tuple(chosen)


def takers(ref: FileRef, holdings: Sequence[tuple[str, FileRef]], alive: LivingNodes) -> tuple[str, ...]:
    """Return the nodes that should hold a shard, of which `holdings` are the present holders.

    Of a shard that only guests hold one other node takes the first copy.
    """
    if alive.ring is not None:
        found = alive.ring.keepers_of(nodes_of(holdings))
        is_unread = alive.guests.issuperset(nodes_of(holdings))
        return tuple(found - alive.guests if is_unread and alive.trusted else found)
    makers = [node for node, it in holdings if it.own]
    if own := [node for node in makers if node not in alive.guests]:
        key = f"{min(own)} {ref.at // DAY_S}"
    else:  # one node counts all games of a guest, whatever it says of them
        key = min(makers, default=ref.sha256)
    if alive.trusted and alive.guests.issuperset(nodes_of(holdings)):
        return (max(alive.trusted, key=lambda node: _weight(key, node)),)
    return keepers(key, makers, alive)


def wanted_here(known: Holders, mine: Collection[str], alive: LivingNodes) -> list[FileRef]:
    """Return the shards that this node should hold and does not, newest first.

    `known`: the living nodes that hold a shard, without this one, by digest; `mine`: the digests that are here.
    """
    found = []
    for sha256, holdings in known.items():
        if sha256 in mine or alive.enough(nodes_of(holdings)):
            continue
        ref = holdings[0][1]
        if alive.me in takers(ref, holdings, alive):
            found.append(ref)
    return sorted(found, key=lambda ref: ref.sort_key)


def merged_shards(
    mine: Iterable[FileRef], others: Holders, alive: LivingNodes, wrong: Collection[str] = ()
) -> list[tuple[FileRef, list[str]]]:
    """Return the merged shards that enough nodes hold, with these nodes.

    `mine`: the shards that are here; `others`: those of the other living nodes, by digest. Those in `wrong`
    are left out: they lack games of the shards that they name.
    """
    merged = {ref.sha256: (ref, [alive.me]) for ref in mine if ref.parts}
    for sha256, holdings in others.items():
        if sha256 in merged or holdings[0][1].parts:
            merged.setdefault(sha256, (holdings[0][1], []))[1].extend(nodes_of(holdings))
    return [(ref, nodes) for ref, nodes in merged.values() if ref.sha256 not in wrong and alive.safe(nodes)]


def replaced(
    mine: Iterable[FileRef], others: Holders, alive: LivingNodes, wrong: Collection[str] = ()
) -> frozenset[str]:
    """Return the names of the shards whose games should also be in a merged shard that enough nodes hold."""
    return frozenset(stem for ref, _ in merged_shards(mine, others, alive, wrong) for stem in ref.parts)


def affordable(
    held: Iterable[FileRef], wanted: Iterable[FileRef], quota_bytes: int
) -> tuple[list[FileRef], list[FileRef]]:
    """Return which shards to fetch and which fetched ones to remove, so that the newest fit into the quota."""
    held = list(held)
    here = {ref.sha256 for ref in held}
    left, fetch, drop = quota_bytes, [], []
    for ref in sorted([*held, *wanted], key=lambda ref: ref.sort_key):
        left -= ref.size_bytes
        if left >= 0 and ref.sha256 not in here:
            fetch.append(ref)
        elif left < 0 and ref.sha256 in here:
            drop.append(ref)
    return fetch, drop


def _weight(sha256: str, node: str) -> bytes:
    return hashlib.sha256(f"{sha256} {node}".encode()).digest()
