"""The connections of one voter: it dials every other voter, is dialled by them, and keeps one connection to each.

Either side may dial. If both did, the connection that the smaller node id dialled stays. For each peer,
ConnectionCallbacks gets `on_connected` and `on_disconnected` in turn, and frames only in between, each of the
connection that was reported last. Everything runs on the event loop's thread; nothing here waits for a disk.
"""

import asyncio
import logging
import socket
import ssl
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass
from typing import Protocol, Self

from managers.runtime.token_bucket import TokenBucket
from p2p.consensus.process import secure_channel
from p2p.consensus.process.pipe_messages import RaftPeer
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

    handshake_s: float = 3.0  # time allowed for connecting, and then for the handshake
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


@dataclass(eq=False, slots=True)
class VoterConnection:
    """A connection to a voter that has proven its identity."""

    peer: str
    dialler_id: str  # the node that has opened it
    writer: asyncio.StreamWriter
    received_s: float
    sent_s: float
    closed: asyncio.Event


class VoterConnections:
    """All connections of one voter; leaving `async with` closes them."""

    def __init__(
        self,
        me: secure_channel.LocalIdentity,
        events: ConnectionCallbacks,
        random_bytes: Callable[[int], bytes],
        timing: ConnectionTiming | None = None,
    ) -> None:
        self.node = me.node
        self.timing = timing or LAN_LINKS
        self._tls = secure_channel.VoterTls(me)
        self._events = events
        self._random_bytes = random_bytes
        self._peers: dict[str, RaftPeer] = {}
        self._live: dict[str, VoterConnection] = {}
        self._dials: dict[str, asyncio.Task[None]] = {}
        self._tasks = asyncio.TaskGroup()
        self._accepting: set[asyncio.Task[None]] = set()  # the handshakes of incoming connections
        self._lines = TokenBucket(LINES_PER_S, LINES_BURST)
        self._suppressed = 0
        self._round_trips: dict[str, float] = {}  # seconds, by peer

    @property
    def connected_peers(self) -> tuple[str, ...]:
        """The peers that are connected, sorted."""
        return tuple(sorted(self._live))

    def longest_round_trip_s(self) -> float:
        """Return the longest round trip to a peer, or 0 if none is known. Disconnected peers keep their last value."""
        for peer, link in self._live.items():
            if round_trip_s := read_round_trip_s(link.writer.transport):
                self._round_trips[peer] = round_trip_s
        self._round_trips = {peer: time_s for peer, time_s in self._round_trips.items() if peer in self._peers}
        return max(self._round_trips.values(), default=0.0)

    async def __aenter__(self) -> Self:
        await self._tasks.__aenter__()
        self._checking = self._tasks.create_task(self._keep_alive_loop(), name="links")
        return self

    async def __aexit__(self, *_error: object) -> None:
        """Close all connections without reporting them as disconnected."""
        while self._live:
            _, link = self._live.popitem()
            link.writer.transport.abort()
        for task in (self._checking, *self._dials.values(), *self._accepting):
            task.cancel()
        await self._tasks.__aexit__(None, None, None)

    def accept(self, connection: socket.socket) -> None:
        """Use a connection that another node has opened."""
        if len(self._accepting) >= HANDSHAKES_MAX:
            self.warn_rate_limited(f"{HANDSHAKES_MAX} handshakes are already in progress; closed a new connection")
            connection.close()
            return

        def clean_up(task: asyncio.Task[None]) -> None:
            self._accepting.discard(task)
            connection.close()  # here, because a task may be cancelled before it begins

        task = self._tasks.create_task(self._accept_connection(connection), name="accept")
        self._accepting.add(task)
        task.add_done_callback(clean_up)

    def set_peers(self, peers: Iterable[RaftPeer]) -> None:
        """Replace the known peers. Close connections to removed peers and those under a key that has changed."""
        old_peers = self._peers
        self._peers = {peer.node: peer for peer in peers if peer.node != self.node}
        self._tls.set_peers(self._peers.values())
        for node in self.connected_peers:
            if node not in self._peers or self._peers[node].public_key != old_peers[node].public_key:
                self.disconnect(node, "it is no longer a voter, or its key has changed")
        for node in old_peers.keys() - self._peers.keys():
            self._dials.pop(node).cancel()
        for node in self._peers.keys() - old_peers.keys():
            self._dials[node] = self._tasks.create_task(self._redial_loop(node), name=f"dial {node}")

    def send(self, peer: str, frame: bytes) -> bool:
        """Send a frame to a peer. Returns False where it is not connected."""
        link = self._live.get(peer)
        if link is None or link.writer.is_closing():
            return False
        if link.writer.transport.get_write_buffer_size() > WRITE_BYTES_MAX:
            self.disconnect(peer, "is not reading incoming messages")
            return False
        link.sent_s = self.now()
        link.writer.write(secure_channel.encode_frame(frame))
        return True

    def disconnect(self, peer: str, reason: str) -> None:
        """Close the connection to a peer at once. A reason that is not empty is logged."""
        link = self._live.pop(peer, None)
        if link is None:
            return
        if reason:
            self.warn_rate_limited(f"{peer}: connection ended: {reason}")
        link.writer.transport.abort()
        link.closed.set()
        self._events.on_disconnected(peer)

    def now(self) -> float:
        """Return the time of the event loop in seconds."""
        return asyncio.get_running_loop().time()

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
            if node not in self._live:
                await self._dial_peer(node)
            if (link := self._live.get(node)) is not None:
                await link.closed.wait()
                pause_s = timing.pause_min_s
            jitter = 0.5 + self._random_bytes(1)[0] / 256  # from 0.5 to 1.5
            await asyncio.sleep(pause_s * jitter)
            pause_s = backoff_s(pause_s, 1, timing.pause_max_s)

    async def _dial_peer(self, node: str) -> None:
        """Dial a peer at each of its addresses, until it is connected."""
        for address in self._peers[node].addresses:
            host, _, port = address.rpartition(":")
            try:
                async with asyncio.timeout(self.timing.handshake_s):
                    reader, writer = await asyncio.open_connection(host.strip("[]"), int(port))
            except OSError:  # includes TimeoutError; the peer does not listen there now
                continue
            async with self._limit_handshake(node):
                with _abort_on_failure(writer):
                    await self._tls.secure_dialled(reader, writer, node)
                self._keep_connection(node, self.node, reader, writer)
                return

    async def _accept_connection(self, connection: socket.socket) -> None:
        address = "?"
        with suppress(OSError):  # the peer has closed it already
            address = (connection.getpeername() or (address,))[0]
        async with self._limit_handshake(address):
            reader, writer = await self._tls.open_accepted(connection)
            with _abort_on_failure(writer):
                peer = await self._tls.identify_dialler(reader, writer)
            self._keep_connection(peer, peer, reader, writer)

    @asynccontextmanager
    async def _limit_handshake(self, name: str) -> AsyncIterator[None]:
        """Limit the time of a handshake with a node or address, and log its failure instead of raising it."""
        try:
            async with asyncio.timeout(self.timing.handshake_s):
                yield
        except TimeoutError:
            self.warn_rate_limited(f"{name}: connection ended: did not finish the handshake")
        except (secure_channel.ChannelError, ssl.SSLError) as error:
            self.warn_rate_limited(f"{name}: connection ended: {error}")
        except OSError, EOFError:
            pass  # the other side has closed the connection, and logs why

    def _keep_connection(
        self, peer: str, dialler_id: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        """Keep a connection whose peer has proven its identity, unless the existing one takes precedence."""
        # A peer that dials again has lost its old connection. If both dialled, both sides keep the smaller id's.
        old_link = self._live.get(peer)
        if old_link is not None and dialler_id not in {old_link.dialler_id, min(self.node, peer)}:
            writer.transport.abort()
            return
        self.disconnect(peer, "")
        link = VoterConnection(
            peer, dialler_id, writer, received_s=self.now(), sent_s=self.now(), closed=asyncio.Event()
        )
        self._live[peer] = link
        self._events.on_connected(peer)
        self._tasks.create_task(self._receive_loop(link, reader), name=f"receive {peer}")

    async def _receive_loop(self, link: VoterConnection, reader: asyncio.StreamReader) -> None:
        """Report the frames of a connection until it ends or is replaced."""

        def record_progress() -> None:
            link.received_s = self.now()

        reason = ""
        while True:
            try:
                frame = await secure_channel.read_frame(reader, secure_channel.FRAME_BYTES_MAX, record_progress)
            except (secure_channel.ChannelError, ssl.SSLError) as error:
                reason = str(error)
                break
            except OSError, EOFError:
                break
            if frame and self._live.get(link.peer) is link:
                self._events.on_frame(link.peer, frame)
        if self._live.get(link.peer) is link:
            self.disconnect(link.peer, reason)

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
                    self.disconnect(link.peer, f"nothing was received for {self.timing.idle_s:g} s")
                elif now - link.sent_s >= self.timing.keep_alive_s:
                    self.send(link.peer, b"")


@contextmanager
def _abort_on_failure(writer: asyncio.StreamWriter) -> Iterator[None]:
    try:
        yield
    except BaseException:
        writer.transport.abort()
        raise
