"""The connections of one voter: it dials every other voter, is dialled by them, and keeps one connection to each.

Either side may dial. If both did, the connection that the smaller node id dialled stays. For each peer,
ConnectionCallbacks gets `on_connected` and `on_disconnected` in turn, and frames only in between, each of the
connection that was reported last. Everything runs on the event loop's thread; nothing here waits for a disk.
"""

import asyncio
import logging
import socket
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Protocol, Self

from p2p.consensus.process import secure_channel
from p2p.consensus.process.pipe_messages import RaftPeer
from p2p.transport.path_mtu import connect_with_safe_mss
from p2p.transport.server.refusal_log import RateLimitBucket
from p2p.transport.tcp import read_round_trip_s
from ringrift_core.backoff import backoff_s

HANDSHAKES_MAX = 32  # simultaneous handshakes of incoming connections
CHECK_S = 0.25  # interval between checks for silent connections
# Unsent bytes for one peer: the largest snapshot, which is sent at once, and a leader's whole log, with a margin.
WRITE_BYTES_MAX = 256 << 20
STALL_S = 1.0  # a longer gap between two checks means that this process itself was stalled
LINES_BURST = 20.0  # most warnings that are logged in a burst
LINES_PER_S = 0.2

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class ConnectionTiming:
    """Timeouts and intervals in seconds."""

    handshake_s: float = 3.0  # time allowed from connecting to the verified proof
    idle_s: float = 5.0  # silence after which a connection is closed; errors then name the peer as missing
    keep_alive_s: float = 2.0  # time without sending after which an empty frame is sent
    pause_min_s: float = 0.2  # first delay between attempts to dial; doubles, with jitter
    pause_max_s: float = 2.0
    larger_waits_s: float = 0.3  # the node with the larger id waits this long to dial, so that both rarely dial at once


LAN_LINKS = ConnectionTiming()
WAN_LINKS = ConnectionTiming(handshake_s=6.0, idle_s=8.0)


class ConnectionCallbacks(Protocol):
    """Callbacks for events of the connections."""

    def on_connected(self, peer: str) -> None:
        """Handle a new connection. Any earlier one to this peer has already ended."""

    def on_disconnected(self, peer: str) -> None:
        """The connection to the peer has ended."""

    def on_frame(self, peer: str, frame: bytes) -> None:
        """A frame arrived from the peer."""


class VoterConnection(asyncio.Protocol):
    """One connection to another voter."""

    def __init__(self, links: "VoterConnections", dialled: str | None) -> None:
        self.dialled = dialled
        self.live = False  # reported as connected, and not yet as disconnected
        self.closed: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.handshake_done: asyncio.Future[None] = asyncio.get_running_loop().create_future()  # only on success
        self.received_s = self.sent_s = links.now()
        self._links = links
        self._channel = links.create_channel(dialled)
        self._transport: asyncio.Transport | None = None
        self._deadline: asyncio.TimerHandle | None = None
        self._address = ""

    @property
    def peer(self) -> str | None:
        """The id of the other node, once it has proven its identity."""
        return self._channel.peer

    @property
    def dialler_id(self) -> str | None:
        """The id of the node that dialled."""
        return self._links.node if self.dialled is not None else self.peer

    @property
    def round_trip_s(self) -> float | None:
        """The round-trip time of the connection, or None if it is not known."""
        return None if self._transport is None else read_round_trip_s(self._transport)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Start the handshake."""
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport
        self._address = str((transport.get_extra_info("peername") or ("?",))[0])
        if not self._links.admit_handshake(self):
            self.abort("")
            return
        limit_s = self._links.timing.handshake_s
        self._deadline = asyncio.get_running_loop().call_later(limit_s, self.abort, "did not finish the handshake")
        transport.write(self._channel.start_handshake())

    def data_received(self, data: bytes) -> None:
        """Process received bytes. Any error in them closes the connection."""
        if self._transport is None or self._transport.is_closing():
            return
        self.received_s = self._links.now()
        try:
            received = self._channel.receive(data)
        except secure_channel.ChannelError as error:
            self.abort(str(error))
            return
        if received.reply:
            self._transport.write(received.reply)

        if self.peer is not None and self._deadline is not None:
            self._deadline.cancel()
            self._deadline = None
            self.handshake_done.set_result(None)
            self._links.on_handshake_done(self)
        for frame in received.frames:
            if frame and self.live:
                self._links.deliver_frame(self, frame)

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002 - asyncio's signature
        """Clean up after the connection has closed."""
        if self._deadline is not None:
            self._deadline.cancel()
        self._transport = None
        self._links.remove(self)
        if not self.closed.done():
            self.closed.set_result(None)

    def send(self, frame: bytes) -> bool:
        """Send a frame. Returns False when the connection is closing or the peer does not read."""
        if self._transport is None or self._transport.is_closing():
            return False
        if self._transport.get_write_buffer_size() > WRITE_BYTES_MAX:
            self.abort("is not reading incoming messages")
            return False
        self.sent_s = self._links.now()
        self._transport.write(self._channel.encrypt_frame(frame))
        return True

    def abort(self, reason: str) -> None:
        """Close the connection at once. A reason that is not empty is logged."""
        if self._transport is not None and not self._transport.is_closing():
            if reason:
                name = self.peer or self.dialled or self._address
                self._links.warn_rate_limited(f"{name}: connection ended: {reason}")
            self._transport.abort()
        self._links.remove(self)


class VoterConnections:
    """All connections of one voter; leaving `async with` closes them."""

    def __init__(
        self,
        me: secure_channel.LocalIdentity,
        events: ConnectionCallbacks,
        random_bytes: secure_channel.RandomBytes,
        timing: ConnectionTiming | None = None,
    ) -> None:
        self.node = me.node
        self.timing = timing or LAN_LINKS
        self._me = me
        self._events = events
        self._random_bytes = random_bytes
        self._peers: dict[str, RaftPeer] = {}
        self._live: dict[str, VoterConnection] = {}
        self._handshaking: set[VoterConnection] = set()  # links whose handshake is not finished
        self._dials: dict[str, asyncio.Task[None]] = {}
        self._tasks = asyncio.TaskGroup()
        self._accepting: set[asyncio.Task[None]] = set()
        self._lines = RateLimitBucket(LINES_BURST, LINES_PER_S, LINES_BURST, 0.0)
        self._suppressed = 0
        self._round_trips: dict[str, float] = {}  # seconds, by peer

    @property
    def connected_peers(self) -> tuple[str, ...]:
        """The peers that are connected, sorted."""
        return tuple(sorted(self._live))

    def longest_round_trip_s(self) -> float:
        """Return the longest round trip to a peer, or 0 if none is known. Disconnected peers keep their last value."""
        for peer, link in self._live.items():
            if round_trip_s := link.round_trip_s:
                self._round_trips[peer] = round_trip_s
        self._round_trips = {peer: time_s for peer, time_s in self._round_trips.items() if peer in self._peers}
        return max(self._round_trips.values(), default=0.0)

    async def __aenter__(self) -> Self:
        await self._tasks.__aenter__()
        self._checking = self._tasks.create_task(self._keep_alive_loop(), name="links")
        return self

    async def __aexit__(self, *_error: object) -> None:
        """Close all connections without reporting them as disconnected."""
        for link in self._live.values():
            link.live = False
        for link in (*self._live.values(), *self._handshaking):
            link.abort("")
        for task in (self._checking, *self._dials.values(), *self._accepting):
            task.cancel()
        await self._tasks.__aexit__(None, None, None)

    def accept(self, connection: socket.socket) -> None:
        """Use a connection that another node has opened."""

        def clean_up(task: asyncio.Task[None]) -> None:
            self._accepting.discard(task)
            if task.cancelled():  # possibly before it began, and then no transport closes the socket
                connection.close()

        task = self._tasks.create_task(self._accept_connection(connection), name="accept")
        self._accepting.add(task)
        task.add_done_callback(clean_up)

    def set_peers(self, peers: Iterable[RaftPeer]) -> None:
        """Replace the known peers. Close connections to removed peers and those under a key that has changed."""
        old_peers = self._peers
        self._peers = {peer.node: peer for peer in peers if peer.node != self.node}
        for node, link in list(self._live.items()):
            if self.get_public_key(node) != old_peers[node].public_key:
                link.abort("it is no longer a voter, or its key has changed")
        for node in old_peers.keys() - self._peers.keys():
            self._dials.pop(node).cancel()
        for node in self._peers.keys() - old_peers.keys():
            self._dials[node] = self._tasks.create_task(self._redial_loop(node), name=f"dial {node}")

    def send(self, peer: str, frame: bytes) -> bool:
        """Send a frame to a peer. Returns False where it is not connected."""
        link = self._live.get(peer)
        return link is not None and link.send(frame)

    def disconnect(self, peer: str, reason: str) -> None:
        """Close the connection to a peer and log the reason."""
        if (link := self._live.get(peer)) is not None:
            link.abort(reason)

    # ---- called by VoterConnection ----

    def now(self) -> float:
        """Return the time of the event loop in seconds."""
        return asyncio.get_running_loop().time()

    def get_public_key(self, node: str) -> bytes | None:
        """Return the public key of a peer, or None when it is unknown."""
        peer = self._peers.get(node)
        return None if peer is None else peer.public_key

    def create_channel(self, dialled: str | None) -> secure_channel.SecureChannel:
        """Create the secure channel of a new connection."""
        return secure_channel.SecureChannel(self._me, self.get_public_key, self._random_bytes, dialled=dialled)

    def admit_handshake(self, link: VoterConnection) -> bool:
        """Register a link for its handshake. Returns False when too many incoming ones are in progress."""
        if link.dialled is None and sum(other.dialled is None for other in self._handshaking) >= HANDSHAKES_MAX:
            self.warn_rate_limited(f"{HANDSHAKES_MAX} handshakes are already in progress; closed a new connection")
            return False
        self._handshaking.add(link)
        return True

    def on_handshake_done(self, link: VoterConnection) -> None:
        """Keep a link whose peer has proven its identity, unless the existing connection takes precedence."""
        self._handshaking.discard(link)
        peer = link.peer
        assert peer is not None
        old_link = self._live.get(peer)
        if old_link is not None:
            # A peer that dials again has lost its old connection. If both dialled, both sides keep the smaller id's.
            if link.dialler_id != old_link.dialler_id and link.dialler_id != min(self.node, peer):
                link.abort("")
                return
            old_link.abort("")
        self._live[peer] = link
        link.live = True
        self._events.on_connected(peer)

    def deliver_frame(self, link: VoterConnection, frame: bytes) -> None:
        """Report a frame of a live link."""
        assert link.peer is not None
        self._events.on_frame(link.peer, frame)

    def remove(self, link: VoterConnection) -> None:
        """Remove a closed link and report it as disconnected. May be called more than once."""
        self._handshaking.discard(link)
        if link.live:
            assert link.peer is not None
            link.live = False
            del self._live[link.peer]
            self._events.on_disconnected(link.peer)

    def warn_rate_limited(self, text: str) -> None:
        """Log a warning, unless there were too many recently."""
        if not self._lines.try_acquire(self.now()):
            self._suppressed += 1
            return
        suppression_note = f" ({self._suppressed} earlier warnings were not logged because there were too many)"
        logger.warning("%s%s", text, suppression_note if self._suppressed else "")
        self._suppressed = 0

    # ---- tasks ----

    async def _redial_loop(self, node: str) -> None:
        timing = self.timing
        pause_s = timing.pause_min_s
        while True:
            if self.node > node:
                await asyncio.sleep(timing.larger_waits_s)
            link = self._live.get(node) or await self._dial_peer(node)
            if link is not None:
                await asyncio.wait([link.closed])
                pause_s = timing.pause_min_s
            jitter = 0.5 + self._random_bytes(1)[0] / 256  # from 0.5 to 1.5
            await asyncio.sleep(pause_s * jitter)
            pause_s = backoff_s(pause_s, 1, timing.pause_max_s)

    async def _dial_peer(self, node: str) -> VoterConnection | None:
        """Dial a peer once at each address. Returns the link if a handshake succeeded, even if it has closed since."""
        for address in self._peers[node].addresses:
            host, _, port = address.rpartition(":")
            try:
                async with asyncio.timeout(self.timing.handshake_s):
                    dialled = await connect_with_safe_mss(host.strip("[]"), int(port))
                    loop = asyncio.get_running_loop()
                    _, link = await loop.create_connection(lambda: VoterConnection(self, node), sock=dialled)
            except OSError:  # includes TimeoutError; the peer does not listen there now
                continue
            await asyncio.wait([link.closed, link.handshake_done], return_when=asyncio.FIRST_COMPLETED)
            if link.handshake_done.done():
                return link
        return None

    async def _accept_connection(self, connection: socket.socket) -> None:
        try:
            await asyncio.get_running_loop().connect_accepted_socket(lambda: VoterConnection(self, None), connection)
        except OSError:  # the peer has closed it already
            connection.close()

    async def _keep_alive_loop(self) -> None:
        """Close silent connections, and send empty frames where this side has been silent."""
        checked_s = self.now()
        while True:
            await asyncio.sleep(CHECK_S)
            now = self.now()
            stalled = now - checked_s > STALL_S
            checked_s = now
            for link in list(self._live.values()):
                if stalled:  # this process was stopped, so the silence says nothing about the peer
                    link.received_s = now
                if now - link.received_s > self.timing.idle_s:
                    link.abort(f"nothing was received for {self.timing.idle_s:g} s")
                elif now - link.sent_s >= self.timing.keep_alive_s:
                    link.send(b"")
