"""Handlers for what members tell each other without a leader.

GET  /cluster/gossip    takes the WebSockets that other members open for gossip
POST /cluster/event     takes an event that a program has published in another node
"""

from aiohttp import web

from p2p.api.guard import SENDER
from p2p.membership.event_seal import BroadcastEvent
from p2p.membership.event_spread import EventBroadcaster
from p2p.membership.gossip_service import MESSAGE_BYTES_MAX, GossipService
from p2p.net.errors import RequestError, parse_request_body
from p2p.net.json_answer import Handlers
from p2p.net.member_socket import CLOSE_S, KEY_BYTES
from p2p.net.node_key import decode_base64url


def gossip_handlers(gossip: GossipService, broadcaster: EventBroadcaster) -> Handlers:
    """The handlers, by route."""

    async def accept(request: web.Request) -> web.StreamResponse:
        socket = web.WebSocketResponse(timeout=CLOSE_S, max_msg_size=MESSAGE_BYTES_MAX, compress=False)
        if not socket.can_prepare(request).ok:
            raise RequestError("this path accepts only WebSockets", 426, code="no_websocket")
        key = _parse_session_key(request.query.get("key", ""))
        await socket.prepare(request)
        await gossip.accept_connection(request[SENDER], socket, key)
        return socket

    async def receive_event(request: web.Request) -> web.Response:
        await broadcaster.handle_remote_event(request[SENDER], await parse_request_body(request, BroadcastEvent))
        return web.Response(status=204)

    return {"GET /cluster/gossip": accept, "POST /cluster/event": receive_event}


def _parse_session_key(text: str) -> bytes:
    try:
        key = decode_base64url(text)
    except ValueError:
        key = b""
    if len(key) != KEY_BYTES:
        raise RequestError(f"query parameter `key` is {text[:50]!r}; it should be {KEY_BYTES} bytes in base64url")
    return key
