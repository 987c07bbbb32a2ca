"""Handlers through which nodes copy shards and unfinished games, plan downloads, and audit guests' games."""

from aiohttp import web

from managers.audit.schedule import AuditRequest
from managers.files.file_ref import FileRef
from p2p.api.auth_middleware import SENDER
from p2p.exchange.audits.shard_source import ARCHIVE_FULL_DETAIL, LISTED_MAX, ShardListing
from p2p.exchange.replication.shard_replicator import ShardReplicator
from p2p.exchange.transfer.blob_server import parse_path_digest
from p2p.exchange.transfer.chain_planner import ChainParentRequest, RelayChainPlanner
from p2p.file_services.file_exchange import PeerFileExchange
from p2p.file_services.game_handover import UnfinishedGameTransfer
from p2p.transport.client.signed_calls import CallError
from p2p.transport.server.error_responses import RequestError, parse_request_body
from p2p.transport.server.json_io import Handlers, json_response, parse_int_param
from ringrift_core.errors import StorageError

TIME_MAX = 10**12  # the largest unix time that a query may name


def guest_audit_handlers(exchange: PeerFileExchange) -> Handlers:
    """Return the handlers through which nodes list, collect and audit the shards of guests."""

    async def shards(request: web.Request) -> web.Response:
        after = parse_int_param(request, "after", 0, TIME_MAX)
        refs = await exchange.guest_shards.list_local(request.query.get("game"), after)
        return json_response(ShardListing(refs=tuple(refs[:LISTED_MAX])))

    async def hand_over(_request: web.Request) -> web.Response:
        waiting_shards = await exchange.replicator.flush_before_leaving()
        return json_response(ShardListing(refs=tuple(waiting_shards[:LISTED_MAX])))

    async def audit(request: web.Request) -> web.Response:
        body = await parse_request_body(request, AuditRequest)
        return json_response(await exchange.auditor.audit(body))

    return {
        "GET /cluster/shards": shards,
        "POST /cluster/handover": hand_over,
        "POST /cluster/audits": audit,
    }


def shard_copy_handlers(shards: ShardReplicator) -> Handlers:
    """Return the handler through which another node asks this one to copy a shard."""

    async def copy(request: web.Request) -> web.Response:
        ref = await parse_request_body(request, FileRef)
        if ref.kind != "shard" or not await shards.accept_shard_offer(ref, request[SENDER]):
            details = {ARCHIVE_FULL_DETAIL: True} if shards.is_archive_full(ref.game, request[SENDER]) else ()
            raise RequestError("this node cannot copy the shard", 409, details, code="not_copied")
        return web.Response(status=204)

    return {"POST /cluster/shards": copy}


def chain_parent_handlers(plans: RelayChainPlanner) -> Handlers:
    """Return the handler that tells a node from which other node to download a file."""

    async def parent(request: web.Request) -> web.Response:
        body = await parse_request_body(request, ChainParentRequest)
        return json_response(plans.assign_parent(parse_path_digest(request), request[SENDER], body))

    return {"POST /blobs/{sha256}/parent": parent}


def game_handover_handlers(games: UnfinishedGameTransfer) -> Handlers:
    """Return the handler through which another node hands over its unfinished selfplay games."""

    async def adopt_games(request: web.Request) -> web.Response:
        try:
            await games.receive_from_peer(request[SENDER], parse_path_digest(request))
        except (CallError, StorageError) as error:
            text = f"the unfinished selfplay games could not be fetched from the calling node: {error}"
            raise RequestError(text, 409, code="not_taken") from error
        return web.Response(status=204)

    return {"POST /cluster/games/{sha256}": adopt_games}
