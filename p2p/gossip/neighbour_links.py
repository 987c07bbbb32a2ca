"""One node's connections: a few permanent ones to its neighbours, some temporary ones, and the updates they carry.

A connection delivers everything in order or breaks, so each update crosses it once. Updates lost with a broken
connection are recovered when the two nodes compare their members on the next one.
"""

from dataclasses import dataclass, field
from itertools import islice
from math import inf
from random import Random  # noqa: TID251 - as a type; the driver gives a seeded one

from p2p.gossip.events import DialPeer, DisconnectPeer, GossipEffect, SendFrame
from p2p.gossip.member_record import Dialability
from p2p.gossip.member_table import MemberTable
from p2p.gossip.messages import encode_updates
from p2p.gossip.timer_queue import TimerQueue
from p2p.gossip.timing_profile import GossipProfile, choose_profile
from ringrift_core.backoff import backoff_s

BATCH_UPDATES_MAX = 100  # most members in one batch; the rest follow in the next
DIAL_DELAY_S = 1.0  # if two nodes can dial each other, one waits this long for the other
RETRY_MAX_S = 8.0  # the longest pause between attempts to reach a neighbour
MISSED_MAX = 2  # probes without an ack over a connection before it counts as broken
OTHERS_MAX = 8  # most connections to members that are not neighbours, while this node is isolated
SAMPLES = 5  # round trips kept per connection; their minimum tells a distant peer from a busy one
MARGIN_S = 0.2  # added to the expected round trip to get the timeout of an ack


@dataclass(slots=True)
class GossipLink:
    """An open connection to a member, and its pending updates."""

    heard_at: float  # when the latest frame came
    # Members with unsent updates, and whether to send their records too.
    pending: dict[str, bool] = field(default_factory=dict)
    compared_at: float = -inf  # when this node last sent its bucket digests
    listed_at: float = -inf  # when this node last responded to the peer's bucket digests
    round_trip_s: float | None = None  # the smoothed mean of the round trips
    deviation_s: float = 0.0  # the smoothed mean deviation of the round trips
    samples_s: tuple[float, ...] = ()  # the latest round trips

    def record_round_trip(self, round_trip_s: float) -> None:
        """Add the time of a round trip to the mean and the deviation, as TCP does (RFC 6298)."""
        self.samples_s = (*self.samples_s, round_trip_s)[-SAMPLES:]
        if self.round_trip_s is None:
            self.round_trip_s = round_trip_s
            self.deviation_s = round_trip_s / 2
        else:
            self.deviation_s += (abs(round_trip_s - self.round_trip_s) - self.deviation_s) / 4
            self.round_trip_s += (round_trip_s - self.round_trip_s) / 8


@dataclass(slots=True)
class NeighbourState:
    """The probing and dialling state of one neighbour."""

    checked_at: float  # when it was last heard or probed
    dial_at: float  # the earliest time to dial it
    missed: int = 0  # probes without an ack since it was heard
    failures: int = 0  # consecutive failures to open a connection


class GossipLinks:
    """Keeps a connection to each neighbour, and sends member updates over all open connections."""

    def __init__(
        self,
        own: str,
        view: MemberTable,
        timers: TimerQueue,
        profile: GossipProfile,
        rng: Random,
        effects: list[GossipEffect],
    ) -> None:
        self.own = own  # the name of this node
        self.view = view  # this node's view of all members
        self.timers = timers
        self.profile = profile
        self.rng = rng
        self.effects = effects  # the protocol's list of effects, which its next `step` returns
        self.open: dict[str, GossipLink] = {}
        self.neighbours: dict[str, NeighbourState] = {}
        self._dialling: set[str] = set()
        self._flushing = False
        self.refresh_neighbours()

    def adapt_timing_profile(self) -> None:
        """Choose the timing profile for the most distant peer, once some connection has enough round-trip samples."""
        round_trips_s = [min(link.samples_s) for link in self.open.values() if len(link.samples_s) == SAMPLES]
        if round_trips_s:
            self.profile = choose_profile(self.profile, max(round_trips_s))

    def refresh_neighbours(self) -> None:
        """Choose the neighbours again after the members have changed."""
        now = self.timers.now
        previous = self.neighbours
        reach = self.view.members[self.own].record.metadata.reach
        names = self.view.rings.neighbours(self.own, reach)
        if names != tuple(previous):
            self.neighbours = {
                name: previous.get(name) or NeighbourState(now, self._first_dial_at(name)) for name in names
            }
            self.maintain_connections()

    def _first_dial_at(self, node: str) -> float:
        """Return the earliest time at which this node may dial a neighbour.

        If this node can be dialled and has the greater name, it waits, so that only one of the two dials.
        """
        is_dialable = self.view.members[self.own].record.metadata.reach is Dialability.DIALABLE
        return self.timers.now + (DIAL_DELAY_S if is_dialable and node < self.own else 0.0)

    def maintain_connections(self) -> None:
        """Open missing connections to neighbours, and close idle ones to other members."""
        now = self.timers.now
        for node, neighbour in self.neighbours.items():
            if node not in self.open and now >= neighbour.dial_at:
                self.dial(node)

        idle_peers = [peer for peer, link in self.open.items() if now - link.heard_at > self.profile.idle_s]
        for peer in idle_peers:
            if peer not in self.neighbours:
                self.disconnect(peer)

    def close_unresponsive_links(self) -> None:
        """Close connections to neighbours that missed a probe: NAT may have dropped them, or an address has changed.

        Also close the oldest connections to other members. An isolated node dials one after the other, but all of
        them carry the same updates.
        """
        for node, neighbour in self.neighbours.items():
            if neighbour.missed and node in self.open:
                self.disconnect(node)
        non_neighbours = [peer_id for peer_id in self.open if peer_id not in self.neighbours]
        for peer in non_neighbours[:-OTHERS_MAX]:
            self.disconnect(peer)

    def dial(self, node: str) -> bool:
        """Open a connection to a member unless there is one or it is being opened.

        Returns False if it cannot be dialled.
        """
        if node in self._dialling or node in self.open:
            return True
        member = self.view.members.get(node)
        if member is None or member.record.metadata.reach is Dialability.OUTBOUND:
            return False
        self._dialling.add(node)
        self.effects.append(DialPeer(node, member.record.metadata.addresses))
        return True

    def on_dial_failed(self, node: str) -> None:
        """Schedule the next attempt to dial a neighbour, after a pause that doubles with each failure."""
        self._dialling.discard(node)
        if neighbour := self.neighbours.get(node):
            neighbour.failures += 1
            pause_s = backoff_s(1.0, neighbour.failures, RETRY_MAX_S)
            neighbour.dial_at = self.timers.now + pause_s * self.rng.uniform(0.5, 1)

    def on_connected(self, peer: str) -> None:
        """Use a new connection to a member, and send over it what was waiting for the old one, if there was one."""
        self._dialling.discard(peer)
        old_link = self.open.get(peer)
        self.open[peer] = GossipLink(self.timers.now, {} if old_link is None else old_link.pending)
        if neighbour := self.neighbours.get(peer):
            neighbour.failures = 0
            neighbour.missed = 0

    def on_disconnected(self, peer: str) -> bool:
        """Forget a connection that has ended. Returns False if this node had closed it."""
        if self.open.pop(peer, None) is None:
            return False
        if neighbour := self.neighbours.get(peer):
            neighbour.dial_at = self._first_dial_at(peer)
        return True

    def disconnect(self, peer: str) -> None:
        """Close the connection to a member."""
        del self.open[peer]
        self.effects.append(DisconnectPeer(peer))

    def on_frame_received(self, peer: str, link: GossipLink) -> None:
        """Record that a frame has come from a member, so it needs no probe now."""
        link.heard_at = self.timers.now
        if neighbour := self.neighbours.get(peer):
            neighbour.checked_at = self.timers.now
            neighbour.missed = 0

    def record_missed_probe(self, peer: str) -> None:
        """Count a probe that a neighbour did not ack. The second one closes the connection, to open a new one."""
        if neighbour := self.neighbours.get(peer):
            neighbour.missed += 1
            if neighbour.missed >= MISSED_MAX and peer in self.open:
                self.disconnect(peer)

    def ack_timeout_s(self, peer: str) -> float:
        """Return how long to wait for the ack of a ping."""
        link = self.open.get(peer)
        longest_s = self.profile.timeout_max_s
        if link is None or link.round_trip_s is None:
            return longest_s
        timeout_s = link.round_trip_s + 4 * link.deviation_s + MARGIN_S  # as TCP's retransmission timeout (RFC 6298)
        return min(longest_s, max(self.profile.timeout_min_s, timeout_s))

    def send(self, peer: str, frame: bytes) -> None:
        """Send a frame, if there is a connection."""
        if peer in self.open:
            self.effects.append(SendFrame(peer, frame))

    def broadcast_status(self, node: str, *, with_record: bool, but: str = "") -> None:
        """Send a member's status to all connected members soon, except to `but`, which it came from."""
        for peer in self.open:
            if peer != but and not (with_record and peer == node):
                self.queue_update(peer, node, with_record=with_record)

    def queue_update(self, peer: str, node: str, *, with_record: bool) -> None:
        """Send a member's status to one connected member soon, together with other updates."""
        if (link := self.open.get(peer)) is None:
            return
        link.pending[node] = with_record or link.pending.get(node, False)
        self._schedule_flush()

    def _schedule_flush(self) -> None:
        if not self._flushing:
            self._flushing = True
            self.timers.call_later(self.profile.gossip_interval_s, self.flush_updates)

    def flush_updates(self) -> None:
        """Send the pending updates, in batches, to all connected members."""
        self._flushing = False
        frames_by_batch: dict[tuple[tuple[str, bool], ...], tuple[bytes, ...]] = {}
        for peer, link in self.open.items():
            if not link.pending:
                continue
            batch = tuple(islice(link.pending.items(), BATCH_UPDATES_MAX))
            for node, _ in batch:
                del link.pending[node]

            if batch not in frames_by_batch:
                now = self.timers.driver_now
                updates = (self.view.build_update(node, now, with_record=with_record) for node, with_record in batch)
                frames_by_batch[batch] = tuple(encode_updates(update for update in updates if update is not None))
            self.effects.extend(SendFrame(peer, frame) for frame in frames_by_batch[batch])
            if link.pending:
                self._schedule_flush()
