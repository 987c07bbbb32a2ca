"""Requests promotions and rollbacks from a running node, through the Unix socket of its folder or over HTTP.

    node = make_promotion_client(http, data_dir)
    result = await node.promote(request, show_message)

Any node of a cluster accepts these requests; the leader carries them out. The errors are those of NodeClient.
"""

import asyncio
import json
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Protocol

from pydantic import BaseModel

from managers.promotion.net_importer import model_path_for_digest
from managers.promotion.records import (
    DryRunGauntletPlan,
    PromotionRequest,
    PromotionResult,
    PromotionTicket,
    RollbackResult,
    TicketStatus,
)
from managers.promotion.request_tickets import NUMBER_MIN
from managers.runtime.condition import ConditionType
from p2p.api.schemas.requests import RollbackRequest
from p2p.api.schemas.responses import ChampionInstallsResponse
from p2p.client.cluster_status import describe_nodes_missing_net
from p2p.client.node_http import NodeHttp
from p2p.transport.client.errors import NodeNotRunningError, NodeUnreachable, RequestError
from p2p.transport.client.node_client import NodeClient, parse_response
from p2p.transport.client.unix_socket import request_json
from ringrift_core.errors import RingriftError
from ringrift_core.game.config_key import ConfigKey

PROMOTE_PATH = "/admin/promote"
POLL_S = 1.0  # pause between two polls
FAILED_POLLS_MAX = 30  # failed polls in a row, after which the last error is raised
NOT_FOUND = 404  # HTTP status for an unknown request
UNAVAILABLE = 503  # HTTP status while there is no leader
REQUEST_S = 60.0  # time limit for a response: the leader may have to write the command and install a net first

ShowMessage = Callable[[str], None]  # prints a message


class NodeCaller(Protocol):
    """Sends requests to one node."""

    async def __call__(self, method: str, path: str, body: Mapping[str, object] | None = None) -> dict[str, object]:
        """Send a request. Returns the JSON object of the response."""


def make_promotion_client(http: NodeHttp | None, data_dir: Path) -> "PromotionClient":
    """Return a client for the node at `http` or, without it, for the node that runs in `data_dir`."""
    if http is None:
        return PromotionClient(partial(request_json, data_dir, timeout_s=REQUEST_S), is_local=True)
    return PromotionClient(make_http_caller(http))


def make_http_caller(http: NodeClient) -> NodeCaller:
    """Wrap a blocking client in a coroutine function, which sends each request in a thread."""
    client = http.with_timeout(REQUEST_S)

    async def call(method: str, path: str, body: Mapping[str, object] | None = None) -> dict[str, object]:
        response: dict[str, object] = json.loads(await asyncio.to_thread(client.request, method, path, body))
        return response

    return call


class PromotionClient:
    """Sends promotion requests to one running node."""

    def __init__(self, call_node: NodeCaller, *, is_local: bool = False) -> None:
        """Create a client. With `is_local`, waiting ends when the node stops; otherwise it gets time to restart."""
        self.is_local = is_local
        self._call_node = call_node

    async def promote(self, request: PromotionRequest, show_message: ShowMessage) -> PromotionResult:
        """Have a net promoted, wait until that is decided, and return the result.

        Polling continues through a leader election or a short outage. If the leader does not know the request, it is
        submitted again. That is safe, because a gauntlet that has begun is resumed.
        """
        ticket = await self._submit_promotion(request)
        failures = 0
        show_message(f"the running loop is handling this (request {ticket.number})")

        while ticket.progress is not TicketStatus.DONE:
            await asyncio.sleep(POLL_S)
            try:
                ticket = await self._refresh_ticket(ticket) or await self._submit_promotion(request)
                failures = 0
            except (NodeUnreachable, RequestError) as error:
                if self.is_local and isinstance(error, NodeNotRunningError):
                    raise RingriftError("the loop has stopped; run the command again to resume the gauntlet") from None
                failures += 1
                if failures >= FAILED_POLLS_MAX or getattr(error, "status", UNAVAILABLE) != UNAVAILABLE:
                    raise

        if ticket.result is None:
            raise RingriftError(ticket.error or "the node reported neither a result nor an error")
        return ticket.result

    async def _submit_promotion(self, request: PromotionRequest) -> PromotionTicket:
        body = request.model_dump(exclude_defaults=True)
        return _parse_response(await self._call_node("POST", PROMOTE_PATH, body), PromotionTicket)

    async def _refresh_ticket(self, ticket: PromotionTicket) -> PromotionTicket | None:
        """Fetch the current state of a ticket. Returns None if the leader does not know the request."""
        try:
            current_ticket = _parse_response(
                await self._call_node("GET", f"{PROMOTE_PATH}/{ticket.number}"), PromotionTicket
            )
        except RequestError as error:
            if error.status != NOT_FOUND:
                raise
            return None
        # Ticket numbers below NUMBER_MIN are valid only at the leader that issued them, so after an election the same
        # number may belong to another request.
        is_same_request = ticket.number >= NUMBER_MIN or current_ticket.request.model_path == ticket.request.model_path
        return current_ticket if is_same_request else None

    async def fetch_gauntlet_plan(self, request: PromotionRequest) -> DryRunGauntletPlan:
        """Return the gauntlet that a new net would have to pass now."""
        body = request.model_dump(include={"board_type", "num_players", "gauntlet_games"}) | {"dry_run": True}
        response = await self._call_node("POST", PROMOTE_PATH, body)
        return _parse_response(response.get("plan"), DryRunGauntletPlan)

    async def roll_back(self, request: RollbackRequest) -> RollbackResult:
        """Restore a former champion."""
        body = request.model_dump(exclude_none=True)
        return _parse_response(await self._call_node("POST", "/admin/rollback", body), RollbackResult)

    async def last_evaluation(self) -> PromotionResult | None:
        """Return the result of the latest gauntlet that was finished. Returns None if there is none."""
        evaluation = (await self._call_node("GET", PROMOTE_PATH)).get("last_evaluation")
        return None if evaluation is None else _parse_response(evaluation, PromotionResult)

    async def wait_until_installed(self, game: ConfigKey, sha256: str, timeout_s: float) -> str:
        """Wait until all online nodes have installed a champion, or time is up. Returns a line that lists them.

        Raises RingriftError, with the node's message, if the net is not champion.
        """
        body = {"model_path": model_path_for_digest(sha256), "board_type": game.board_type, "num_players": game.players}
        deadline = asyncio.get_running_loop().time() + timeout_s
        while True:
            response = await self._call_node("POST", "/admin/distribute-model", body)
            installs = _parse_response(response, ChampionInstallsResponse)
            status = await self._call_node("GET", "/status")
            peers = status.get("alive_peers")
            live_nodes = {str(status.get("node_id")), *map(str, peers if isinstance(peers, list) else [])}
            failures = _find_install_failures(status, sha256)
            late_nodes = tuple(node for node in installs.missing if node in live_nodes and node not in failures)
            if not late_nodes or asyncio.get_running_loop().time() >= deadline:
                offline_nodes = [node for node in installs.missing if node not in live_nodes]
                late_reports = tuple(describe_nodes_missing_net(late_nodes, installs.awaited))
                parts = (
                    ("installed on", installs.nodes),
                    ("failed on", [f"{node} ({failures[node]})" for node in installs.missing if node in failures]),
                    (f"not installed within {timeout_s:g} s on", late_reports),
                    ("not installed on nodes that are not responding:", offline_nodes),
                )
                return "; ".join(f"{label} {', '.join(names)}" for label, names in parts if names)
            await asyncio.sleep(POLL_S)


def _find_install_failures(status: Mapping[str, object], sha256: str) -> dict[str, str]:
    """Return the errors of the nodes that have tried in vain to install a net, by node."""
    conditions = status.get("conditions")
    failure = {"type": ConditionType.CHAMPION_NOT_INSTALLED, "reason": "Failed", "subject": sha256}
    return {
        str(condition.get("node") or status.get("node_id")): str(condition.get("message"))
        for condition in (conditions if isinstance(conditions, list) else [])
        if condition.items() >= failure.items()
    }


def _parse_response[ResponseT: BaseModel](response: object, schema: type[ResponseT]) -> ResponseT:
    return parse_response(schema, json.dumps(response).encode())
