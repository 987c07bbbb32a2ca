"""Handlers that drain, pause, resume and remove nodes, and that create and list join tokens and view tokens.

POST /admin/nodes/NODE/drain
POST /admin/nodes/NODE/pause         {"for_s": 7200}
POST /admin/nodes/NODE/resume
POST /admin/nodes/NODE/remove        {"with_results": true}
POST /cluster/pause                  from the leader to the node that is paused or resumed
POST /admin/tokens                   {"for_s": 86400, "uses": 1, "look": false}
GET  /admin/tokens

The leader handles requests about other nodes. A node pauses and resumes itself, so that its owner gets the machine back
even if the cluster has no leader. To revoke a token, remove its node.
"""

from typing import Protocol

from aiohttp import web

from managers.state.commands import AddViewToken
from p2p.api.node_facade import NodeFacade
from p2p.api.schemas.requests import EmptyBody
from p2p.auth.access_tokens import make_view_token
from p2p.membership.join import guest_tokens
from p2p.membership.join.bootstrap import list_voter_contacts
from p2p.membership.member_admin import (
    MemberActionProgress,
    MemberAdmin,
    PauseDurationRequest,
    RemoveMemberRequest,
    SetPausedRequest,
)
from p2p.transport.server.error_responses import Handler, RequestError, parse_request_body
from p2p.transport.server.json_io import Handlers, json_response

PAUSE = "POST /admin/nodes/{node}/pause"
RESUME = "POST /admin/nodes/{node}/resume"
CONTACTS_MAX = 3  # voter addresses in a join token


class PausableNode(Protocol):
    """What these handlers need of the node that they run on."""

    @property
    def node(self) -> str:
        """Its name."""

    @property
    def is_draining(self) -> bool:
        """Whether it is draining."""

    async def apply_pause_request(self, request: SetPausedRequest) -> MemberActionProgress:
        """Pause it, or end its pause."""


def member_admin_handlers(admin: MemberAdmin, own: PausableNode) -> Handlers:
    """The handlers, by route."""

    async def drain(request: web.Request) -> web.Response:
        await parse_request_body(request, EmptyBody)
        return json_response(await admin.drain(request.match_info["node"]))

    async def pause(request: web.Request) -> web.Response:
        body = await parse_request_body(request, PauseDurationRequest)
        return json_response(await admin.pause(request.match_info["node"], body.for_s))

    async def resume(request: web.Request) -> web.Response:
        await parse_request_body(request, EmptyBody)
        return json_response(await admin.resume(request.match_info["node"]))

    async def remove(request: web.Request) -> web.Response:
        body = await parse_request_body(request, RemoveMemberRequest)
        return json_response(await admin.remove(request.match_info["node"], with_results=body.with_results))

    async def apply_pause(request: web.Request) -> web.Response:
        return json_response(await own.apply_pause_request(await parse_request_body(request, SetPausedRequest)))

    return {
        "POST /admin/nodes/{node}/drain": drain,
        PAUSE: pause,
        RESUME: resume,
        "POST /admin/nodes/{node}/remove": remove,
        "POST /cluster/pause": apply_pause,
    }


def with_local_self_pause(handlers: Handlers, own: PausableNode) -> Handlers:
    """The handlers, where this node pauses and resumes itself locally; only ending a drain needs the leader."""

    async def pause(request: web.Request) -> web.StreamResponse:
        if request.match_info["node"] != own.node:
            return await handlers[PAUSE](request)
        body = await parse_request_body(request, PauseDurationRequest)
        return json_response(await own.apply_pause_request(SetPausedRequest(paused=True, for_s=body.for_s)))

    async def resume(request: web.Request) -> web.StreamResponse:
        if request.match_info["node"] != own.node:
            return await handlers[RESUME](request)
        await parse_request_body(request, EmptyBody)
        response = await own.apply_pause_request(SetPausedRequest(paused=False))
        return await handlers[RESUME](request) if own.is_draining else json_response(response)

    replaced: dict[str, Handler] = {PAUSE: pause, RESUME: resume}
    return {**handlers, **replaced}


def access_token_handlers(leader: NodeFacade) -> Handlers:
    """The handlers, by route."""

    async def create(request: web.Request) -> web.Response:
        body = await parse_request_body(request, guest_tokens.CreateTokensRequest)
        rows = []
        contacts = list_voter_contacts(leader.state)[:CONTACTS_MAX]
        until = leader.clock() + body.for_s
        if not (contacts or body.look):
            raise RequestError("no other machine can reach this cluster: start its nodes with --host", 409)
        for _ in range(body.uses):
            record, token = (
                make_view_token(until) if body.look else guest_tokens.create_join_token(leader.state, contacts, until)
            )
            result = await leader.local.write(record)
            if not result.accepted:
                raise RequestError(f"no token was created: {result.reason}", 409)
            name = record.name if isinstance(record, AddViewToken) else record.node
            rows.append(guest_tokens.TokenRow(node=name, until=float(record.expires_at), token=token, look=body.look))
        return json_response(guest_tokens.TokensResponse(tokens=tuple(rows)))

    async def show(_request: web.Request) -> web.Response:
        return json_response(guest_tokens.list_tokens(leader.state))

    return {"POST /admin/tokens": create, "GET /admin/tokens": show}
