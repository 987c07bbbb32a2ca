"""Handlers of `/admin/sync`: GET names the files that this node will fetch from others, POST has it fetch them now.

The node also does so automatically every few seconds. The requests are for users who do not want to wait, or who want
to know what prevents it.
"""

import asyncio

from aiohttp import web

from p2p.api.answers import SyncPlanResponse, SyncResponse
from p2p.api.forms import SyncRequest
from p2p.exchange.exchange import PeerFileExchange
from p2p.net.errors import parse_request_body
from p2p.net.json_answer import Handlers, json_response

SYNC_WAIT_S = 10.0
PLANNED_MAX = 1000  # files in an answer


def sync_handlers(exchange: PeerFileExchange) -> Handlers:
    """The handlers, by route."""

    async def plan(_request: web.Request) -> web.Response:
        files = await asyncio.to_thread(
            lambda: tuple(file for it in exchange.replicators for file in it.planned_fetches())
        )
        return json_response(SyncPlanResponse(files=files[:PLANNED_MAX], total=len(files)))

    async def sync(request: web.Request) -> web.Response:
        what = (await parse_request_body(request, SyncRequest)).what
        passes = [it.passes for it in exchange.replicators if what in {"all", it.what}]
        before, done = sum(it.fetched for it in passes), True
        for it in passes:
            done &= await it.request_pass(SYNC_WAIT_S / len(passes))
        return json_response(
            SyncResponse(
                done=done,
                files=sum(it.fetched for it in passes) - before,
                nodes=tuple(sorted(exchange.live_peers())),
                problems=tuple(problem for it in passes for problem in it.problems),
            )
        )

    return {"GET /admin/sync": plan, "POST /admin/sync": sync}
