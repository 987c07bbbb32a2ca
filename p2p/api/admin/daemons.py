"""Handlers that list, start and stop the node's daemons.

GET  /admin/daemons                  {"daemons": {NAME: {...}}}
POST /admin/daemons/NAME/ACTION      start, stop or restart
"""

from aiohttp import web

from managers.report.node_status import build_daemon_row
from p2p.api.node_facade import NodeFacade
from p2p.api.schemas.requests import EmptyBody
from p2p.api.schemas.responses import DaemonResponse, DaemonsResponse
from p2p.transport.server.error_responses import RequestError, parse_request_body
from p2p.transport.server.json_io import Handlers, json_response

ACTIONS = ("start", "stop", "restart")


def daemon_handlers(node: NodeFacade) -> Handlers:
    """Return the handlers, by route."""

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
        row = build_daemon_row(node.local.service_statuses[name])
        return json_response(DaemonResponse(name=name, **dict(row)))

    return {
        "GET /admin/daemons": list_daemons,
        "POST /admin/daemons/{name}/{action}": control_daemon,
    }
