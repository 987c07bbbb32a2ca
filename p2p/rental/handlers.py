"""Handlers for rented machines.

GET  /costs
POST /admin/budget         {"budget_dollars": 20, "max_nodes": 12}, or {"allow_dollars": 50, "request_id": "..."}
GET  /cluster/rental       the ledger, for other own nodes
GET  /cluster/rental-deadline  how long the calling machine may still run
POST /cluster/rental-check  a step of the proof, from the node that rents
GET  /cluster/traffic      this machine's network counters, for the node that rents
GET  /package/{digest}     the RingRift that rented machines install; only their orders have the digest
"""

import asyncio
import hmac
from functools import partial

from aiohttp import web
from pydantic import ValidationError

from managers.rental.cost_report import BudgetChangeRequest, CostReport
from managers.rental.deadlines import MachineDeadline
from managers.rental.typed_replace import replace
from p2p.api.auth_middleware import SENDER
from p2p.api.query_forwarder import PeerQueryForwarder
from p2p.rental.service import RentalService
from p2p.rental.traffic_poller import read_network_counters
from p2p.transport.server.error_responses import RequestError, parse_request_body
from p2p.transport.server.json_io import Handlers, json_response
from ringrift_core.errors import PreconditionError

NO_KEY = (
    "this node has no provider API key: start a node with VAST_API_KEY or RUNPOD_API_KEY, and send the request there"
)


def build_rental_handlers(renting: RentalService, elsewhere: PeerQueryForwarder) -> Handlers:
    """The handlers, by route."""

    async def get_costs(request: web.Request) -> web.Response:
        other = renting.other_renting_node
        if other is not None and elsewhere.should_forward_to(request, other):
            return json_response(await elsewhere.fetch_record(other, "/costs", CostReport))
        await renting.reload_ledger()
        return json_response(renting.cost_report())

    async def set_budget(request: web.Request) -> web.Response:
        budget = await parse_request_body(request, BudgetChangeRequest)
        other = renting.other_renting_node
        if other is not None:
            message = f"{other} rents the machines for this cluster: send the request there"
            raise RequestError(message, 409, {"node": other}, code="not_renter")
        if not renting.has_provider_key:
            raise RequestError(NO_KEY, 409, code="no_key")
        was_ending_all = bool(renting.ledger.end_all_at)
        try:
            await renting.set_budget(budget)
        except PreconditionError as error:
            raise RequestError(str(error), 409) from error
        except ValidationError as error:
            raise RequestError(
                f"the rental plan has a value that is out of range: {error.errors()[0]['msg']}"
            ) from None
        costs = renting.cost_report()
        return json_response(replace(costs, end_all_lifted=was_ending_all and not costs.end_all))

    async def ledger(_request: web.Request) -> web.Response:
        return json_response(renting.ledger)

    async def traffic(_request: web.Request) -> web.Response:
        return json_response(await asyncio.to_thread(read_network_counters))

    async def package(request: web.Request) -> web.Response:
        source = renting.package
        if source is None or not hmac.compare_digest(source.digest, request.match_info["digest"]):
            raise RequestError("this node has no RingRift package with the requested digest", 404)
        return web.Response(body=source.archive, content_type="application/gzip")

    return {
        "GET /costs": get_costs,
        "POST /admin/budget": set_budget,
        "GET /cluster/rental": ledger,
        "GET /cluster/rental-deadline": partial(_grant_deadline, renting),
        "POST /cluster/rental-check": renting.machine_checks.handle_request,
        "GET /cluster/traffic": traffic,
        "GET /package/{digest}": package,
    }


async def _grant_deadline(renting: RentalService, request: web.Request) -> web.Response:
    renter = renting.renter
    remaining_s = None if renter is None else renter.grant_deadline(request[SENDER])
    if renter is None or remaining_s is None:
        raise RequestError("this node is not renting the caller's machine", 409, code="not_renter")
    await renter.save_ledger()
    return json_response(MachineDeadline(remaining_s=remaining_s))
