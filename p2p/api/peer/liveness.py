"""Handlers for what members report: heartbeats to the leader, and gossip and events to each other.

POST /cluster/heartbeat   takes a node's report; returns the leader's summary
GET  /cluster/gossip      accepts the WebSockets that other members open for gossip
POST /cluster/event       takes an event that a program has published on another node
"""

from aiohttp import web

from managers.cluster.heartbeat_table import NodeReport
from managers.cluster.leader_summary import trim_summary
from managers.cluster.membership import is_current_session
from managers.state.field_bounds import OUT_OF_BOUNDS, describe_out_of_bounds
from p2p.api.auth_middleware import SENDER
from p2p.api.node_facade import NodeFacade
from p2p.auth.node_key import decode_base64url
from p2p.membership.addresses.clone_check import CLONE_CODE
from p2p.membership.liveness.event_broadcast import EventBroadcaster
from p2p.membership.liveness.event_signing import BroadcastEvent
from p2p.membership.liveness.gossip_service import MESSAGE_BYTES_MAX, GossipService
from p2p.membership.liveness.heartbeat_sender import Clocks, HeartbeatResponse
from p2p.transport.member_websocket import CLOSE_S, KEY_BYTES
from p2p.transport.server.error_responses import RequestError, parse_request_body
from p2p.transport.server.json_io import Handlers, raw_json_response


def gossip_handlers(gossip: GossipService, broadcaster: EventBroadcaster) -> Handlers:
    """Return the handlers, by route."""

    async def accept(request: web.Request) -> web.StreamResponse:
        socket = web.WebSocketResponse(timeout=CLOSE_S, max_msg_size=MESSAGE_BYTES_MAX, compress=False)
        if not socket.can_prepare(request).ok:
            raise RequestError("this path accepts only WebSockets", 426, code="no_websocket")
        key = _parse_session_key(request.query.get("key", ""))
        await socket.prepare(request)
        await gossip.accept_connection(request[SENDER], socket, key)
        return socket

    async def receive_event(request: web.Request) -> web.Response:
        event = await parse_request_body(request, BroadcastEvent)
        broadcaster.handle_remote_event(request[SENDER], event)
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


def heartbeat_handlers(leader: NodeFacade, clocks: Clocks) -> Handlers:
    """Return the handler, by route."""
    membership = leader.local.membership

    async def heartbeat(request: web.Request) -> web.Response:
        report = await parse_request_body(request, NodeReport)
        node = request[SENDER]
        if bounds_problem := describe_out_of_bounds(report):
            raise RequestError(f"the heartbeat of {node} is implausible: {bounds_problem}", code=OUT_OF_BOUNDS)
        if not leader.local.is_leader:
            raise RequestError("this node is not the leader", 409, code="not_leader")

        # Refuse a second process that runs under a member's name, and record only heartbeats of the current session.
        state = leader.state
        now = clocks.monotonic()
        member = state.members.get(node)
        is_current = is_current_session(state, node, report.session)
        if member is not None and membership.sightings.twins.record_heartbeat(member, report.session, now):
            text = f"another process is running as {node}, with a copy of its data folder"
            raise RequestError(text, 409, code=CLONE_CODE)
        if is_current:
            membership.record_heartbeat(node, report, now)

        summary = membership.leader_summary(state, now)
        summary = trim_summary(summary, node, len(state.members), is_guest=state.is_guest(node))

        response = HeartbeatResponse(epoch=state.epoch, wall=clocks.wall(), known=is_current, word=summary)
        return raw_json_response(response.model_dump_json(exclude_defaults=True))

    return {"POST /cluster/heartbeat": heartbeat}
