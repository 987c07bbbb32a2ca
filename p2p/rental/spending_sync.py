"""SPENDING_SYNC: the node that rents records the cluster's spending, and all other own nodes keep a copy."""

import asyncio
import logging
from itertools import count

from aiohttp import web
from pydantic import ValidationError

from managers.essentials import is_ledger_complete
from managers.local_node import LocalNode
from managers.rental.spending_history import BYTES_MAX, SpendingHistory, read_spending, write_spending
from managers.runtime.every import periodic_service
from p2p.consensus.nonvoter.polling_replica import SignedRequestSender
from p2p.exchange.context import current_leader
from p2p.rental.service import COPY_S, RentalService
from p2p.transport.client.signed_calls import CallError
from p2p.transport.server.json_io import Handlers, json_response

INTERVAL_S = 60.0
CHECKS_PER_INTERVAL = 6  # a copy that may mislead is renewed this much sooner
NEAR_DEADLINE_S = 300.0  # later deadlines include a margin that is longer than INTERVAL_S
IDLE_PASSES = 10  # while no other node rents, only one pass in this many copies from the leader
PATH = "/cluster/spending"

logger = logging.getLogger(__name__)


class SpendingSync:
    """Keeps this node's data/spending.json and its copy of the ledger up to date."""

    def __init__(self, node: LocalNode, renting: RentalService, calls: SignedRequestSender) -> None:
        self._node = node
        self._renting = renting
        self._calls = calls
        self._checks = count()
        self._passes = count()
        self.service = periodic_service(
            "SPENDING_SYNC", INTERVAL_S / CHECKS_PER_INTERVAL, self._sync_if_due, timeout_s=10 * INTERVAL_S
        )
        self.handlers: Handlers = {f"GET {PATH}": self._handle_get}

    async def _sync_if_due(self) -> None:
        is_due = next(self._checks) % CHECKS_PER_INTERVAL == 0
        if is_due or (self._renting.other_renting_node and self._may_copy_mislead()):
            await self.sync()

    def _may_copy_mislead(self) -> bool:
        """Whether this node would report too little if the renter died now, because orders or renewals are missing."""
        node = self._node
        ledger = self._renting.ledger
        if node.state.is_guest(node.name):
            return False
        soon = node.clock() + NEAR_DEADLINE_S
        has_near_deadline = any((rental.deadline or soon) < soon for rental in ledger.rentals.values())
        return has_near_deadline or not is_ledger_complete(node.state, ledger)

    async def sync(self) -> None:
        """Take over a newer copy, then add what this node's ledger has spent since."""
        node = self._node
        renter = self._renting.other_renting_node
        if node.state.is_guest(node.name):
            return

        stored = spending = await asyncio.to_thread(read_spending, node.folder)
        source = renter
        if not source and next(self._passes) % IDLE_PASSES == 0:
            source = current_leader(node.state)
        if source == node.name:
            source = None
        await self._renting.copy_ledger(source)
        if source:
            spending = max(stored, await self._fetch(source), key=lambda copy: copy.total_dollars)

        if renter is None and self._renting.has_provider_key:
            spending = spending.record(self._renting.ledger.cluster, self._renting.ledger.spent_dollars, node.clock())
        if spending != stored:
            await asyncio.to_thread(write_spending, node.folder, spending)

    async def _fetch(self, source: str) -> SpendingHistory:
        try:
            content = await self._calls.request(source, "GET", PATH, timeout_s=COPY_S, bytes_max=BYTES_MAX)
            return SpendingHistory.model_validate_json(content, extra="ignore")
        except (CallError, ValidationError) as error:
            logger.info("could not copy the spending history from %s: %s", source, error)
            return SpendingHistory()

    async def _handle_get(self, _request: web.Request) -> web.Response:
        return json_response(await asyncio.to_thread(read_spending, self._node.folder))
