"""Handlers that halt and resume all jobs, and list, start and stop the node's daemons.

POST /admin/halt                     {"reason": "..."}
POST /admin/resume
GET  /admin/daemons                  {"daemons": {NAME: {...}}}
POST /admin/daemons/NAME/ACTION      start, stop or restart
"""

from aiohttp import web

from managers.report.node_status import build_daemon_row
from managers.state.cluster_state import CommandResult
from managers.state.commands import HaltAll, ResumeAll
from p2p.api.node_facade import NodeFacade
from p2p.api.schemas.requests import NO_REASON, EmptyBody, HaltRequest
from p2p.api.schemas.responses import CommandResponse, DaemonResponse, DaemonsResponse
from p2p.auth.principals import Principal
from p2p.transport.server.error_responses import RequestError, parse_request_body
from p2p.transport.server.json_io import Handlers, json_response

ADMIN = Principal.ADMIN.value  # recorded in the replicated state as who gave a command
ACTIONS = ("start", "stop", "restart")


def halt_and_daemon_handlers(node: NodeFacade) -> Handlers:
    """The handlers, by route."""

    async def halt(request: web.Request) -> web.Response:
        body = await parse_request_body(request, HaltRequest)
        command = HaltAll(by=ADMIN, reason=body.reason.strip() or NO_REASON)
        return command_result_response(await node.local.write(command))

    async def resume(request: web.Request) -> web.Response:
        await parse_request_body(request, EmptyBody)
        return command_result_response(await node.local.write(ResumeAll(by=ADMIN)))

    async def list_daemons(_request: web.Request) -> web.Response:
        daemons = {name: build_daemon_row(service) for name, service in node.local.service_statuses.items()}
        return json_response(DaemonsResponse(daemons=daemons))

    async def control_daemon(request: web.Request) -> web.Response:
        await parse_request_body(request, EmptyBody)
        name = request.match_info["name"]
        action = request.match_info["action"]
        if action not in ACTIONS:
            raise RequestError(f"unknown order {action}; use {', '.join(ACTIONS)}", 404)
        if name not in node.local.service_statuses:
            raise RequestError(f"unknown daemon {name}; choose one of {', '.join(node.local.service_statuses)}", 404)
        if action != "start":
            await node.stop_service(name)
        if action != "stop":
            await node.start_service(name)
        return json_response(DaemonResponse(name=name, **dict(build_daemon_row(node.local.service_statuses[name]))))

    return {
        "POST /admin/halt": halt,
        "POST /admin/resume": resume,
        "GET /admin/daemons": list_daemons,
        "POST /admin/daemons/{name}/{action}": control_daemon,
    }


def command_result_response(result: CommandResult) -> web.Response:
    """The response with the result of a command."""
    code = "" if result.refusal is None else result.refusal.code
    response = CommandResponse(changed=result.accepted, seq=result.seq, reason=result.reason, reason_code=code)
    return json_response(response)
