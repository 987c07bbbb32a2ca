"""What one node knows about all members, with a digest that is equal on nodes with the same view.

Suspicions are not part of the digest: they end after a timeout, and the nodes that have one repeat it.
"""

from collections.abc import Sequence
from hashlib import blake2b
from itertools import groupby
from typing import NamedTuple

from p2p.gossip.member_record import MemberStatus, RecordVersion, SignedRecord
from p2p.gossip.messages import BUCKET_BYTES, BUCKETS, MemberUpdate, MemberVersion
from p2p.gossip.neighbour_rings import POSITION_MAX, HashRings, first_ring_position
from p2p.gossip.suspicion_timer import SuspicionTimer

MEMBERS_MAX = 10_000
RETENTION_S = {MemberStatus.DEAD: 24 * 3600.0, MemberStatus.LEFT: 3600.0}  # how long such members are remembered
BUCKET_WIDTH = (POSITION_MAX + 1) // BUCKETS
UNKNOWN = RecordVersion(0, 0)


class MemberState(NamedTuple):
    """A member as one node sees it."""

    record: SignedRecord
    status: MemberStatus
    since: float  # when it got this status, by the driver's clock

    @property
    def is_alive_or_suspect(self) -> bool:
        """Whether it may be online: alive or suspect."""
        return self.status <= MemberStatus.SUSPECT


class MemberTable:
    """The members by node id, this node included, and the suspicions."""

    def __init__(self) -> None:
        self.members: dict[str, MemberState] = {}
        self.suspicions: dict[str, SuspicionTimer] = {}
        self.rings = HashRings()
        self.digest = 0
        self._buckets = [0] * BUCKETS

    def copy(self) -> "MemberTable":
        """Return an independent copy without the suspicions."""
        other = MemberTable()
        other.members = dict(self.members)
        other.rings = self.rings.copy()
        other.digest = self.digest
        other._buckets = list(self._buckets)
        return other

    def upsert(self, member: MemberState) -> bool:
        """Add or update a member, and return whether that can change the neighbours of nodes."""
        node = member.record.node
        previous = self.members.get(node)
        if previous is not None:
            self._toggle_in_digest(previous)
        self.members[node] = member
        self._toggle_in_digest(member)
        if member.status is not MemberStatus.SUSPECT:
            self.suspicions.pop(node, None)

        # Only members that are alive or suspect are on the rings.
        old_reach = previous.record.metadata.reach if previous is not None and previous.is_alive_or_suspect else None
        new_reach = member.record.metadata.reach if member.is_alive_or_suspect else None
        if old_reach is new_reach:
            return False
        if old_reach is not None:
            self.rings.remove(node, old_reach)
        if new_reach is not None:
            self.rings.add(node, new_reach)
        return True

    def remove(self, node: str) -> None:
        """Remove a member that is gone."""
        self._toggle_in_digest(self.members.pop(node))

    def build_update(self, node: str, now: float, *, with_record: bool) -> MemberUpdate | None:
        """Return the update to send about a member, or None if it is unknown, or dead for too long."""
        member = self.members.get(node)
        if member is None:
            return None
        age_s = 0 if member.is_alive_or_suspect else int(now - member.since)
        if age_s and age_s >= RETENTION_S[member.status]:
            return None
        suspicion = self.suspicions.get(node)
        suspecters = () if suspicion is None else suspicion.suspecters
        wire = member.record.wire if with_record else b""
        return MemberUpdate(node, member.record.identity, member.status, suspecters, age_s, wire)

    def get_version(self, node: str) -> MemberVersion:
        """Return the version of a member's record, for comparison with other nodes."""
        member = self.members.get(node)
        if member is None:
            return MemberVersion(node, UNKNOWN, dead=False)
        return MemberVersion(node, member.record.identity, member.status is MemberStatus.DEAD)

    def members_in_range(self, low: int, high: int) -> list[str]:
        """Return the members whose positions on the first ring are from `low` to `high`, in ring order."""
        nodes = (node for node in self.members if low <= first_ring_position(node) <= high)
        return sorted(nodes, key=first_ring_position)

    @property
    def bucket_digests(self) -> Sequence[int]:
        """One digest for each part of the first ring, as in `messages.BucketDigests`."""
        return self._buckets

    def find_differing_ranges(self, summary: Sequence[int]) -> list[tuple[int, int]]:
        """Return the ranges of the first ring in which another node's bucket digests differ from this node's."""
        groups = groupby(range(BUCKETS), key=lambda bucket: summary[bucket] != self._buckets[bucket])
        runs = [list(run) for differs, run in groups if differs]
        return [(run[0] * BUCKET_WIDTH, (run[-1] + 1) * BUCKET_WIDTH - 1) for run in runs]

    def _toggle_in_digest(self, member: MemberState) -> None:
        """Add a member to the digests, or remove it. The digests use XOR, so both are the same operation."""
        node = member.record.node
        epoch, incarnation = member.record.identity
        content = f"{epoch} {incarnation} {member.status is MemberStatus.DEAD} {node}".encode()
        hashed = int.from_bytes(blake2b(content, digest_size=BUCKET_BYTES).digest())
        self.digest ^= hashed
        self._buckets[first_ring_position(node) // BUCKET_WIDTH] ^= hashed
