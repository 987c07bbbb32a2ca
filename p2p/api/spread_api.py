"""Handler of `POST /blobs/{sha256}/parent`: tells a node from which others to fetch a file that many need now."""

from aiohttp import web

from p2p.api.guard import SENDER
from p2p.exchange.blob_api import parse_path_digest
from p2p.exchange.spread_plans import ChainParentRequest, RelayChainPlanner
from p2p.net.errors import parse_request_body
from p2p.net.json_answer import Handlers, json_response


def download_parent_handlers(plans: RelayChainPlanner) -> Handlers:
    """The handler, by route."""

    async def parent(request: web.Request) -> web.Response:
        body = await parse_request_body(request, ChainParentRequest)
        return json_response(plans.assign_parent(parse_path_digest(request), request[SENDER], body))

    return {"POST /blobs/{sha256}/parent": parent}
