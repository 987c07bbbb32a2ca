"""One `Gossip` on a table: its peers are played by the test."""

import random
from collections.abc import Iterable

from benchmarks.gossip_world import signature
from p2p.gossip.events import Changed, Connected, Effect, Event, Received, Send, Tick
from p2p.gossip.frame import MemberUpdate, Message, UpdateBatch, decode, encode_updates
from p2p.gossip.gossip import Gossip, Keys
from p2p.gossip.member import Description, Identity, Reach, Record, Status, sign_record
from p2p.gossip.profile import LAN
from p2p.gossip.view import Member, View


def record(node: str, epoch: int = 1, incarnation: int = 0, *, left: bool = False, **about: object) -> Record:
    """As the node itself would sign it."""
    described = Description(**{"addresses": (f"{node}:8770",), **about})
    return sign_record(node, Identity(epoch, incarnation), described, lambda it: signature(node, it), left=left)


def rumour(
    it: Record, status: Status = Status.ALIVE, *accusers: int, whole: bool = True, age_s: int = 0
) -> MemberUpdate:
    return MemberUpdate(it.node, it.identity, status, accusers, age_s, it.wire if whole else b"")


class Table:
    """A node, the time, and what it has done so far."""

    def __init__(
        self, own: str, others: Iterable[str], *, connected: bool = True, reach: Reach = Reach.DIALABLE
    ) -> None:
        self.now = 100.0
        known = View()
        for name in others:
            known.put(Member(record(name), Status.ALIVE, self.now))
        keys = Keys(lambda it: signature(own, it), lambda node, content, signed: signature(node, content) == signed)
        self.core = Gossip(record(own, reach=reach), keys, self.now, random.Random(1), LAN, known)
        self.responses = True  # whether peers answer pings
        if connected:
            for name in self.core.neighbours:
                self.step(Connected(name))

    def step(self, event: Event) -> list[Effect]:
        return self.core.step(self.now, event)

    def tell(self, peer: str, *rumours: MemberUpdate) -> list[Effect]:
        """A peer sends rumours."""
        return [effect for frame in encode_updates(rumours) for effect in self.step(Received(peer, frame))]

    def wait(self, seconds: float) -> list[Effect]:
        """Tick whenever it is due; all effects."""
        until, found = self.now + seconds, []
        while self.core.due_at <= until:
            self.now = max(self.now, self.core.due_at)
            found += self.step(Tick())
        self.now = until
        return found

    def status(self, node: str) -> Status:
        return self.core.members[node].status


def sent(effects: Iterable[Effect], kind: type[Message] | None = None) -> list[tuple[str, Message]]:
    """The messages among effects, with who gets them."""
    messages = [(it.peer, decode(it.frame)) for it in effects if isinstance(it, Send)]
    return [(peer, it) for peer, it in messages if kind is None or isinstance(it, kind)]


def told(effects: Iterable[Effect], node: str) -> list[MemberUpdate]:
    """What others are told of a member."""
    return [it for _, message in sent(effects, UpdateBatch) for it in message.updates if it.node == node]


def changes(effects: Iterable[Effect]) -> list[tuple[str, Status | None]]:
    return [(it.node, it.status) for it in effects if isinstance(it, Changed)]
