"""What one node knows about all members, with a digest that is equal on nodes with the same view.

Suspicions are not part of the digest: they end after a timeout, and the nodes that have one repeat it.
"""

from collections.abc import Sequence
from hashlib import blake2b
from itertools import groupby
from typing import NamedTuple

from p2p.gossip.frame import BUCKET_BYTES, BUCKETS, MemberUpdate, Version
from p2p.gossip.member import Identity, Record, Status
from p2p.gossip.neighbours import POSITION_MAX, Rings, key_of
from p2p.gossip.suspicion import Suspicion

MEMBERS_MAX = 10_000
RETENTION_S = {Status.DEAD: 24 * 3600.0, Status.LEFT: 3600.0}  # how long members that are gone are remembered
BUCKET_WIDTH = (POSITION_MAX + 1) // BUCKETS
UNKNOWN = Identity(0, 0)


class Member(NamedTuple):
    """A member as one node sees it."""

    record: Record
    status: Status
    since: float  # when it got this status, by the driver's clock

    @property
    def present(self) -> bool:
        """Whether it may be online: alive or suspect."""
        return self.status <= Status.SUSPECT


class View:
    """The members by node id, this node included, and the suspicions."""

    def __init__(self) -> None:
        self.members: dict[str, Member] = {}
        self.suspicions: dict[str, Suspicion] = {}
        self.rings = Rings()
        self.digest = 0
        self._buckets = [0] * BUCKETS

    def copy(self) -> "View":
        """An independent copy without the suspicions."""
        other = View()
        other.members = dict(self.members)
        other.rings = self.rings.copy()
        other.digest, other._buckets = self.digest, list(self._buckets)
        return other

    def put(self, member: Member) -> bool:
        """Add or update a member; return whether that can change the neighbours of nodes."""
        node = member.record.node
        before = self.members.get(node)
        if before is not None:
            self._count(before)
        self.members[node] = member
        self._count(member)
        if member.status is not Status.SUSPECT:
            self.suspicions.pop(node, None)
        was = before.record.about.reach if before is not None and before.present else None
        now = member.record.about.reach if member.present else None
        if was is now:
            return False
        if was is not None:
            self.rings.remove(node, was)
        if now is not None:
            self.rings.add(node, now)
        return True

    def forget(self, node: str) -> None:
        """Remove a member that is gone."""
        self._count(self.members.pop(node))

    def build_update(self, node: str, now: float, *, with_record: bool) -> MemberUpdate | None:
        """The news to send about a member; None if it is unknown, or dead for too long."""
        member = self.members.get(node)
        if member is None:
            return None
        age_s = 0 if member.present else int(now - member.since)
        if age_s and age_s >= RETENTION_S[member.status]:
            return None
        suspicion = self.suspicions.get(node)
        accusers = () if suspicion is None else suspicion.accusers
        record = member.record
        return MemberUpdate(node, record.identity, member.status, accusers, age_s, record.wire if with_record else b"")

    def version(self, node: str) -> Version:
        """The version of a member's record, for comparison with other nodes."""
        member = self.members.get(node)
        if member is None:
            return Version(node, UNKNOWN, dead=False)
        return Version(node, member.record.identity, member.status is Status.DEAD)

    def between(self, low: int, high: int) -> list[str]:
        """Members whose keys are in a range, in the order of their keys."""
        return sorted((node for node in self.members if low <= key_of(node) <= high), key=key_of)

    @property
    def summary(self) -> Sequence[int]:
        """The digests of the parts; see `frame.Summary`."""
        return self._buckets

    def differences(self, summary: Sequence[int]) -> list[tuple[int, int]]:
        """The ranges of keys in which another node's summary differs from this one's."""
        different = groupby(range(BUCKETS), key=lambda at: summary[at] != self._buckets[at])
        runs = [list(run) for differs, run in different if differs]
        return [(run[0] * BUCKET_WIDTH, (run[-1] + 1) * BUCKET_WIDTH - 1) for run in runs]

    def _count(self, member: Member) -> None:
        """Add a member to the digests, or take it out again: both are the same operation."""
        node, (epoch, incarnation) = member.record.node, member.record.identity
        content = f"{epoch} {incarnation} {member.status is Status.DEAD} {node}".encode()
        hashed = int.from_bytes(blake2b(content, digest_size=BUCKET_BYTES).digest())
        self.digest ^= hashed
        self._buckets[key_of(node) // BUCKET_WIDTH] ^= hashed
