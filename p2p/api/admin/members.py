"""Handlers that drain, pause, resume and remove nodes.

POST /admin/nodes/NODE/drain
POST /admin/nodes/NODE/pause         {"for_s": 7200}
POST /admin/nodes/NODE/resume
POST /admin/nodes/NODE/remove        {"with_results": true}
POST /cluster/pause                  from the leader to the node that is paused or resumed

The leader handles requests about other nodes. A node pauses and resumes itself, so that its owner gets the machine back
even if the cluster has no leader.
"""

from typing import Protocol

from aiohttp import web

from p2p.api.schemas.requests import EmptyBody
from p2p.membership.member_admin import (
    MemberActionProgress,
    MemberAdmin,
    PauseDurationRequest,
    RemoveMemberRequest,
    SetPausedRequest,
)
from p2p.transport.server.error_responses import Handler, parse_request_body
from p2p.transport.server.json_io import Handlers, json_response

PAUSE = "POST /admin/nodes/{node}/pause"
RESUME = "POST /admin/nodes/{node}/resume"


class PausableNode(Protocol):
    """What these handlers need of the node that they run on."""

    @property
    def node(self) -> str:
        """The name of the node."""

    @property
    def is_draining(self) -> bool:
        """Whether the node is draining."""

    async def apply_pause_request(self, request: SetPausedRequest) -> MemberActionProgress:
        """Pause or resume the node."""


def member_admin_handlers(admin: MemberAdmin, own: PausableNode) -> Handlers:
    """Return the handlers, by route."""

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
        body = await parse_request_body(request, SetPausedRequest)
        return json_response(await own.apply_pause_request(body))

    return {
        "POST /admin/nodes/{node}/drain": drain,
        PAUSE: pause,
        RESUME: resume,
        "POST /admin/nodes/{node}/remove": remove,
        "POST /cluster/pause": apply_pause,
    }


def with_local_self_pause(handlers: Handlers, own: PausableNode) -> Handlers:
    """Wrap the handlers so that this node pauses and resumes itself without the leader.

    Requests about other nodes, and those that end a drain, still go to the wrapped handlers.
    """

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
        if own.is_draining:
            return await handlers[RESUME](request)
        return json_response(response)

    local_handlers: dict[str, Handler] = {PAUSE: pause, RESUME: resume}
    return {**handlers, **local_handlers}
