"""Where replicas of shards go (rendezvous hashing, or a ring in large clusters), and which are missing. Pure.

A shard is stored on `target_replica_count` nodes: its producer, and the first nodes of an order that every node
computes from the names of the producer and the live nodes. So no coordination is needed, and the death of a node moves
only what it held. What a node produces on one day goes to the same node, which thus holds a merged shard with its
parts.

At least one copy goes to a node that is not a spot instance, if there is such a node. Copies on a draining node do not
count, because its machine may soon be switched off. Copies on guests count only if there are too few other nodes. If
only guests hold a shard, a single node takes the first copy, replays the games, and counts them.

In a large cluster no node knows what all others hold. There the live nodes form a ring, ordered by the digests of their
names. A node's successor, the next suitable node, copies every file of it that has too few replicas. So a node polls
about three manifests, whatever the size of the cluster: those of its successor, of its predecessors, and of their
predecessors. The last ones show which files of its neighbours are second copies already.
"""

import hashlib
from bisect import bisect_right
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

from managers.files.file_ref import FileRef
from managers.files.records import MissingShards
from ringrift_core.units import DAY_S

ROWS_MAX = 50  # most groups of missing shards that are reported
REPLICAS = 2
# Nodes that hold a shard, with their references to it, by digest; guests come last.
Holders = Mapping[str, Sequence[tuple[str, FileRef]]]


class ReplicaRing:
    """The successors of all live nodes; every node computes the same ones."""

    def __init__(self, nodes: Iterable[str], choices: Iterable[Collection[str]], spot: Collection[str] = ()) -> None:
        """Compute each node's successor.

        `choices` are sets of possible successors, the preferred set first. A later set is used only if the earlier ones
        offer no other node. Where possible, the successor of a `spot` node is not a spot node.
        """
        positions = {node: hashlib.sha256(node.encode()).digest() for node in nodes}
        rings = [sorted((positions[node], node) for node in choice) for choice in choices]
        non_spot_ring = [(position, node) for position, node in rings[0] if node not in spot]

        self._successors: dict[str, str] = {}
        for node, position in positions.items():
            candidate_rings = [non_spot_ring, *rings] if node in spot else rings
            for ring in filter(None, candidate_rings):
                next_index = bisect_right(ring, (position, node)) % len(ring)
                _, successor = ring[next_index]
                if successor != node:
                    self._successors[node] = successor
                    break

    def successors(self, nodes: Iterable[str]) -> set[str]:
        """Return the nodes that hold the replicas of `nodes`."""
        return {self._successors[node] for node in nodes if node in self._successors}

    def predecessors(self, successors: Collection[str]) -> set[str]:
        """Return the nodes whose replicas `successors` hold."""
        return {node for node, successor in self._successors.items() if successor in successors}

    def neighbours(self, node: str, *, is_draining: bool = False) -> frozenset[str]:
        """Return the nodes whose manifests a node polls.

        A draining node also polls its successor's successor, which takes the copy that replaces its own.
        """
        sources = self.predecessors({node})
        successors = self.successors([node])
        further = self.successors(successors) if is_draining else ()
        return frozenset({*sources, *self.predecessors(sources), *successors, *further} - {node})


@dataclass(frozen=True)
class LiveNodes:
    """The live nodes, this one included, and those of them that are spot instances or draining."""

    me: str
    nodes: frozenset[str]
    spot: frozenset[str] = frozenset()
    draining: frozenset[str] = frozenset()
    guests: frozenset[str] = frozenset()
    on_ring: frozenset[str] = frozenset()  # the nodes that place copies by the ring; empty in a small cluster
    audited: frozenset[str] = frozenset()  # guests that keep their shards among themselves (guest_replicator.py)

    @cached_property
    def without_audited_guests(self) -> "LiveNodes":
        """The nodes with which this one shares shards by the rules of this file: none, if it is an audited guest."""
        nodes = frozenset({self.me}) if self.me in self.audited else self.nodes - self.audited
        return replace(self, nodes=nodes, guests=self.guests & nodes, audited=frozenset())

    @cached_property
    def guest_ring(self) -> ReplicaRing:
        """The ring of audited guests, on which each holds the second copies of its predecessor's shards."""
        return ReplicaRing(self.audited, (self.audited - self.draining,))

    @cached_property
    def ring(self) -> ReplicaRing | None:
        """The ring of a large cluster. It is None in a small one, and while too few nodes support rings."""
        nodes = self.non_draining & self.on_ring
        return ReplicaRing(self.nodes, (nodes - self.guests, nodes), self.spot) if len(nodes) >= REPLICAS else None

    @cached_property
    def polled_neighbours(self) -> frozenset[str]:
        """The other nodes whose manifests this one polls all the time."""
        if self.ring is None:
            return self.nodes - {self.me}
        return self.ring.neighbours(self.me, is_draining=self.me in self.draining)

    @cached_property
    def non_draining(self) -> frozenset[str]:
        """The nodes whose copies count: those that are not draining, or all if every node is."""
        return self.nodes - self.draining or self.nodes

    @property
    def target_replica_count(self) -> int:
        """The number of nodes that should hold a shard."""
        return min(REPLICAS, len(self.non_draining))

    @cached_property
    def non_guest_nodes(self) -> frozenset[str]:
        """The non-draining nodes that are not guests."""
        return self.non_draining - self.guests

    def is_fully_replicated(self, holders: Collection[str]) -> bool:
        """Return whether a shard needs no further copy: enough nodes hold it, and it is `is_durable`."""
        return len(self.non_draining & frozenset(holders)) >= self.target_replica_count and self.is_durable(holders)

    def is_durable(self, holders: Collection[str]) -> bool:
        """Return whether enough live nodes hold a shard, one of them not a spot instance where possible.

        Guests do not count, unless there are no others: so no guest can keep the games of others from counting.
        """
        lasting_holders = self.non_draining & frozenset(holders)
        counted_nodes = self.non_guest_nodes or self.non_draining
        return len(lasting_holders & counted_nodes) >= min(REPLICAS, len(counted_nodes)) and self._has_non_spot_holder(
            lasting_holders
        )

    def _has_non_spot_holder(self, holders: frozenset[str]) -> bool:
        return bool(holders - self.spot) or self.non_draining <= self.spot


def holder_names(holdings: Iterable[tuple[str, FileRef]]) -> list[str]:
    """Return the nodes among the holders of a file."""
    return [node for node, _ in holdings]


def choose_replica_nodes(key: str, producers: Collection[str], alive: LiveNodes) -> tuple[str, ...]:
    """Return the nodes that should hold a shard: its live producers, then others by rendezvous hashing of `key`.

    Guests are chosen only if there are too few other nodes.
    """
    eligible = alive.non_guest_nodes if len(alive.non_guest_nodes) >= alive.target_replica_count else alive.non_draining
    live_producers = eligible & frozenset(producers)
    chosen = sorted(live_producers)[: alive.target_replica_count]

    others = list(eligible - set(chosen))
    others.sort(key=lambda node: (node not in alive.guests, _rendezvous_hash(key, node)), reverse=True)
    chosen += others[: alive.target_replica_count - len(chosen)]

    # If all chosen nodes are spot instances, replace the last one, unless it is a producer.
    non_spot_nodes = [node for node in others if node not in alive.spot]
    if len(chosen) > len(live_producers) and non_spot_nodes and not set(chosen) - alive.spot:
        chosen[-1] = non_spot_nodes[0]
    return tuple(chosen)


def choose_copy_targets(ref: FileRef, holdings: Sequence[tuple[str, FileRef]], alive: LiveNodes) -> tuple[str, ...]:
    """Return the nodes that should hold a shard, given its present holders.

    If only guests hold the shard, a single other node takes the first copy, since it also counts the games.
    """
    if alive.ring is not None:
        successors = alive.ring.successors(holder_names(holdings))
        is_unverified = alive.guests.issuperset(holder_names(holdings))
        return tuple(successors - alive.guests if is_unverified and alive.non_guest_nodes else successors)

    # The key sends all of a producer's shards of one day to the same node.
    producers = [node for node, held_ref in holdings if held_ref.own]
    if own_producers := [node for node in producers if node not in alive.guests]:
        key = f"{min(own_producers)} {ref.at // DAY_S}"
    else:  # the key omits the date, which the guest controls, so that one node counts all its games
        key = min(producers, default=ref.sha256)

    if alive.non_guest_nodes and alive.guests.issuperset(holder_names(holdings)):
        return (max(alive.non_guest_nodes, key=lambda node: _rendezvous_hash(key, node)),)
    return choose_replica_nodes(key, producers, alive)


def missing_assigned_shards(known: Holders, mine: Collection[str], alive: LiveNodes) -> list[FileRef]:
    """Return the shards that this node should hold and does not, newest first.

    `known` has the other live nodes that hold each shard, by digest. `mine` has the digests of this node's shards.
    """
    missing_refs = []
    for sha256, holdings in known.items():
        if sha256 in mine or alive.is_fully_replicated(holder_names(holdings)):
            continue
        ref = holdings[0][1]
        if alive.me in choose_copy_targets(ref, holdings, alive):
            missing_refs.append(ref)
    return sorted(missing_refs, key=lambda ref: ref.newest_first_key)


def durable_merged_shards(
    mine: Iterable[FileRef], others: Holders, alive: LiveNodes, wrong: Collection[str] = ()
) -> list[tuple[FileRef, list[str]]]:
    """Return the merged shards that enough nodes hold, with these nodes.

    `mine` has this node's shards, and `others` those of the other live nodes, by digest. `wrong` has the digests of
    merged shards that lack games of their parts; these are left out.
    """
    merged = {ref.sha256: (ref, [alive.me]) for ref in mine if ref.parts}
    for sha256, holdings in others.items():
        if sha256 in merged or holdings[0][1].parts:
            _, nodes = merged.setdefault(sha256, (holdings[0][1], []))
            nodes.extend(holder_names(holdings))
    return [(ref, nodes) for ref, nodes in merged.values() if ref.sha256 not in wrong and alive.is_durable(nodes)]


def superseded_shards(
    mine: Iterable[FileRef], others: Holders, alive: LiveNodes, wrong: Collection[str] = ()
) -> frozenset[str]:
    """Return the names of the shards whose games should also be in a merged shard that enough nodes hold."""
    return frozenset(stem for ref, _ in durable_merged_shards(mine, others, alive, wrong) for stem in ref.parts)


def fit_shards_to_quota(
    held: Iterable[FileRef], wanted: Iterable[FileRef], quota_bytes: int
) -> tuple[list[FileRef], list[FileRef]]:
    """Return the shards to fetch and the copies to delete, so that the newest shards fit into the quota."""
    held = list(held)
    held_digests = {ref.sha256 for ref in held}
    left_bytes = quota_bytes
    to_fetch = []
    to_delete = []
    for ref in sorted([*held, *wanted], key=lambda ref: ref.newest_first_key):
        left_bytes -= ref.size_bytes
        if left_bytes >= 0 and ref.sha256 not in held_digests:
            to_fetch.append(ref)
        elif left_bytes < 0 and ref.sha256 in held_digests:
            to_delete.append(ref)
    return to_fetch, to_delete


def find_unavailable_shards(
    silent: Mapping[str, Collection[FileRef]], available: Collection[str], merged: Collection[str] = ()
) -> tuple[MissingShards, ...]:
    """Return the shards that only silent nodes hold, grouped by configuration and holders.

    `silent` has the last known files of each silent node. `available` has the digests that live nodes hold, including
    this one. `merged` has the names of the shards that merged shards have replaced.
    """
    holders: dict[str, list[str]] = {}
    refs: dict[str, FileRef] = {}
    for node, node_refs in silent.items():
        for ref in node_refs:
            if ref.kind == "shard" and ref.sha256 not in available and ref.stem not in merged:
                holders.setdefault(ref.sha256, []).append(node)
                refs[ref.sha256] = ref

    groups: dict[tuple[str, tuple[str, ...]], list[FileRef]] = {}
    for sha256, nodes in holders.items():
        groups.setdefault((refs[sha256].game, tuple(sorted(nodes))), []).append(refs[sha256])
    rows = (
        MissingShards(
            game=game,
            nodes=nodes,
            shards=len(shards),
            games=sum(shard.games for shard in shards),
            rows=sum(shard.rows for shard in shards),
        )
        for (game, nodes), shards in sorted(groups.items())
    )
    return tuple(rows)[:ROWS_MAX]


def _rendezvous_hash(key: str, node: str) -> bytes:
    return hashlib.sha256(f"{key} {node}".encode()).digest()
