"""Handlers of `/cluster/runs/{job}`: copies of training runs, from which they resume on another node."""

from aiohttp import web

from p2p.api.guard import SENDER
from p2p.exchange.download import FetchError
from p2p.exchange.refs import RunCopyRef
from p2p.exchange.run_copies import RunReplicator
from p2p.net.errors import RequestError, parse_request_body
from p2p.net.json_answer import Handlers, raw_json_response
from ringrift_core.errors import StorageError


def run_replica_handlers(runs: RunReplicator) -> Handlers:
    """The handlers, by route."""

    async def store_copy(request: web.Request) -> web.Response:
        ref = await parse_request_body(request, RunCopyRef)
        try:
            await runs.accept_copy(request[SENDER], request.match_info["job"], ref)
        except (FetchError, StorageError) as error:
            raise RequestError(f"the training run was not copied: {error}", 409, code="not_copied") from error
        return web.Response(status=204)

    async def get_newest_copy(request: web.Request) -> web.Response:
        ref = await runs.serve_newest_copy(request.match_info["job"])
        if ref is None:
            raise RequestError("this node has no copy of that training run", 404)
        return raw_json_response(ref.model_dump_json())

    return {"POST /cluster/runs/{job}": store_copy, "GET /cluster/runs/{job}": get_newest_copy}
