"""Gossip: the membership protocol of one node as one door, `step`. Time, randomness and keys are arguments.

A member that does not respond is suspected; all members hear of it, the suspect too. Unless it signs a newer record
before the suspicion ends it is dead: each node decides by its own clock, using the evidence from all nodes. Another
node's verdict is evidence, not an order, so one mistaken node cannot get a member declared dead.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from random import Random  # noqa: TID251 - as a type; the driver gives a seeded one
from types import MappingProxyType

from p2p.gossip.comparison import Comparison
from p2p.gossip.events import (
    Changed,
    Connected,
    Described,
    DialFailed,
    Disconnected,
    Effect,
    Event,
    IsolationChanged,
    Leaving,
    Received,
    Rejected,
    Superseded,
    Tick,
)
from p2p.gossip.frame import (
    Ack,
    MemberUpdate,
    Message,
    Ping,
    PingReq,
    PingReqResult,
    Summary,
    UpdateBatch,
    VersionRange,
    decode,
    encode,
)
from p2p.gossip.isolation import Isolation
from p2p.gossip.links import Link, Links
from p2p.gossip.member import (
    Description,
    FrameError,
    Identity,
    Record,
    Sign,
    Status,
    Verify,
    read_record,
    sign_record,
    verified,
)
from p2p.gossip.neighbours import key_of
from p2p.gossip.probing import Prober
from p2p.gossip.profile import LAN, Profile
from p2p.gossip.suspicion import Suspicion
from p2p.gossip.timetable import Timetable
from p2p.gossip.view import MEMBERS_MAX, RETENTION_S, Member, View
from ringrift_core.backoff import backoff_s

SUSPECT_OR_DEAD = {Status.SUSPECT, Status.DEAD}


@dataclass(frozen=True, slots=True)
class Keys:
    """Signs with the key of this node, and verifies by the keys that the cluster knows.

    Both add to the content what it is for and the cluster's id, so no signature is valid elsewhere.
    """

    sign: Sign
    verify: Verify


class Gossip:
    """One run of a node. Call `step` with each event, and with a `Tick` when `due_at` has come."""

    def __init__(
        self, own: Record, keys: Keys, now: float, rng: Random, profile: Profile = LAN, known: View | None = None
    ) -> None:
        """`own` is the first record of this run; `known` holds members of an earlier run or from the admission.

        A node that starts with the profile LAN uses INTERNET while its round trips are long.
        """
        self._own, self._keys, self._is_adaptive = own, keys, profile is LAN
        self._out: list[Effect] = []
        self._table = Timetable(now, profile.lag_s)
        self._view = View() if known is None else known
        self._view.put(Member(own, Status.ALIVE, now))
        self._links = Links(own.node, self._view, self._table, profile, rng, self._out)
        self._prober = Prober(self._links, self._unreached)
        self._isolation = Isolation(self._links)
        self._comparison = Comparison(self._links)
        self._rng = rng
        self._table.after(profile.probe_interval_s * rng.random(), self._round)
        self._table.after(profile.reconnect_interval_s * rng.random(), self._reap_and_reconnect)

    @property
    def due_at(self) -> float:
        """When the next `Tick` is due, by the driver's clock."""
        return self._table.due_at

    @property
    def members(self) -> Mapping[str, Member]:
        """All members that this node knows, by id, itself included."""
        return MappingProxyType(self._view.members)

    @property
    def neighbours(self) -> tuple[str, ...]:
        """The members that this node observes."""
        return tuple(self._links.neighbours)

    @property
    def profile(self) -> Profile:
        """The parameters in use."""
        return self._links.profile

    @property
    def isolated(self) -> bool:
        """Whether this node takes itself for cut off."""
        return self._isolation.present

    def step(self, now: float, event: Event) -> list[Effect]:
        """Take an event; return what to do, in this order. `now` never decreases."""
        if not self._table.advance(now):
            self._prober.change_score(1)
        match event:
            case Received(peer, frame):
                self._received(peer, frame)
            case Tick():
                pass
            case Connected(peer):
                self._connected(peer)
            case Disconnected(peer):
                if self._links.lost(peer) and peer in self._links.neighbours:
                    self._prober.probe(peer)  # a reason to look, no verdict
            case DialFailed(peer):
                self._links.dial_failed(peer)
                self._prober.dial_failed(peer)
            case Described(about):
                if about != self._own.about and not self._own.left:
                    self._renew_record(about)
            case Leaving():
                self._renew_record(self._own.about, left=True)
                self._links.flush()
        self._table.run()
        effects = self._out.copy()
        self._out.clear()
        return effects

    # -- connections and frames

    def _connected(self, peer: str) -> None:
        self._links.connected(peer)
        self._prober.connected(peer)
        self._links.queue_update(peer, self._own.node, with_record=True)
        if self._own.node < peer:  # one of the two begins to compare
            self._links.send(peer, encode(Ping(0, self._view.digest)))

    def _received(self, peer: str, frame: bytes) -> None:
        link = self._links.open.get(peer)
        if link is None:
            return  # it came when this node had hung up
        try:
            message = decode(frame)
        except FrameError as error:
            self._out.append(Rejected(peer, str(error)))
            return
        self._links.heard(peer, link)
        self._isolation.heard_at = self._table.now
        if self._isolation.presumed:
            self._revive()
        self._take(peer, link, message)
        member = self._view.members.get(peer)
        if member is not None and member.status in SUSPECT_OR_DEAD:  # so it can refute that
            self._links.queue_update(peer, peer, with_record=False)

    def _take(self, peer: str, link: Link, message: Message) -> None:
        match message:
            case Ping(number, digest):
                self._links.send(peer, encode(Ack(number, self._view.digest)))
            case Ack(_, digest):
                self._prober.acked(peer, message)
                self._comparison.digest(peer, link, digest)
            case UpdateBatch(updates):
                for update in updates:
                    self._hear(peer, link, update)
            case PingReq():
                self._prober.handle_ping_req(peer, message)
            case PingReqResult():
                self._prober.handle_ping_req_result(peer, message)
            case Summary():
                self._comparison.summary(peer, link, message)
            case VersionRange():
                self._comparison.versions(peer, message)

    # -- what others say

    def _hear(self, peer: str, link: Link, update: MemberUpdate) -> None:
        """Take what a peer thinks of a member."""
        known, own = self._view.members.get(update.node), update.node == self._own.node
        if known is None or update.identity > known.record.identity:
            if not update.record:
                return  # only what the member has signed counts; its record comes with the next comparison
            try:
                record = self._read(update)
            except FrameError as error:
                self._out.append(Rejected(peer, str(error)))
                return
            if own:
                self._out.append(Superseded(record.identity.epoch))
                return
            self._learn(record, update, but=peer)
        elif update.identity < known.record.identity:
            if update.status in SUSPECT_OR_DEAD:  # the peer has missed the refutation
                self._links.queue_update(peer, update.node, with_record=True)
            return
        if update.status in SUSPECT_OR_DEAD:
            if own:
                self._refute()
            else:
                self._suspect_member(update.node, update.accusers, condemned=update.status is Status.DEAD, but=peer)
        suspicion = self._view.suspicions.get(update.node)
        if suspicion is None or set(suspicion.accusers) <= set(update.accusers):
            link.news.pop(update.node, None)  # the peer knows all that this node knows

    def _read(self, update: MemberUpdate) -> Record:
        """The record in a rumour; FrameError unless the member has signed it."""
        record = read_record(update.record)
        if (record.node, record.identity) != (update.node, update.identity):
            raise FrameError(f"invalid gossip about {update.node}: its member record has a different name or identity")
        if not verified(record, self._keys.verify):
            raise FrameError(
                f"cannot verify the member record of {record.node}: its signature is invalid, or its key is not "
                "known yet"
            )
        if record.node not in self._view.members and len(self._view.members) >= MEMBERS_MAX:
            raise FrameError(f"the cluster already has the maximum of {MEMBERS_MAX} members")
        return record

    def _learn(self, record: Record, update: MemberUpdate, but: str) -> None:
        """Take over a newer record."""
        status = Status.LEFT if record.left else Status.ALIVE
        if update.status is Status.DEAD and record.node not in self._view.members:
            status = Status.DEAD  # long before this node heard of it
        self._set(Member(record, status, self._table.driver_now - update.age_s))
        self._links.broadcast(record.node, with_record=True, but=but)

    def _set(self, member: Member) -> None:
        """Change what is known of a member."""
        if self._view.put(member):
            self._links.refresh()
        self._out.append(Changed(member.record.node, member.status, member.record))

    # -- suspicions and verdicts

    def _unreached(self, node: str, helpers: list[str]) -> None:
        """This node and these helpers have probed a neighbour without success."""
        self._suspect_member(node, tuple(key_of(it) for it in (self._own.node, *helpers)))

    def _suspect_member(self, node: str, accusers: tuple[int, ...], *, condemned: bool = False, but: str = "") -> None:
        """Suspect a member, or take further evidence against it."""
        member = self._view.members.get(node)
        if member is None or not member.present:
            return
        suspicion = self._view.suspicions.get(node)
        new = suspicion is None
        if suspicion is None:
            suspicion = self._view.suspicions[node] = self._suspicion(member)
            self._set(member._replace(status=Status.SUSPECT, since=self._table.driver_now))
            self._table.after(suspicion.shortest_s / 2, self._remind, suspicion, node, suspicion.shortest_s)
        before = suspicion.ends_at
        new |= suspicion.add_confirmations(accusers)
        if new and but and node in self._links.neighbours and not suspicion.confirmed:
            self._prober.probe(node)  # it takes more witnesses
        if condemned and not suspicion.condemned:
            suspicion.condemned = True
            if self._isolation.present or not self._isolation.can_declare_dead:
                suspicion.began = self._table.now  # this node could not hear a refutation before
        if new or suspicion.ends_at != before:
            # Not at once: after a standstill old news wait to be read, and a refutation may be among them.
            pause_s = max(self.profile.gossip_interval_s, suspicion.ends_at - self._table.now)
            self._table.after(pause_s, self._expire_suspicion, suspicion, suspicion.ends_at, node)
        if new:
            self._links.broadcast(node, with_record=False, but=but)

    def _suspicion(self, member: Member) -> Suspicion:
        shortest_s = self.profile.suspicion_s(len(self._view.rings))
        observers = self._view.rings.neighbours(member.record.node, member.record.about.reach)
        expected = max(0, min(self.profile.confirmations, len(observers) - 1))
        return Suspicion(self._table.now, shortest_s, shortest_s * self.profile.suspicion_max_factor, expected)

    def _remind(self, suspicion: Suspicion, node: str, pause_s: float) -> None:
        """Tell neighbours again whom this node suspects: a broken connection may have lost the news, or the refutation.

        Ever less often, because after a failure of many machines there are as many suspicions, for minutes.
        """
        if self._view.suspicions.get(node) is suspicion:
            for peer in self._links.neighbours:
                self._links.queue_update(peer, node, with_record=False)
            self._table.after(pause_s, self._remind, suspicion, node, backoff_s(pause_s, 1))

    def _expire_suspicion(self, suspicion: Suspicion, ends_at: float, node: str) -> None:
        """The time for a refutation has run out."""
        if self._view.suspicions.get(node) is not suspicion or suspicion.ends_at != ends_at:
            return  # refuted, or judged at another time
        self._check_isolation()
        if not (suspicion.condemned or self._isolation.can_declare_dead):
            self._table.after(suspicion.shortest_s, self._expire_suspicion, suspicion, ends_at, node)
            return
        self._set(self._view.members[node]._replace(status=Status.DEAD, since=self._table.driver_now))
        if self._isolation.died(node, suspicion.began):
            self._links.broadcast(node, with_record=False)

    def _revive(self) -> None:
        """Another node is online after all, so forget which members this node took for dead while it was alone."""
        presumed, self._isolation.presumed = self._isolation.presumed, {}
        for node in presumed:
            member = self._view.members.get(node)
            if member is not None and member.status is Status.DEAD:
                self._set(member._replace(status=Status.ALIVE, since=self._table.driver_now))

    def _refute(self) -> None:
        """Others suspect this node: announce that it is alive."""
        if not self._own.left:
            self._prober.change_score(1)
            self._renew_record(self._own.about)

    def _renew_record(self, about: Description, *, left: bool = False) -> None:
        """Sign a newer record of this node, and broadcast it."""
        epoch, incarnation = self._own.identity
        self._own = sign_record(self._own.node, Identity(epoch, incarnation + 1), about, self._keys.sign, left=left)
        self._set(Member(self._own, Status.LEFT if left else Status.ALIVE, self._table.driver_now))
        self._links.broadcast(self._own.node, with_record=True)

    # -- in between

    def _round(self) -> None:
        """Once per probe interval."""
        if self._is_adaptive:
            self._links.adapt_profile()
        self._table.after(self.profile.probe_interval_s * self._rng.uniform(0.9, 1.1), self._round)
        self._check_isolation()
        if self._isolation.present:
            self._links.renew()
            self._reach_out()
        self._links.tend()
        if not self._own.left:
            self._prober.round()

    def _check_isolation(self) -> None:
        if self._isolation.check():
            self._out.append(IsolationChanged(self._isolation.present))
            if not self._isolation.present:  # lets other nodes refute before this node judges again
                for node in self._view.suspicions:
                    self._links.broadcast(node, with_record=False)

    def _reap_and_reconnect(self) -> None:
        """Once per reconnect interval: forget long-gone members, and try to reach one of the others."""
        self._table.after(self.profile.reconnect_interval_s, self._reap_and_reconnect)
        now, gone = self._table.driver_now, [it for it in self._view.members.values() if not it.present]
        for member in gone:
            node = member.record.node
            if now - member.since >= RETENTION_S[member.status] and node != self._own.node:
                self._view.forget(node)
                self._isolation.presumed.pop(node, None)
                self._out.append(Changed(node, None, member.record))
        self._reach_out()

    def _reach_out(self) -> None:
        """Dial a dead member, or any while this node is isolated: whoever answers tells it what it missed."""
        wanted = {Status.DEAD, Status.SUSPECT, Status.ALIVE} if self._isolation.present else {Status.DEAD}
        others = [node for node, it in self._view.members.items() if it.status in wanted and node != self._own.node]
        if others and not self._own.left:
            self._links.dial(self._rng.choice(others))
