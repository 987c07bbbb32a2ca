"""EventBroadcaster: passes the events that programs publish on to every node of the cluster.

Each node forwards an event to the members that it gossips with. Events are deduplicated by id, so no node forwards one
twice. Offline nodes miss events, so they are only informational and nothing essential depends on them.

A node speaks only for itself: an event counts if the node in its id has signed it (event_signing.py), names no other
node as its source, and has a current timestamp. The number of events per node is limited, so that one node cannot crowd
out the others.
"""

import asyncio
import logging
import time
from collections.abc import Callable

from managers.events.base import Event
from managers.events.catalog import NodeRestartedAfterCrash, make_event_by_name
from managers.events.event_router import EventRouter
from managers.events.transition_events import SOURCE
from managers.runtime.service import Beat
from managers.state.ports import BusyError, StateSource
from p2p.consensus.nonvoter.polling_replica import SignedRequestSender
from p2p.membership.liveness.event_signing import BroadcastEvent, EventSigner
from p2p.membership.liveness.gossip_service import GossipService
from p2p.transport.client.signed_calls import CallError
from p2p.transport.server.rate_limiter import PeerRateLimiter, RateLimit
from ringrift_core.errors import InvalidPeerDataError

ROUTE = "/cluster/event"
WAITING_MAX = 1000  # most events that wait to be passed on; further ones stay on this node
SEND_S = 5.0  # time limit for sending an event to one member
RETRY_S = 1.0  # the pause before the second and last try
RESPONSE_BYTES_MAX = 1024
# How far an event's time may be from this node's: clocks may be 60 s apart, and forwarding takes time.
EVENT_SKEW_MAX_S = 120.0
EVENTS_PER_NODE_MAX = 500  # most events that are kept per remote node, out of 4,000 in total
NODE_RATE = RateLimit(burst=500.0, per_s=17.0)  # events that are accepted from another node
TOTAL_RATE = RateLimit(burst=5000.0, per_s=200.0)

logger = logging.getLogger(__name__)


class EventBroadcaster:
    """Passes events on for one node; `run` is its service."""

    def __init__(
        self,
        router: EventRouter,
        calls: SignedRequestSender,
        gossip: GossipService,
        source: StateSource,
        signer: EventSigner,
        wall: Callable[[], float],
    ) -> None:
        """Create the broadcaster, and attach it to the router. `wall` returns unix seconds."""
        self._router = router
        self._calls = calls
        self._gossip = gossip
        self._source = source
        self._signer = signer
        self._wall = wall
        self._budget = PeerRateLimiter(NODE_RATE, TOTAL_RATE)
        self._waiting: asyncio.Queue[tuple[BroadcastEvent, str]] = asyncio.Queue(WAITING_MAX)
        self._loop = asyncio.get_running_loop()
        router.spread = self.broadcast

    def broadcast(self, event: Event) -> None:
        """Pass on an event that a program has published here. This may be called from any thread."""
        if event.event_id.startswith(f"{self._signer.node}/"):
            self._loop.call_soon_threadsafe(self._enqueue, self._signer.sign_event(event), "")

    def handle_remote_event(self, sender: str, shared: BroadcastEvent) -> None:
        """Publish another node's event here and pass it on, unless it is known already.

        Raises:
            InvalidPeerDataError, InvalidArgumentError: The event is invalid.
            BusyError: Too many events are arriving.
        """
        if self._router.is_known(shared.unsigned_id):
            return

        publisher = shared.publisher
        if not self._signer.has_valid_signature(shared):
            text = f"invalid signature: {publisher} did not publish the event {shared.unsigned_id[:100]}"
            raise InvalidPeerDataError(text)
        if shared.source == SOURCE or (shared.source != publisher and shared.source in self._source.state.members):
            raise InvalidPeerDataError(f"{publisher} published an event that claims to be from {shared.source}")
        if abs(shared.at - self._wall()) > EVENT_SKEW_MAX_S:
            raise InvalidPeerDataError(
                f"the event {shared.unsigned_id} from {shared.publisher} is too old or dated in the future; check that "
                "node's clock"
            )

        event = make_event_by_name(shared.type, shared.payload, shared.source, shared.at)
        if not self._budget.try_acquire(shared.publisher, time.monotonic()):
            raise BusyError(f"{shared.publisher} is publishing too many events")
        self._router.publish_here(event.model_copy(update={"event_id": shared.unsigned_id}))
        if self._is_crash_of_own_machine(event, publisher):
            self._router.journal.pin_latest_event()
        self._router.journal.keep_latest(shared.publisher, EVENTS_PER_NODE_MAX)
        self._enqueue(shared, sender)

    async def run(self, beat: Beat) -> None:
        """Pass events on until cancelled."""
        while True:
            event, sender = await self._waiting.get()
            content = event.model_dump_json().encode()
            peers = [peer for peer in self._gossip.connected_peers() if peer != sender]
            await asyncio.gather(*(self._forward_to_peer(peer, content) for peer in peers))
            beat()

    def _is_crash_of_own_machine(self, event: Event, publisher: str) -> bool:
        """Whether an event belongs in the incident history. Guests are not trusted with its limited space."""
        member = self._source.state.members.get(publisher)
        is_trusted = member is not None and not member.is_guest
        return is_trusted and isinstance(event, NodeRestartedAfterCrash) and event.node_id == publisher

    def _enqueue(self, event: BroadcastEvent, sender: str) -> None:
        try:
            self._waiting.put_nowait((event, sender))
        except asyncio.QueueFull:
            logger.warning("%d events are waiting to be forwarded; not forwarding %s", WAITING_MAX, event.unsigned_id)

    async def _forward_to_peer(self, peer: str, content: bytes) -> None:
        for pause_s in (RETRY_S, None):
            try:
                await self._calls.request(peer, "POST", ROUTE, content, timeout_s=SEND_S, bytes_max=RESPONSE_BYTES_MAX)
            except CallError as error:
                logger.info("an event was not forwarded: %s", error)
            else:
                return
            if pause_s is not None:
                await asyncio.sleep(pause_s)
