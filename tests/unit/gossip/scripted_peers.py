"""One `GossipProtocol` on a table: its peers are played by the test."""

import random
from collections.abc import Iterable

from benchmarks.gossip_world import signature
from p2p.gossip.events import (
    FrameReceived,
    GossipEffect,
    GossipEvent,
    MemberChanged,
    PeerConnected,
    SendFrame,
    TimerTick,
)
from p2p.gossip.member_record import (
    Dialability,
    MemberStatus,
    NodeMetadata,
    RecordVersion,
    SignedRecord,
    sign_record,
)
from p2p.gossip.member_table import MemberState, MemberTable
from p2p.gossip.messages import MemberUpdate, Message, UpdateBatch, decode_frame, encode_updates
from p2p.gossip.protocol import GossipProtocol, RecordSignerVerifier
from p2p.gossip.timing_profile import LAN


def record(node: str, epoch: int = 1, incarnation: int = 0, *, left: bool = False, **about: object) -> SignedRecord:
    """As the node itself would sign it."""
    described = NodeMetadata(**{"addresses": (f"{node}:8770",), **about})
    return sign_record(node, RecordVersion(epoch, incarnation), described, lambda it: signature(node, it), left=left)


def rumour(
    it: SignedRecord, status: MemberStatus = MemberStatus.ALIVE, *suspecters: int, whole: bool = True, age_s: int = 0
) -> MemberUpdate:
    return MemberUpdate(it.node, it.identity, status, suspecters, age_s, it.wire if whole else b"")


class GossipHarness:
    """A node, the time, and what it has done so far."""

    def __init__(
        self, own: str, others: Iterable[str], *, connected: bool = True, reach: Dialability = Dialability.DIALABLE
    ) -> None:
        self.now = 100.0
        known = MemberTable()
        for name in others:
            known.upsert(MemberState(record(name), MemberStatus.ALIVE, self.now))
        keys = RecordSignerVerifier(
            lambda it: signature(own, it), lambda node, content, signed: signature(node, content) == signed
        )
        self.core = GossipProtocol(record(own, reach=reach), keys, self.now, random.Random(1), LAN, known)
        self.responses = True  # whether peers answer pings
        if connected:
            for name in self.core.neighbours:
                self.step(PeerConnected(name))

    def step(self, event: GossipEvent) -> list[GossipEffect]:
        return self.core.step(self.now, event)

    def tell(self, peer: str, *rumours: MemberUpdate) -> list[GossipEffect]:
        """A peer sends rumours."""
        return [effect for frame in encode_updates(rumours) for effect in self.step(FrameReceived(peer, frame))]

    def wait(self, seconds: float) -> list[GossipEffect]:
        """Tick whenever it is due; all effects."""
        until, found = self.now + seconds, []
        while self.core.next_tick_at <= until:
            self.now = max(self.now, self.core.next_tick_at)
            found += self.step(TimerTick())
        self.now = until
        return found

    def status(self, node: str) -> MemberStatus:
        return self.core.members[node].status


def sent(effects: Iterable[GossipEffect], kind: type[Message] | None = None) -> list[tuple[str, Message]]:
    """The messages among effects, with who gets them."""
    messages = [(it.peer, decode_frame(it.frame)) for it in effects if isinstance(it, SendFrame)]
    return [(peer, it) for peer, it in messages if kind is None or isinstance(it, kind)]


def told(effects: Iterable[GossipEffect], node: str) -> list[MemberUpdate]:
    """What others are told of a member."""
    return [it for _, message in sent(effects, UpdateBatch) for it in message.updates if it.node == node]


def changes(effects: Iterable[GossipEffect]) -> list[tuple[str, MemberStatus | None]]:
    return [(it.node, it.status) for it in effects if isinstance(it, MemberChanged)]
