"""Handlers by which a member admits new nodes, and by which nodes learn at which address others reach them.

GET  /cluster/who      this node's NodeInfo: its identity and its cluster
POST /cluster/adopt    for nodes without a cluster; a member only responds with its NodeInfo
POST /cluster/join     takes a record signed by the new node; returns what it needs to start, or why it is refused
POST /cluster/proof    takes a nonce; returns its signature by the key of this node
POST /cluster/reach    takes a node's public key and port; returns the addresses at which this node has reached it
"""

from aiohttp import web

from p2p.api.auth_middleware import PEER, RequestRefusedError
from p2p.auth.node_key import NodeKey
from p2p.membership.addresses import dial_back
from p2p.membership.join.admission import JoinAdmission, JoinRefusedError, JoinRequest
from p2p.membership.join.bootstrap import AdoptedClusterId
from p2p.transport.server.error_responses import RequestError, parse_request_body
from p2p.transport.server.json_io import Handlers, json_response


def join_handlers(admission: JoinAdmission) -> Handlers:
    """Return the handlers, by route."""

    async def get_node_info(_request: web.Request) -> web.Response:
        return json_response(admission.node_info())

    async def adopt(request: web.Request) -> web.Response:
        await parse_request_body(request, AdoptedClusterId)
        return json_response(admission.node_info())

    async def join(request: web.Request) -> web.Response:
        body = await parse_request_body(request, JoinRequest)
        try:
            return json_response(await admission.admit(body, request[PEER].address))
        except JoinRefusedError as error:
            raise RequestRefusedError(error.refusal) from None

    return {"GET /cluster/who": get_node_info, "POST /cluster/adopt": adopt, "POST /cluster/join": join}


def reachability_handlers(key: NodeKey, service: dial_back.DialBackService) -> Handlers:
    """Return the handlers, by route."""

    async def proof(request: web.Request) -> web.Response:
        body = await parse_request_body(request, dial_back.KeyProofRequest)
        if body.nonce.startswith(dial_back.OWN_NONCE_PREFIX):
            raise RequestError("this node received its own request: the address points back to it", 409, code="itself")
        return json_response(dial_back.sign_key_proof(key, body))

    async def reach(request: web.Request) -> web.Response:
        body = await parse_request_body(request, dial_back.DialBackRequest)
        return json_response(await service.dial_back(body, request[PEER].address))

    return {"POST /cluster/proof": proof, "POST /cluster/reach": reach}
