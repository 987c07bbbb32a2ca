"""The shipped `GossipProtocol` in virtual time, on a network with delays, losses, partitions and NAT.

One seed decides everything. Connections are like TCP: a lost packet comes late, everything behind it waits, and a
connection on which nothing gets through in one direction soon carries nothing in the other direction either.
`benchmarks/gossip.py` measures with it, and `tests/sim` injects faults and checks.
"""

import heapq
import random
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field, replace
from hashlib import blake2b
from math import inf

from p2p.gossip.events import (
    DialFailed,
    DialPeer,
    DisconnectPeer,
    FrameReceived,
    FrameRejected,
    GossipEffect,
    GossipEvent,
    IsolationChanged,
    LeaveRequested,
    MemberChanged,
    OwnMetadataChanged,
    OwnSessionSuperseded,
    PeerConnected,
    PeerDisconnected,
    SendFrame,
    TimerTick,
)
from p2p.gossip.member_record import (
    SIGNATURE_BYTES,
    Dialability,
    MemberStatus,
    NodeMetadata,
    RecordVersion,
    sign_record,
)
from p2p.gossip.member_table import MemberState, MemberTable
from p2p.gossip.protocol import GossipProtocol, RecordSignerVerifier
from p2p.gossip.timing_profile import LAN, GossipProfile

DIAL_LIMIT_S = 3.0  # time after which a driver gives up dialing
BREAK_S = 20.0  # without progress a connection breaks (TCP_USER_TIMEOUT)
WINDOW_S = 0.3  # how long one direction keeps working without acknowledgements from the other
RESEND_S = 0.2  # TCP's shortest time before it repeats a packet
RETRY_MAX_S = 5.0
ACK_DELAY_S = 0.04  # an answer within this time carries the acknowledgement
PACKET_BYTES = 52  # IPv4 and TCP with time stamps
FRAME_BYTES = PACKET_BYTES + 22 + 6  # and TLS 1.3 and WebSocket


def signature(node: str, content: bytes) -> bytes:
    """Stands for a signature: nobody in the simulation forges one."""
    return blake2b(content, digest_size=SIGNATURE_BYTES, key=node.encode()[:64]).digest()


@dataclass(eq=False, slots=True)
class SimConnection:
    """A connection between two processes."""

    ends: tuple["SimNode", "SimNode"]
    up: bool = True
    # the latest arrival time by sender, which keeps frames in order
    free_at: dict[str, float] = field(default_factory=dict)
    stuck_since: float | None = None
    waiting: list[tuple["SimNode", "SimNode", bytes]] = field(default_factory=list)
    owed_at: dict[str, float] = field(default_factory=dict)  # by receiver: when a frame came that it must acknowledge


class SimNode:
    """A machine with one process of a node."""

    def __init__(self, name: str, world: "GossipSim", reach: Dialability = Dialability.DIALABLE) -> None:
        self.name = name
        self.world = world
        self.about = NodeMetadata(addresses=(f"{name}.0:8770",), reach=reach, manifest=bytes(32), champions=bytes(16))
        self.core: GossipProtocol | None = None  # None: no process
        self.vanished = False  # the machine is gone too: nobody says that connections are closed
        self.life = 0
        self.epoch = 0
        self.still_until = 0.0  # the process stands still
        self.disturbed_at = -inf  # when it was last cut off, standing still or starting
        self.memory: MemberTable | None = None  # what its disk holds
        self.links: dict[str, list[SimConnection]] = {}
        self.bytes = 0  # total sent and received
        self._backlog: list[GossipEvent] = []
        self._tick_at = inf

    def start(self, known: MemberTable | None = None, epoch: int | None = None) -> None:
        """Start the process; it remembers what `known` holds."""
        assert self.core is None
        world = self.world
        self.life += 1
        self.epoch = self.epoch + 1 if epoch is None else epoch
        self.vanished = False
        self.disturbed_at = world.now
        self.still_until = 0.0
        own = sign_record(self.name, RecordVersion(self.epoch, 0), self.about, self._sign)
        keys = RecordSignerVerifier(self._sign, lambda node, content, signed: signature(node, content) == signed)
        rng = random.Random(world.rng.random())  # noqa: S311 - replayed
        self.core = GossipProtocol(own, keys, world.now, rng, world.profile, known)
        self._tick_at = inf
        self._tick_later()

    def _sign(self, content: bytes) -> bytes:
        return signature(self.name, content)

    def remembered(self) -> MemberTable:
        """Return the member table that the node would read from its disk at the next start."""
        assert self.core is not None
        known = MemberTable()
        for member in self.core.members.values():
            if member.is_alive_or_suspect:
                known.upsert(MemberState(member.record, MemberStatus.ALIVE, self.world.now))
        return known

    def end(self, *, vanished: bool = False) -> None:
        """Kill the process. With `vanished`, the machine disappears too, so its connections are not closed."""
        self.core = None
        self.vanished = vanished
        self._backlog = []
        for connections in list(self.links.values()):
            for connection in list(connections):
                if not vanished:
                    self.world.close(connection, self)
        self.links = {}

    def stand_still(self, seconds: float) -> None:
        """Freeze the process for a while, as SIGSTOP, sleep or an overloaded machine would."""
        self.still_until = self.disturbed_at = self.world.now + seconds
        self.world.after(seconds, self._go_on, self.life)

    def _go_on(self, life: int) -> None:
        if life == self.life and self.core is not None and self.world.now >= self.still_until:
            backlog = self._backlog
            self._backlog = []
            if self.world.rng.random() < 0.5:  # it may see to its timers first
                backlog.insert(0, TimerTick())
            for event in backlog:
                self.handle(event)
            self._tick_at = inf
            self._tick_later()

    def handle(self, event: GossipEvent) -> None:
        """Pass an event to the protocol and carry out its effects, or queue it while the process is frozen."""
        if self.core is None:
            return
        if self.world.now < self.still_until:
            self._backlog.append(event)
            return
        for effect in self.core.step(self.world.now, event):
            self._do(effect)
        self._tick_later()

    def _do(self, effect: GossipEffect) -> None:
        match effect:
            case SendFrame(peer, frame):
                if connections := self.links.get(peer):
                    self.world.send(connections[-1], self, frame)
            case DialPeer(peer, addresses):
                self.world.dial(self, peer, addresses)
            case DisconnectPeer(peer):
                for connection in self.links.pop(peer, []):
                    self.world.close(connection, self)
            case MemberChanged() | IsolationChanged() | OwnSessionSuperseded() | FrameRejected():
                self.world.watch(self, effect)

    def _tick_later(self) -> None:
        if self.core is not None and (due_at := self.core.next_tick_at) < self._tick_at:
            self._tick_at = due_at
            self.world.after(max(0.0, due_at - self.world.now), self._tick, self.life, due_at)

    def _tick(self, life: int, due_at: float) -> None:
        if life != self.life or due_at != self._tick_at or self.core is None or self.world.now < self.still_until:
            return  # another one has taken its place
        self._tick_at = inf
        if self.world.now >= self.core.next_tick_at:
            self.handle(TimerTick())
        else:
            self._tick_later()

    def describe(self, about: NodeMetadata) -> None:
        """Change the node's own metadata."""
        self.about = about
        self.handle(OwnMetadataChanged(about))

    def move(self) -> None:
        """The machine has another address now."""
        name, _, number = self.about.addresses[0].removesuffix(":8770").rpartition(".")
        for connections in list(self.links.values()):
            for connection in list(connections):
                self.world.strand(connection, self)
        self.describe(replace(self.about, addresses=(f"{name}.{int(number) + 1}:8770",)))

    def leave(self) -> None:
        """Leave in good order, and end a moment later."""
        self.handle(LeaveRequested())
        self.world.after(0.5, self._end_of, self.life)

    def _end_of(self, life: int) -> None:
        if life == self.life and self.core is not None:
            self.end()


class GossipSim:
    """Clock, network and nodes."""

    def __init__(
        self,
        seed: int,
        profile: GossipProfile = LAN,
        *,
        loss: float = 0.0,
        delay_s: tuple[float, float] = (0.0002, 0.003),
    ) -> None:
        self.rng = random.Random(seed)  # noqa: S311 - replayed
        self.now = 1000.0
        self.profile = profile
        self.loss = loss
        self.delay_s = delay_s
        self.nodes: dict[str, SimNode] = {}
        self.cuts: list[tuple[frozenset[str], frozenset[str]]] = []  # nothing gets from the first to the second
        self.watch: Callable[[SimNode, GossipEffect], None] = lambda _node, _effect: None
        self._queue: list[tuple[float, int, Callable[..., None], tuple[object, ...]]] = []
        self._count = 0

    def after(self, delay_s: float, action: Callable[..., None], *arguments: object) -> None:
        """Call something later."""
        self._count += 1
        heapq.heappush(self._queue, (self.now + delay_s, self._count, action, arguments))

    def run(self, seconds: float, until: Callable[[], bool] | None = None) -> bool:
        """Advance time by `seconds`, or until the condition `until` holds. Return whether it held."""
        end = self.now + seconds
        while self._queue and self._queue[0][0] <= end:
            self.now, _, action, arguments = heapq.heappop(self._queue)
            action(*arguments)
            if until is not None and until():
                return True
        self.now = end
        return until is not None and until()

    def settled(self, names: Iterable[str], outbound: Iterable[str] = ()) -> None:
        """Start nodes that know each other already."""
        hidden = set(outbound)
        known = MemberTable()
        for name in names:
            node = self.nodes[name] = SimNode(
                name, self, Dialability.OUTBOUND if name in hidden else Dialability.DIALABLE
            )
            node.epoch = 1
            own = sign_record(name, RecordVersion(1, 0), node.about, node._sign)  # noqa: SLF001 - its own module
            known.upsert(MemberState(own, MemberStatus.ALIVE, self.now))
        for node in self.nodes.values():
            node.start(known.copy(), epoch=1)

    def alive(self) -> list[SimNode]:
        """Nodes whose process runs."""
        return [node for node in self.nodes.values() if node.core is not None]

    def blocked(self, sender: str, receiver: str) -> bool:
        """Whether packets of one are lost on the way to the other."""
        return any(sender in from_ and receiver in to for from_, to in self.cuts)

    def _delay(self) -> float:
        """Draw the delay of one frame. Lost packets are resent with exponential backoff."""
        delay_s = self.rng.uniform(*self.delay_s)
        pause_s = RESEND_S
        while self.loss and self.rng.random() < self.loss:
            delay_s += pause_s
            pause_s *= 2
        return delay_s

    # -- connections

    def dial(self, one: SimNode, name: str, addresses: tuple[str, ...]) -> None:
        """Open a connection: three round trips, or a refusal, or nothing until the driver gives up."""
        other = self.nodes.get(name)
        reachable = (
            other is not None
            and not other.vanished
            and other.about.reach is Dialability.DIALABLE
            and other.about.addresses[0] in addresses
            and not self.blocked(one.name, name)
            and not self.blocked(name, one.name)
        )
        if other is None or not reachable:
            self.after(DIAL_LIMIT_S, self._answer, one, one.life, DialFailed(name))
        else:
            self.after(sum(self._delay() for _ in range(6)), self._open, one, one.life, other, self.now + DIAL_LIMIT_S)

    def _answer(self, node: SimNode, life: int, event: GossipEvent) -> None:
        if node.life == life:
            node.handle(event)

    def _open(self, one: SimNode, life: int, other: SimNode, until: float) -> None:
        if one.core is None or one.life != life:
            return
        if other.core is None:
            one.handle(DialFailed(other.name))
            return
        if self.now < other.still_until:  # its machine accepts the connection, its process does not
            if other.still_until < until:
                self.after(other.still_until - self.now, self._open, one, life, other, until)
            else:
                self.after(max(0.0, until - self.now), self._answer, one, life, DialFailed(other.name))
            return
        connection = SimConnection((one, other))
        for node, peer in ((one, other), (other, one)):
            node.links.setdefault(peer.name, []).append(connection)
        for node, peer in ((one, other), (other, one)):
            node.handle(PeerConnected(peer.name))

    def close(self, connection: SimConnection, closer: SimNode) -> None:
        """Close a connection from one end. The other end learns of it later if the path is blocked."""
        if connection.up:
            connection.up = False
            (other,) = (node for node in connection.ends if node is not closer)
            # The close arrives after the last frame.
            sent_s = max(self._delay(), connection.free_at.get(closer.name, 0.0) - self.now)
            lost_s = BREAK_S if self.blocked(closer.name, other.name) else 0.0
            self.after(sent_s + lost_s, self._lost, connection, other)

    def _lost(self, connection: SimConnection, node: SimNode) -> None:
        """One end learns that its connection is gone."""
        (peer,) = (end.name for end in connection.ends if end is not node)
        connections = node.links.get(peer, [])
        if connection in connections:
            connections.remove(connection)
            if not connections:
                del node.links[peer]
                node.handle(PeerDisconnected(peer))

    def break_one(self, connection: SimConnection) -> None:
        """A connection breaks on the way; both ends hear of it."""
        if connection.up:
            connection.up = False
            for node in connection.ends:
                self.after(self._delay(), self._lost, connection, node)

    def strand(self, connection: SimConnection, knows: SimNode | None = None) -> None:
        """Break a connection silently, as after a NAT timeout. Only the end `knows` learns of it at once."""
        if connection.up:
            connection.up = False
            for node in connection.ends:
                self.after(0.0 if node is knows else BREAK_S, self._lost, connection, node)

    def send(self, connection: SimConnection, sender: SimNode, frame: bytes) -> None:
        """Put a frame on its way."""
        if not connection.up:
            return
        one, other = connection.ends
        receiver = other if sender is one else one
        sender.bytes += len(frame) + FRAME_BYTES
        if self.now - connection.owed_at.pop(sender.name, -inf) <= ACK_DELAY_S:
            sender.bytes -= PACKET_BYTES
            receiver.bytes -= PACKET_BYTES
        stuck = connection.stuck_since is not None and self.now - connection.stuck_since > WINDOW_S
        if stuck or receiver.vanished or (self.cuts and self.blocked(sender.name, receiver.name)):
            connection.waiting.append((sender, receiver, frame))
            if connection.stuck_since is None:
                connection.stuck_since = self.now
                self.after(RESEND_S, self._resend, connection, RESEND_S)
            return
        arrival = max(self.now + self._delay(), connection.free_at.get(sender.name, 0.0))
        connection.free_at[sender.name] = arrival
        self.after(arrival - self.now, self._arrive, connection, receiver, sender.name, frame)

    def _arrive(self, connection: SimConnection, receiver: SimNode, sender: str, frame: bytes) -> None:
        receiver.bytes += len(frame) + FRAME_BYTES
        if connection in receiver.links.get(sender, ()):
            connection.owed_at[receiver.name] = self.now
            receiver.bytes += PACKET_BYTES
            self.nodes[sender].bytes += PACKET_BYTES
            receiver.handle(FrameReceived(sender, frame))
        else:
            self.break_one(connection)  # of an earlier process

    def _resend(self, connection: SimConnection, pause_s: float) -> None:
        """TCP tries again, and gives up in the end."""
        one, other = connection.ends
        if not connection.up or connection.stuck_since is None:
            return
        lost = (
            one.vanished or other.vanished or self.blocked(one.name, other.name) or self.blocked(other.name, one.name)
        )
        if not lost:
            connection.stuck_since = None
            waiting = connection.waiting
            connection.waiting = []
            for sender, _, frame in waiting:
                sender.bytes -= len(frame) + FRAME_BYTES
                self.send(connection, sender, frame)
        elif self.now - connection.stuck_since >= BREAK_S:
            self.break_one(connection)
        else:
            self.after(min(2 * pause_s, RETRY_MAX_S), self._resend, connection, min(2 * pause_s, RETRY_MAX_S))
