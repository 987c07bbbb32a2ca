"""Handlers for the games of audited guests: the policy, a guest's recent shards, and audits."""

from aiohttp import web

from managers.deciders.audit.schedule import AuditRequest
from p2p.exchange.audits.guest_shards import LISTED_MAX, ShardListing
from p2p.exchange.exchange import PeerFileExchange
from p2p.net.errors import parse_request_body
from p2p.net.json_answer import Handlers, json_response, parse_int_param

TIME_MAX = 10**12


def guest_audit_handlers(exchange: PeerFileExchange) -> Handlers:
    """The handlers, by route."""

    async def policy(_request: web.Request) -> web.Response:
        return json_response(exchange.policy.current)

    async def shards(request: web.Request) -> web.Response:
        after = parse_int_param(request, "after", 0, TIME_MAX)
        refs = await exchange.guest_shards.list_local(request.query.get("game"), after)
        return json_response(ShardListing(refs=tuple(refs[:LISTED_MAX])))

    async def hand_over(_request: web.Request) -> web.Response:
        return json_response(ShardListing(refs=tuple((await exchange.replicator.flush_before_leaving())[:LISTED_MAX])))

    async def audit(request: web.Request) -> web.Response:
        return json_response(await exchange.auditor.audit(await parse_request_body(request, AuditRequest)))

    return {
        "GET /cluster/audit-policy": policy,
        "GET /cluster/shards": shards,
        "POST /cluster/handover": hand_over,
        "POST /cluster/audits": audit,
    }
