"""Handlers that halt and resume all jobs.

POST /admin/halt                     {"reason": "..."}
POST /admin/resume
"""

from aiohttp import web

from managers.state.cluster_state import CommandResult
from managers.state.commands import HaltAll, ResumeAll
from p2p.api.node_facade import NodeFacade
from p2p.api.schemas.requests import NO_REASON, EmptyBody, HaltRequest
from p2p.api.schemas.responses import CommandResponse
from p2p.auth.principals import Principal
from p2p.transport.server.error_responses import parse_request_body
from p2p.transport.server.json_io import Handlers, json_response

ADMIN = Principal.ADMIN.value  # the author that the replicated state records for an admin's command


def halt_handlers(node: NodeFacade) -> Handlers:
    """Return the handlers, by route."""

    async def halt(request: web.Request) -> web.Response:
        body = await parse_request_body(request, HaltRequest)
        command = HaltAll(by=ADMIN, reason=body.reason.strip() or NO_REASON)
        return command_result_response(await node.local.write(command))

    async def resume(request: web.Request) -> web.Response:
        await parse_request_body(request, EmptyBody)
        return command_result_response(await node.local.write(ResumeAll(by=ADMIN)))

    return {"POST /admin/halt": halt, "POST /admin/resume": resume}


def command_result_response(result: CommandResult) -> web.Response:
    """Build the response that says whether a command was accepted, and if not, why."""
    code = "" if result.refusal is None else result.refusal.code
    response = CommandResponse(changed=result.accepted, seq=result.seq, reason=result.reason, reason_code=code)
    return json_response(response)
