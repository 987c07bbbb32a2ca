"""Handler of `POST /cluster/shards`: copies a shard that a spot machine has just written."""

from aiohttp import web

from managers.files.file_ref import FileRef
from p2p.api.guard import SENDER
from p2p.exchange.shard_keeper import ShardReplicator
from p2p.net.errors import RequestError, parse_request_body
from p2p.net.json_answer import Handlers


def shard_copy_handlers(shards: ShardReplicator) -> Handlers:
    """The handler, by route."""

    async def copy(request: web.Request) -> web.Response:
        ref = await parse_request_body(request, FileRef)
        if ref.kind != "shard" or not await shards.accept_shard_offer(ref, request[SENDER]):
            raise RequestError("this node cannot copy the shard", 409, code="not_copied")
        return web.Response(status=204)

    return {"POST /cluster/shards": copy}
