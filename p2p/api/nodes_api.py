"""Handler of `GET /nodes`: the members, each one's expected speed, and why it is slower.

Only the leader knows the machines of all nodes, so other nodes forward its response. Without a leader they report what
they know.
"""

import asyncio
import math
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import get_args

from aiohttp import web

from managers.cluster.machine_reports import OWN_VERSIONS
from managers.report.condition_rows import CauseKind
from managers.report.diagnostics.slow_nodes import SlowdownInputs, add_slowdown_causes
from managers.report.status_records import NodeRow
from managers.report.status_sections import build_node_rows
from managers.state.cluster_state import ClusterState
from managers.state.records.members import LEADER, Member
from p2p.api.answers import NodesResponse
from p2p.api.cluster_api import parse_choice, run_in_thread
from p2p.api.elsewhere import PeerQueries
from p2p.api.guard import SENDER
from p2p.api.node_facade import NodeFacade
from p2p.net.errors import RequestError
from p2p.net.json_answer import Handlers, get_query_param, parse_int_param, raw_json_response

ROWS_TTL_S = 1.0
LEADER_S = 2.0  # for the leader's answer; after that this node says what it knows itself
TOTALS_MARKER = b'"causes":'  # behind the rows; an older leader gives rows alone, and cannot choose among them
TOTALS_BYTES_MAX = 1000
ANY = "any"
CAUSES = (ANY, *get_args(CauseKind))
FIELDS = frozenset(NodeRow.model_fields)
NAME = "node_id"  # in every row, whatever fields are asked for


@dataclass(frozen=True, slots=True)
class NodesQuery:
    """Which rows and which of their fields are asked for."""

    cause: str | None = None
    cursor: str = ""  # the name of the last node of the page before
    limit: int | None = None  # None: all
    fields: frozenset[str] = FIELDS


class NodeRowCache:
    """The rows of all nodes. While no member changes they are kept for a second, or longer if they take long to make:
    however many people look at a large cluster, that costs a tenth of a core.
    """

    def __init__(self, source: NodeFacade, monotonic: Callable[[], float]) -> None:
        self._source = source
        self._monotonic = monotonic
        self._lock = asyncio.Lock()
        self._members: Mapping[str, Member] = {}
        self._until = -math.inf
        self._rows: tuple[NodeRow, ...] = ()

    async def get_rows(self) -> tuple[NodeRow, ...]:
        """The rows as this node knows them."""
        async with self._lock:
            state = self._source.state
            started = self._monotonic()
            if state.members is not self._members or started >= self._until:
                self._rows = await run_in_thread(self._make_row_builder(state))
                self._members = state.members
                self._until = started + max(ROWS_TTL_S, 10 * (self._monotonic() - started))
            return self._rows

    def _make_row_builder(self, state: ClusterState) -> Callable[[], tuple[NodeRow, ...]]:
        source = self._source
        own, silent = source.settings.node.node_id, source.local.silent_nodes
        place = SlowdownInputs(state, source.board.known_nodes(), source.clock(), source.local.wait_conditions)
        return lambda: add_slowdown_causes(build_node_rows(state, own, silent, OWN_VERSIONS, place.seen), place)


def nodes_handlers(source: NodeFacade, peers: PeerQueries, table: NodeRowCache) -> Handlers:
    """The handler, by route."""

    async def nodes(request: web.Request) -> web.Response:
        query, leader = parse_nodes_query(request), source.state.roles.get(LEADER)
        if leader is not None and peers.should_query(request, leader.node):
            with suppress(RequestError):
                content = await peers.fetch_bytes(leader.node, request.raw_path, LEADER_S)
                if TOTALS_MARKER in content[-TOTALS_BYTES_MAX:]:
                    return raw_json_response(content)
        rows, caller = await table.get_rows(), request.get(SENDER, source.settings.node.node_id)
        return raw_json_response(
            await run_in_thread(
                lambda: encode_nodes_response(build_nodes_page(mark_self_row(rows, caller), query), query.fields)
            )
        )

    return {"GET /nodes": nodes}


def require_member(source: NodeFacade, request: web.Request) -> str:
    """The node that the path names; RequestError if it is not a member."""
    node = request.match_info["node"]
    if node not in source.state.members:
        raise RequestError(f"unknown node {node}; `ringrift-p2p nodes` lists the members", 404)
    return node


def mark_self_row(rows: Sequence[NodeRow], node: str) -> Sequence[NodeRow]:
    """The rows with `self` as it is on the node that asks, which passes them on."""
    return [row if row.self is (row.node_id == node) else row.model_copy(update={"self": not row.self}) for row in rows]


def encode_nodes_response(response: NodesResponse, fields: frozenset[str]) -> str:
    """The answer as JSON, with these fields of the rows."""
    if fields == FIELDS:
        return response.model_dump_json()
    others = dict.fromkeys(NodesResponse.model_fields.keys() - {"nodes"}, True)
    return response.model_dump_json(include={**others, "nodes": {"__all__": set(fields)}})


def build_nodes_page(rows: Sequence[NodeRow], query: NodesQuery) -> NodesResponse:
    """A page of the rows, with figures over all of them. Pages are in the order of names, so that none is left out."""
    fitting = [row for row in rows if query.cause is None or any(query.cause in {ANY, it.kind} for it in row.causes)]
    page, next_cursor = fitting, None
    if query.limit is not None:
        later = sorted((row for row in fitting if row.node_id > query.cursor), key=lambda row: row.node_id)
        page = later[: query.limit]
        next_cursor = page[-1].node_id if len(later) > query.limit else None
    expected = [row.expected_per_h for row in rows]
    rates = [row.games_per_h for row in rows if row.games_per_h is not None]
    return NodesResponse(
        nodes=tuple(page),
        next=next_cursor,
        total=len(fitting),
        causes=Counter(kind for row in rows for kind in {it.kind for it in row.causes}),
        expected_per_h=None if None in expected else sum(it for it in expected if it is not None),
        games_per_h=sum(rates) if rates else None,
    )


def parse_nodes_query(request: web.Request) -> NodesQuery:
    """The rows and fields that a query asks for; RequestError if it cannot be understood."""
    cursor, names = get_query_param(request, "cursor") or "", request.query.get("fields")
    fields = (
        FIELDS if names is None or names == "null" else frozenset(map(str.strip, names.lower().split(","))) | {NAME}
    )
    if unknown := sorted(fields - FIELDS):
        raise RequestError(f"unknown field {unknown[0][:40]!r}; choose from {', '.join(sorted(FIELDS))}")
    limit = parse_int_param(request, "limit", 1) if get_query_param(request, "limit") else None
    if cursor and limit is None:
        raise RequestError("cursor requires limit; use the same limit as for the previous page")
    return NodesQuery(parse_choice(request, "cause", CAUSES), cursor, limit, fields)
