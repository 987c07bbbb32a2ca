"""GossipProtocol: one node's membership protocol, with `step` as entry point. Time, randomness and keys are arguments.

A member that does not respond is suspected; all members hear of it, the suspect too. Unless it signs a newer record
before the suspicion ends it is dead: each node decides by its own clock, using the evidence from all nodes. Another
node's verdict is evidence, not a command, so one mistaken node cannot get a member declared dead.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from random import Random  # noqa: TID251 - as a type; the driver gives a seeded one
from types import MappingProxyType

from p2p.gossip import events, member_record, messages
from p2p.gossip.anti_entropy import AntiEntropy
from p2p.gossip.failure_detector import IsolationDetector, Prober
from p2p.gossip.member_record import FrameError, MemberStatus, NodeMetadata, RecordVersion, SignedRecord
from p2p.gossip.member_table import MEMBERS_MAX, RETENTION_S, MemberState, MemberTable
from p2p.gossip.neighbour_links import GossipLink, GossipLinks
from p2p.gossip.neighbour_rings import first_ring_position
from p2p.gossip.suspicion_timer import SuspicionTimer
from p2p.gossip.timer_queue import TimerQueue
from p2p.gossip.timing_profile import LAN, GossipProfile
from ringrift_core.backoff import backoff_s

SUSPECT_OR_DEAD = {MemberStatus.SUSPECT, MemberStatus.DEAD}


@dataclass(frozen=True, slots=True)
class RecordSignerVerifier:
    """Signs with the key of this node, and verifies by the keys that the cluster knows.

    Both add to the content what it is for and the cluster's id, so no signature is valid elsewhere.
    """

    sign: member_record.Sign
    verify: member_record.Verify


class GossipProtocol:
    """One run of a node. Call `step` with each event, and with a `TimerTick` when `next_tick_at` has come."""

    def __init__(
        self,
        own: SignedRecord,
        keys: RecordSignerVerifier,
        now: float,
        rng: Random,
        profile: GossipProfile = LAN,
        known: MemberTable | None = None,
    ) -> None:
        """Start a run of the protocol.

        `own` is the first record of this run. `known` holds members of an earlier run or from the admission. A node
        that starts with the profile LAN uses INTERNET while its round trips are long.
        """
        self._own = own
        self._keys = keys
        self._is_adaptive = profile is LAN
        self._effects: list[events.GossipEffect] = []
        self._timers = TimerQueue(now, profile.lag_s)
        self._view = MemberTable() if known is None else known
        self._view.upsert(MemberState(own, MemberStatus.ALIVE, now))
        self._links = GossipLinks(own.node, self._view, self._timers, profile, rng, self._effects)
        self._prober = Prober(self._links, self._on_probe_failed)
        self._isolation = IsolationDetector(self._links)
        self._anti_entropy = AntiEntropy(self._links)
        self._rng = rng

        self._timers.call_later(profile.probe_interval_s * rng.random(), self._run_protocol_period)
        self._timers.call_later(profile.reconnect_interval_s * rng.random(), self._reap_and_reconnect)

    @property
    def next_tick_at(self) -> float:
        """When the next `TimerTick` is due, by the driver's clock."""
        return self._timers.next_due_at

    @property
    def members(self) -> Mapping[str, MemberState]:
        """All members that this node knows, by id, itself included."""
        return MappingProxyType(self._view.members)

    @property
    def neighbours(self) -> tuple[str, ...]:
        """The members that this node observes."""
        return tuple(self._links.neighbours)

    @property
    def timing_profile(self) -> GossipProfile:
        """The parameters in use."""
        return self._links.profile

    @property
    def is_isolated(self) -> bool:
        """Whether this node assumes that it is cut off."""
        return self._isolation.is_isolated

    def step(self, now: float, event: events.GossipEvent) -> list[events.GossipEffect]:
        """Handle an event, and return the effects to carry out, in this order. `now` never decreases."""
        if not self._timers.advance_clock(now):
            self._prober.adjust_local_health(1)
        match event:
            case events.FrameReceived(peer, frame):
                self._handle_frame(peer, frame)
            case events.TimerTick():
                pass
            case events.PeerConnected(peer):
                self._handle_connected(peer)
            case events.PeerDisconnected(peer):
                if self._links.on_disconnected(peer) and peer in self._links.neighbours:
                    self._prober.start_probe(peer)  # a lost connection alone does not make the peer suspect
            case events.DialFailed(peer):
                self._links.on_dial_failed(peer)
                self._prober.on_dial_failed(peer)
            case events.OwnMetadataChanged(metadata):
                if metadata != self._own.metadata and not self._own.left:
                    self._broadcast_own_record(metadata)
            case events.LeaveRequested():
                self._broadcast_own_record(self._own.metadata, left=True)
                self._links.flush_updates()

        self._timers.run_due()
        effects = self._effects.copy()
        self._effects.clear()
        return effects

    # -- connections and frames

    def _handle_connected(self, peer: str) -> None:
        self._links.on_connected(peer)
        self._prober.on_connected(peer)
        self._links.queue_update(peer, self._own.node, with_record=True)
        if self._own.node < peer:  # only one side starts the comparison of member tables
            self._links.send(peer, messages.encode_flat_message(messages.Ping(0, self._view.digest)))

    def _handle_frame(self, peer: str, frame: bytes) -> None:
        link = self._links.open.get(peer)
        if link is None:
            return  # it arrived after this node had disconnected
        try:
            message = messages.decode_frame(frame)
        except FrameError as error:
            self._effects.append(events.FrameRejected(peer, str(error)))
            return

        self._links.on_frame_received(peer, link)
        self._isolation.heard_at = self._timers.now
        if self._isolation.presumed_dead:
            self._revive_presumed_dead()
        self._handle_message(peer, link, message)
        member = self._view.members.get(peer)
        # Tell the peer its status, so that it can refute it.
        if member is not None and member.status in SUSPECT_OR_DEAD:
            self._links.queue_update(peer, peer, with_record=False)

    def _handle_message(self, peer: str, link: GossipLink, message: messages.Message) -> None:
        match message:
            case messages.Ping(number, digest):
                self._links.send(peer, messages.encode_flat_message(messages.Ack(number, self._view.digest)))
            case messages.Ack(_, digest):
                self._prober.handle_ack(peer, message)
                self._anti_entropy.handle_digest(peer, link, digest)
            case messages.UpdateBatch(updates):
                for update in updates:
                    self._handle_update(peer, link, update)
            case messages.PingReq():
                self._prober.handle_ping_req(peer, message)
            case messages.PingReqResult():
                self._prober.handle_ping_req_result(peer, message)
            case messages.BucketDigests():
                self._anti_entropy.handle_bucket_digests(peer, link, message)
            case messages.MemberVersionsInRange():
                self._anti_entropy.handle_versions(peer, message)

    # -- updates from other members

    def _handle_update(self, peer: str, link: GossipLink, update: messages.MemberUpdate) -> None:
        """Merge what a peer says about a member: first its record, then any suspicion of it."""
        member = self._view.members.get(update.node)
        is_about_self = update.node == self._own.node
        if member is None or update.identity > member.record.identity:
            if not update.record:
                return  # only what the member has signed counts; its record comes with the next comparison
            try:
                record = self._verify_record(update)
            except FrameError as error:
                self._effects.append(events.FrameRejected(peer, str(error)))
                return
            if is_about_self:
                self._effects.append(events.OwnSessionSuperseded(record.identity.epoch))
                return
            self._merge_record(record, update, but=peer)
        elif update.identity < member.record.identity:
            if update.status in SUSPECT_OR_DEAD:  # the peer has missed the refutation
                self._links.queue_update(peer, update.node, with_record=True)
            return

        if update.status in SUSPECT_OR_DEAD:
            if is_about_self:
                self._refute_suspicion()
            else:
                is_dead = update.status is MemberStatus.DEAD
                self._suspect_member(update.node, update.suspecters, declared_dead=is_dead, but=peer)

        suspicion = self._view.suspicions.get(update.node)
        if suspicion is None or set(suspicion.suspecters) <= set(update.suspecters):
            link.pending.pop(update.node, None)  # the peer knows all that this node knows

    def _verify_record(self, update: messages.MemberUpdate) -> SignedRecord:
        """Return the record in an update.

        Raises FrameError unless the member has signed it.
        """
        record = member_record.parse_record(update.record)
        if (record.node, record.identity) != (update.node, update.identity):
            raise FrameError(f"invalid gossip about {update.node}: its member record has a different name or identity")
        if not member_record.has_valid_signature(record, self._keys.verify):
            raise FrameError(
                f"cannot verify the member record of {record.node}: its signature is invalid, or its key is not "
                "known yet"
            )
        if record.node not in self._view.members and len(self._view.members) >= MEMBERS_MAX:
            raise FrameError(f"the cluster already has the maximum of {MEMBERS_MAX} members")
        return record

    def _merge_record(self, record: SignedRecord, update: messages.MemberUpdate, but: str) -> None:
        status = MemberStatus.LEFT if record.left else MemberStatus.ALIVE
        if update.status is MemberStatus.DEAD and record.node not in self._view.members:
            # A member that is already dead when this node first hears of it skips the suspicion.
            status = MemberStatus.DEAD
        self._update_member(MemberState(record, status, self._timers.driver_now - update.age_s))
        self._links.broadcast_status(record.node, with_record=True, but=but)

    def _update_member(self, member: MemberState) -> None:
        if self._view.upsert(member):
            self._links.refresh_neighbours()
        self._effects.append(events.MemberChanged(member.record.node, member.status, member.record))

    # -- suspicions and verdicts

    def _on_probe_failed(self, node: str, helpers: list[str]) -> None:
        """Suspect a neighbour that neither this node nor the `helpers` could reach."""
        self._suspect_member(node, tuple(first_ring_position(prober) for prober in (self._own.node, *helpers)))

    def _suspect_member(
        self, node: str, suspecters: tuple[int, ...], *, declared_dead: bool = False, but: str = ""
    ) -> None:
        """Suspect a member, or confirm an existing suspicion.

        `but` is the peer that reported the suspicion, which is not told about it again. It is empty if this node's own
        probe has failed.
        """
        member = self._view.members.get(node)
        if member is None or not member.is_alive_or_suspect:
            return

        suspicion = self._view.suspicions.get(node)
        has_changed = suspicion is None
        if suspicion is None:
            suspicion = self._create_suspicion(member)
            self._view.suspicions[node] = suspicion
            self._update_member(member._replace(status=MemberStatus.SUSPECT, since=self._timers.driver_now))
            shortest_s = suspicion.shortest_s
            self._timers.call_later(shortest_s / 2, self._resend_suspicion, suspicion, node, shortest_s)

        previous_expiry = suspicion.expires_at
        has_changed |= suspicion.add_confirmations(suspecters)
        if has_changed and but and node in self._links.neighbours and not suspicion.has_max_confirmations:
            self._prober.start_probe(node)  # more confirmations are needed
        if declared_dead and not suspicion.declared_dead:
            suspicion.declared_dead = True
            if self._isolation.is_isolated or not self._isolation.can_declare_dead:
                suspicion.began = self._timers.now  # this node could not hear a refutation before

        if has_changed or suspicion.expires_at != previous_expiry:
            # Always wait at least one gossip interval: after a stall, a refutation may be among the unread updates.
            pause_s = max(self.timing_profile.gossip_interval_s, suspicion.expires_at - self._timers.now)
            self._timers.call_later(pause_s, self._expire_suspicion, suspicion, suspicion.expires_at, node)
        if has_changed:
            self._links.broadcast_status(node, with_record=False, but=but)

    def _create_suspicion(self, member: MemberState) -> SuspicionTimer:
        shortest_s = self.timing_profile.suspicion_timeout_s(len(self._view.rings))
        observers = self._view.rings.neighbours(member.record.node, member.record.metadata.reach)
        expected = max(0, min(self.timing_profile.confirmations, len(observers) - 1))
        longest_s = shortest_s * self.timing_profile.suspicion_max_factor
        return SuspicionTimer(self._timers.now, shortest_s, longest_s, expected)

    def _resend_suspicion(self, suspicion: SuspicionTimer, node: str, pause_s: float) -> None:
        """Repeat a suspicion to the neighbours: a broken connection may have lost it, or the refutation.

        The pause doubles each time, because a failure of many machines causes as many suspicions, for minutes.
        """
        if self._view.suspicions.get(node) is suspicion:
            for peer in self._links.neighbours:
                self._links.queue_update(peer, node, with_record=False)
            self._timers.call_later(pause_s, self._resend_suspicion, suspicion, node, backoff_s(pause_s, 1))

    def _expire_suspicion(self, suspicion: SuspicionTimer, ends_at: float, node: str) -> None:
        if self._view.suspicions.get(node) is not suspicion or suspicion.expires_at != ends_at:
            return  # refuted, or rescheduled

        self._check_isolation()
        if not (suspicion.declared_dead or self._isolation.can_declare_dead):
            self._timers.call_later(suspicion.shortest_s, self._expire_suspicion, suspicion, ends_at, node)
            return
        self._update_member(self._view.members[node]._replace(status=MemberStatus.DEAD, since=self._timers.driver_now))
        if self._isolation.record_expired_suspicion(node, suspicion.began):
            self._links.broadcast_status(node, with_record=False)

    def _revive_presumed_dead(self) -> None:
        """Mark as alive the members that this node presumed dead while it heard from nobody."""
        presumed_dead = self._isolation.presumed_dead
        self._isolation.presumed_dead = {}
        for node in presumed_dead:
            member = self._view.members.get(node)
            if member is not None and member.status is MemberStatus.DEAD:
                self._update_member(member._replace(status=MemberStatus.ALIVE, since=self._timers.driver_now))

    def _refute_suspicion(self) -> None:
        if not self._own.left:
            self._prober.adjust_local_health(1)
            self._broadcast_own_record(self._own.metadata)

    def _broadcast_own_record(self, metadata: NodeMetadata, *, left: bool = False) -> None:
        epoch, incarnation = self._own.identity
        identity = RecordVersion(epoch, incarnation + 1)
        status = MemberStatus.LEFT if left else MemberStatus.ALIVE
        self._own = member_record.sign_record(self._own.node, identity, metadata, self._keys.sign, left=left)
        self._update_member(MemberState(self._own, status, self._timers.driver_now))
        self._links.broadcast_status(self._own.node, with_record=True)

    # -- periodic work

    def _run_protocol_period(self) -> None:
        if self._is_adaptive:
            self._links.adapt_timing_profile()
        period_s = self.timing_profile.probe_interval_s * self._rng.uniform(0.9, 1.1)
        self._timers.call_later(period_s, self._run_protocol_period)

        self._check_isolation()
        if self._isolation.is_isolated:
            self._links.close_unresponsive_links()
            self._dial_lost_member()
        self._links.maintain_connections()
        if not self._own.left:
            self._prober.probe_next_neighbour()

    def _check_isolation(self) -> None:
        if self._isolation.update_status():
            self._effects.append(events.IsolationChanged(self._isolation.is_isolated))
            if not self._isolation.is_isolated:  # lets other nodes refute before suspicions expire again
                for node in self._view.suspicions:
                    self._links.broadcast_status(node, with_record=False)

    def _reap_and_reconnect(self) -> None:
        """Forget the members that have been gone for long, and try to reach one of the remaining lost ones."""
        self._timers.call_later(self.timing_profile.reconnect_interval_s, self._reap_and_reconnect)
        now = self._timers.driver_now
        gone_members = [member for member in self._view.members.values() if not member.is_alive_or_suspect]
        for member in gone_members:
            node = member.record.node
            if now - member.since >= RETENTION_S[member.status] and node != self._own.node:
                self._view.remove(node)
                self._isolation.presumed_dead.pop(node, None)
                self._effects.append(events.MemberChanged(node, None, member.record))
        self._dial_lost_member()

    def _dial_lost_member(self) -> None:
        """Dial a random dead member, or while this node is isolated, any member that has not left."""
        statuses = {MemberStatus.ALIVE, *SUSPECT_OR_DEAD} if self._isolation.is_isolated else {MemberStatus.DEAD}
        candidates = [
            node for node, member in self._view.members.items() if member.status in statuses and node != self._own.node
        ]
        if candidates and not self._own.left:
            self._links.dial(self._rng.choice(candidates))
