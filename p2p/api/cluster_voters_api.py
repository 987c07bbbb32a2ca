"""Handlers for the status of the voters and of this node's state.

`GET /cluster/voters` is for people, `GET /cluster/standing` and `GET /cluster/digests` are for other nodes.
"""

from aiohttp import web

from p2p.membership.state_check import DivergenceChecker
from p2p.membership.voter_view import VoterMonitor
from p2p.net.json_answer import Handlers, json_response


def voter_status_handlers(view: VoterMonitor, check: DivergenceChecker) -> Handlers:
    """The handlers, by route."""

    async def voters(_request: web.Request) -> web.Response:
        return json_response(await view.collect_status())

    async def own_report(_request: web.Request) -> web.Response:
        return json_response(view.own_report())

    async def digests(_request: web.Request) -> web.Response:
        return json_response(check.own_digests)

    return {"GET /cluster/voters": voters, "GET /cluster/standing": own_report, "GET /cluster/digests": digests}
