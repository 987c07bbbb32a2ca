"""GossipService: runs the gossip of this node: its clock, its connections to other members, and its own record.

    gossip = GossipService(own, key, source, calls)
    Service(name="GOSSIP", run=partial(gossip.run, describe))
    gossip.member_observations()        # what this node knows of every member

The protocol itself is p2p/gossip (docs/design/membership.md). A node that knows nobody yet, or has not heard from some
members of the replicated state, connects to one of them at a time; the members then exchange the rest.
"""

import asyncio
import logging
import secrets
import time
from collections.abc import Callable, Coroutine, Iterator, Mapping
from contextlib import suppress
from functools import partial
from random import Random  # noqa: TID251 - the protocol needs its own generator
from types import MappingProxyType

from managers.cluster.contacts import PAIR, GossipObservation
from managers.jobs.job_manager import NodeIdentity
from managers.runtime.clock import seconds_since_boot
from managers.runtime.condition import Condition, ConditionType, Severity
from managers.runtime.every import every
from managers.runtime.service import Beat
from managers.state.cluster_state import ClusterState, is_large_cluster
from managers.state.ports import StateSource
from managers.state.records.members import Member
from p2p.auth.member_keys import MemberKeys
from p2p.auth.node_key import NodeKey, encode_base64url, verify_signature
from p2p.gossip import events
from p2p.gossip.member_record import MemberStatus, NodeMetadata, RecordVersion, SignedRecord, sign_record
from p2p.gossip.messages import FRAME_BYTES_MAX
from p2p.gossip.protocol import GossipProtocol, RecordSignerVerifier
from p2p.gossip.timing_profile import LAN, GossipProfile
from p2p.transport import member_websocket
from p2p.transport.client.signed_calls import CallError, SignedClient

ROUTE = "/cluster/gossip"
MESSAGE_BYTES_MAX = FRAME_BYTES_MAX + member_websocket.TAG_BYTES
DOMAIN = b"ringrift-gossip/1\0"  # signed too, so that no signature made for another purpose is valid here
DIAL_S = 4.0  # time limit for opening a connection
POLL_S = 2.0  # how often to check this node's metadata and to look for missing members
RETRY_S = 30.0  # the pause before a missing member is tried again
SOCKETS_PER_MEMBER_MAX = 3
LEAVE_GRACE_S = 0.3  # time for a leaving node's last frames to be sent
CUT_OFF = "this node has lost contact with many members at once: either it or part of the network may be cut off"

logger = logging.getLogger(__name__)


class GossipService:
    """The gossip of one node."""

    def __init__(
        self, own: NodeIdentity, key: NodeKey, source: StateSource, calls: SignedClient, profile: GossipProfile = LAN
    ) -> None:
        self._own = own
        self._key = key
        self._source = source
        self._calls = calls
        self._profile = profile
        self._keys = MemberKeys(lambda: source.state, own.node)
        self._core: GossipProtocol | None = None  # None while the service is not running
        self._incarnation = 0  # the incarnation with which the next run begins; grows when the service is restarted
        self._observed: dict[str, GossipObservation] = {}
        self._sockets: dict[str, list[member_websocket.MemberSocket]] = {}  # by member, the newest last
        self._tasks: set[asyncio.Task[None]] = set()
        self._timer: asyncio.TimerHandle | None = None
        self._try_at: dict[str, float] = {}  # missing members that were tried, and when to try again
        self._rng = Random(secrets.randbits(64))  # noqa: S311 - for pauses, not for secrets
        self._duplicate: Condition | None = None

    # ---- what it knows ----

    def member_observations(self) -> Mapping[str, GossipObservation]:
        """Return what this node knows of every other member that it has heard of, by name."""
        return MappingProxyType(self._observed)

    def get_addresses(self, node: str) -> tuple[str, ...]:
        """Return the addresses in a member's latest record, or an empty tuple if this node has not heard of it."""
        return self._observed[node].addresses if node in self._observed else ()

    def connected_peers(self) -> tuple[str, ...]:
        """Return the members that this node is connected with."""
        return tuple(self._sockets)

    @property
    def is_cut_off(self) -> bool:
        """Whether so many members are missing at once that the fault may be this node's."""
        return self._core is not None and self._core.is_isolated

    @property
    def health_conditions(self) -> Iterator[Condition]:
        """The conditions that report a second process of this node, or its isolation."""
        if self._duplicate is not None:
            yield self._duplicate
        if self.is_cut_off and len(self._source.state.members) > PAIR:
            yield Condition(
                type=ConditionType.NODE_ISOLATED,
                # Only INFO, because releasing many rented machines at once looks like isolation.
                severity=Severity.INFO,
                message=CUT_OFF,
                remedy="check its network connection",
                node=self._own.node,
            )

    # ---- the service ----

    async def run(self, describe: Callable[[], NodeMetadata], beat: Beat) -> None:
        """Gossip until cancelled, and then tell the other members that this node has left.

        `describe` returns what the others should know of this node. It is called often and must be quick.
        """
        if self._core is None:
            self._core = self._create_protocol(describe())
        try:
            self._step_protocol(events.TimerTick())
            await every(POLL_S, lambda: self._reconcile_with_members(describe()), timeout_s=10 * POLL_S, beat=beat)
        finally:
            await self._leave_and_close()

    def _create_protocol(self, metadata: NodeMetadata) -> GossipProtocol:
        identity = RecordVersion(self._own.session, self._incarnation)
        own_record = sign_record(self._own.node, identity, metadata, self._sign_record)
        signer = RecordSignerVerifier(self._sign_record, self._verify_record)
        return GossipProtocol(own_record, signer, seconds_since_boot(), self._rng, self._profile)

    async def _leave_and_close(self) -> None:
        self._step_protocol(events.LeaveRequested())
        if self._core is not None:
            self._incarnation = self._core.members[self._own.node].record.identity.incarnation + 1
        if self._timer is not None:
            self._timer.cancel()
        self._core = None
        self._observed = {}

        if self._sockets:
            with suppress(asyncio.CancelledError):
                await asyncio.sleep(LEAVE_GRACE_S)
        for sockets in self._sockets.values():
            for socket in sockets:
                socket.close()
        for task in self._tasks:
            task.cancel()
        if self._tasks:
            await asyncio.wait(self._tasks)

    async def _reconcile_with_members(self, metadata: NodeMetadata) -> None:
        """Publish this node's metadata, disconnect removed members, and connect to a missing one."""
        self._step_protocol(events.OwnMetadataChanged(metadata))
        removed_peers = [peer for peer in self._sockets if self._keys.known(peer) is None]
        for peer in removed_peers:
            self._execute_effect(events.DisconnectPeer(peer))

        missing = self._find_unheard_members()
        if self._rng.random() < dial_probability(len(missing), self._source.state):
            node = self._rng.choice(missing)
            self._try_at[node] = time.monotonic() + RETRY_S * self._rng.uniform(0.5, 1.5)
            self._spawn_task(self._dial_peer(node, wanted=False))

    def _find_unheard_members(self) -> list[str]:
        """Return the members that this node has not heard from in their current session, and may dial now."""
        assert self._core is not None
        gossip_members = self._core.members
        now = time.monotonic()

        def is_missing(member: Member) -> bool:
            entry = gossip_members.get(member.node)
            return (entry is None or entry.record.identity.epoch < member.session) and member.node != self._own.node

        members = self._source.state.members
        self._try_at = {node: retry_at for node, retry_at in self._try_at.items() if node in members}
        dialable = (member for member in members.values() if member.public_key and member.addresses)
        return [member.node for member in dialable if is_missing(member) and now >= self._try_at.get(member.node, 0.0)]

    # ---- events and effects ----

    def _step_protocol(self, event: events.GossipEvent) -> None:
        if self._core is None:
            return
        previous_profile = self._core.timing_profile
        for effect in self._core.step(seconds_since_boot(), event):
            self._execute_effect(effect)
        if self._core.timing_profile is not previous_profile:
            logger.info("gossip is now using its %s timings", "internet" if previous_profile is LAN else "lan")

        if self._timer is not None:
            self._timer.cancel()
        due_s = max(0.0, self._core.next_tick_at - seconds_since_boot())
        self._timer = asyncio.get_running_loop().call_later(due_s, self._step_protocol, events.TimerTick())

    def _execute_effect(self, effect: events.GossipEffect) -> None:
        match effect:
            case events.SendFrame(peer, frame):
                if sockets := self._sockets.get(peer):
                    sockets[-1].queue_frame(frame)
            case events.DialPeer(peer):
                self._spawn_task(self._dial_peer(peer, wanted=True))
            case events.DisconnectPeer(peer):
                for socket in self._sockets.pop(peer, ()):
                    socket.close()
            case events.IsolationChanged(isolated):
                if isolated:
                    logger.warning("this node has lost contact with many members at once")
                else:
                    logger.warning("this node is in contact with the other members again")
            case events.OwnSessionSuperseded(epoch):
                self._duplicate = Condition(
                    type=ConditionType.NODE_DUPLICATED,
                    message=f"another process is running as {self._own.node}, in session {epoch}",
                    detail="a copy of this data folder is in use elsewhere",
                    remedy="stop one of the two, and start the copy with a new folder",
                    node=self._own.node,
                )
                logger.error("%s", self._duplicate.summary)
            case events.FrameRejected(peer, reason):
                logger.debug("ignored a frame from %s: %s", peer, reason)
            case events.MemberChanged(node, None):
                self._observed.pop(node, None)
            case events.MemberChanged(node, status, record) if status is not None and node != self._own.node:
                self._observed[node] = build_observation(status, record)

    def _spawn_task(self, work: Coroutine[None, None, None]) -> None:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    # ---- connections ----

    async def _dial_peer(self, peer: str, *, wanted: bool) -> None:
        """Open a connection and serve it. With `wanted`, the protocol asked for it, and is told if it fails."""
        try:
            socket = await self._open_socket(peer)
        except (CallError, member_websocket.MemberSocketError) as error:
            logger.debug("cannot gossip with %s: %s", peer, error)
            if wanted:
                self._step_protocol(events.DialFailed(peer))
            return
        await self._serve_socket(peer, socket)

    async def _open_socket(self, peer: str) -> member_websocket.MemberSocket:
        ephemeral_key = member_websocket.EphemeralKey()
        identity = self._keys.known(peer)
        if identity is None:
            raise CallError(peer, "its key is not known")
        target = f"{ROUTE}?key={encode_base64url(ephemeral_key.public)}"
        socket = await self._calls.open_websocket(peer, target, timeout_s=DIAL_S, bytes_max=MESSAGE_BYTES_MAX)
        parties = self._handshake_parties(self._own.node, peer)
        return await member_websocket.client_handshake(socket, parties, ephemeral_key, identity.public)

    async def accept_connection(self, peer: str, socket: member_websocket.WebSocket, theirs: bytes) -> None:
        """Serve a connection that a member has opened, until it ends.

        Raises ValueError if its key is invalid.
        """
        if self._core is not None:
            parties = self._handshake_parties(peer, self._own.node)
            member_socket = await member_websocket.server_handshake(socket, parties, self._key, theirs)
            await self._serve_socket(peer, member_socket)

    async def _serve_socket(self, peer: str, socket: member_websocket.MemberSocket) -> None:
        if self._core is None:
            return
        sockets = self._sockets.setdefault(peer, [])
        sockets.append(socket)
        if len(sockets) > SOCKETS_PER_MEMBER_MAX:
            sockets[0].close()

        socket_task = asyncio.ensure_future(socket.run(partial(self._on_frame, peer)))
        self._step_protocol(events.PeerConnected(peer))
        try:
            await socket_task
        finally:
            socket_task.cancel()
            if socket in sockets:
                sockets.remove(socket)
            if not sockets and self._sockets.get(peer) is sockets:
                del self._sockets[peer]
                self._step_protocol(events.PeerDisconnected(peer))

    def _on_frame(self, peer: str, frame: bytes) -> None:
        self._step_protocol(events.FrameReceived(peer, frame))

    def _handshake_parties(self, caller: str, called: str) -> member_websocket.HandshakeParties:
        return member_websocket.HandshakeParties(self._source.state.cluster_id, caller, called)

    # ---- signatures ----

    def _build_signed_bytes(self, content: bytes) -> bytes:
        return DOMAIN + self._source.state.cluster_id.encode() + b"\0" + content

    def _sign_record(self, content: bytes) -> bytes:
        return self._key.sign(self._build_signed_bytes(content))

    def _verify_record(self, node: str, content: bytes, signature: bytes) -> bool:
        signer = self._key if node == self._own.node else self._keys.known(node)
        return signer is not None and verify_signature(signer.public, self._build_signed_bytes(content), signature)


def dial_probability(missing: int, state: ClusterState) -> float:
    """Return the probability that a node dials one of the `missing` members, from which it has not heard yet.

    A newcomer is missing on all nodes at once. In a large cluster only about one of them dials it, so that it is not
    flooded.
    """
    return missing / len(state.members) if is_large_cluster(state) else min(1, missing)


def build_observation(status: MemberStatus, record: SignedRecord) -> GossipObservation:
    """Convert a member's gossip status and record to the observation that the rest of the node uses."""
    metadata = record.metadata
    return GossipObservation(
        session=record.identity.epoch,
        is_alive=status is MemberStatus.ALIVE,
        has_left=status is MemberStatus.LEFT,
        addresses=metadata.addresses,
        health=metadata.health.name.lower(),
        cause=metadata.cause,
        files=(metadata.manifest + metadata.champions).hex() if metadata.manifest else "",
        champions=metadata.champions,
    )
