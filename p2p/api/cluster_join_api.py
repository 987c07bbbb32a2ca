"""Handlers by which a member of a cluster admits new nodes.

GET  /cluster/who      this node's card: who it is, and its cluster
POST /cluster/adopt    is for nodes without a cluster; this node only answers with its card
POST /cluster/join     takes a record signed by the new node; gives what it needs to start, or why it is refused
"""

from aiohttp import web

from p2p.api.guard import PEER, RequestRefusedError
from p2p.membership.admission import JoinAdmission, JoinRefusedError, JoinRequest
from p2p.membership.bootstrap import AdoptedClusterId
from p2p.net.errors import parse_request_body
from p2p.net.json_answer import Handlers, json_response
from p2p.net.schema_fence import parse_schema_header


def join_handlers(admission: JoinAdmission) -> Handlers:
    """The handlers, by route."""

    async def get_node_info(_request: web.Request) -> web.Response:
        return json_response(admission.node_info())

    async def adopt(request: web.Request) -> web.Response:
        await parse_request_body(request, AdoptedClusterId)
        return json_response(admission.node_info())

    async def join(request: web.Request) -> web.Response:
        body = await parse_request_body(request, JoinRequest)
        try:
            return json_response(
                await admission.admit(body, request[PEER].address, parse_schema_header(request.headers))
            )
        except JoinRefusedError as error:
            raise RequestRefusedError(error.refusal) from None

    return {"GET /cluster/who": get_node_info, "POST /cluster/adopt": adopt, "POST /cluster/join": join}
