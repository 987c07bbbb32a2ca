"""Handlers that drain, pause, resume and remove nodes.

POST /admin/nodes/NODE/drain
POST /admin/nodes/NODE/pause         {"for_s": 7200}
POST /admin/nodes/NODE/resume
POST /admin/nodes/NODE/remove        {"with_results": true}
POST /cluster/pause                  the leader's order to the node that it concerns

The leader handles orders about other nodes. A node pauses and resumes itself, so that its owner gets the machine back
even if the cluster has no leader.
"""

from typing import Protocol

from aiohttp import web

from p2p.api.forms import EmptyBody
from p2p.membership.member_orders import (
    MemberAdmin,
    MemberResponse,
    PauseRequest,
    RemoveMemberRequest,
    SetPausedRequest,
)
from p2p.net.errors import Handler, parse_request_body
from p2p.net.json_answer import Handlers, json_response

PAUSE, RESUME = "POST /admin/nodes/{node}/pause", "POST /admin/nodes/{node}/resume"


class PausableNode(Protocol):
    """What these handlers need of the node that they run on."""

    @property
    def node(self) -> str:
        """Its name."""

    @property
    def draining(self) -> bool:
        """Whether it is draining."""

    async def apply_pause_request(self, request: SetPausedRequest) -> MemberResponse:
        """Pause it, or end its pause."""


def member_handlers(admin: MemberAdmin, own: PausableNode) -> Handlers:
    """The handlers, by route."""

    async def drain(request: web.Request) -> web.Response:
        await parse_request_body(request, EmptyBody)
        return json_response(await admin.drain(request.match_info["node"]))

    async def pause(request: web.Request) -> web.Response:
        body = await parse_request_body(request, PauseRequest)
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


def handle_own_pause_locally(handlers: Handlers, own: PausableNode) -> Handlers:
    """The handlers, where this node pauses and resumes itself without the leader, who ends only a drain."""

    async def pause(request: web.Request) -> web.StreamResponse:
        if request.match_info["node"] != own.node:
            return await handlers[PAUSE](request)
        body = await parse_request_body(request, PauseRequest)
        return json_response(await own.apply_pause_request(SetPausedRequest(paused=True, for_s=body.for_s)))

    async def resume(request: web.Request) -> web.StreamResponse:
        if request.match_info["node"] != own.node:
            return await handlers[RESUME](request)
        await parse_request_body(request, EmptyBody)
        response = await own.apply_pause_request(SetPausedRequest(paused=False))
        return await handlers[RESUME](request) if own.draining else json_response(response)

    replaced: dict[str, Handler] = {PAUSE: pause, RESUME: resume}
    return {**handlers, **replaced}
