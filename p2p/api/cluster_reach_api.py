"""Handlers by which nodes find out at which of their addresses others reach them.

POST /cluster/proof    takes a nonce; gives its signature by the key of this node
POST /cluster/reach    takes a node's public key and port; gives the addresses at which this node has reached that node
"""

from aiohttp import web

from p2p.api.guard import PEER
from p2p.membership.reach import OWN_NONCE_PREFIX, DialBackRequest, DialBackService, KeyProofRequest, sign_key_proof
from p2p.net.errors import RequestError, parse_request_body
from p2p.net.json_answer import Handlers, json_response
from p2p.net.node_key import NodeKey


def reachability_handlers(key: NodeKey, trials: DialBackService) -> Handlers:
    """The handlers, by route."""

    async def proof(request: web.Request) -> web.Response:
        body = await parse_request_body(request, KeyProofRequest)
        if body.nonce.startswith(OWN_NONCE_PREFIX):
            raise RequestError("this node received its own request: the address points back to it", 409, code="itself")
        return json_response(sign_key_proof(key, body))

    async def reach(request: web.Request) -> web.Response:
        body = await parse_request_body(request, DialBackRequest)
        return json_response(await trials.dial_back(body, request[PEER].address))

    return {"POST /cluster/proof": proof, "POST /cluster/reach": reach}
