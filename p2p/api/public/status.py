"""Handlers that say how a node and its cluster are doing: health, status, advice, metrics and the state for backups.

The leader has the fullest view, so other nodes forward its advice and add their own problems. If the leader does not
respond in time, a node reports only what it knows itself.

All requests within one second share the same status. None of them accesses the disk or computes for long on the event
loop's thread.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass

from aiohttp import web
from pydantic import ValidationError

from managers.audit.valid_ratings import with_valid_ratings
from managers.cluster.forwarded_conditions import OBSERVED_TYPES
from managers.rental.ledger import Ledger
from managers.report.cluster_status import build_node_rows
from managers.report.diagnostics.advice import MEMBER_ROW, MachineAnalysis, build_advice
from managers.report.diagnostics.advice_records import Advice, AdviceRow
from managers.report.status_cache import HEALTH_CONDITIONS_MAX
from managers.report.status_records import NodeStatus, encode_status
from managers.runtime.condition import ConditionType
from managers.serving.champion_ratings import node_strength_conditions
from managers.state.cluster_state import ClusterState
from managers.state.state_machine import StateMachine
from p2p.api.auth_middleware import SENDER
from p2p.api.node_facade import NodeFacade
from p2p.api.prometheus_collector import render_metrics
from p2p.api.query_params import parse_choice_param
from p2p.api.request_metrics import METRICS_TYPE, RequestCounts, RequestMetrics
from p2p.api.routes import find_route
from p2p.api.schemas.responses import HealthResponse
from p2p.transport.server.error_responses import Handler, RequestError
from p2p.transport.server.json_io import Handlers, json_response, raw_json_response
from ringrift_core.errors import StorageError

LEADER_S = 2.0  # how long to wait for the leader's advice
# Ids of the leader's rows for conditions that the affected node also reports itself.
FORWARDED_LINES = frozenset(f"{MEMBER_ROW} {kind}" for kind in ConditionType if kind not in OBSERVED_TYPES)
HandlerWrapper = Callable[[Handler], Handler]
FetchMachines = Callable[[], Awaitable[MachineAnalysis]]
THREAD_S = 10.0  # how long a request waits for work in a thread


@dataclass(frozen=True, slots=True)
class _CachedAdvice:
    """The latest encoded advice, and the inputs that it was built from."""

    status: NodeStatus
    machines: MachineAnalysis
    body: bytes


def advice_handlers(source: NodeFacade, via_leader: HandlerWrapper, fetch_machines: FetchMachines) -> Handlers:
    """Build the handler of `/advice`. `via_leader` wraps a handler so that it forwards requests to the leader."""
    cached: _CachedAdvice | None = None

    async def local_advice(_request: web.Request) -> web.Response:
        nonlocal cached
        await source.board.refresh_if_stale()
        status = source.board.status
        machines = await fetch_machines()
        if cached is None or cached.status is not status or cached.machines is not machines:
            cached = _CachedAdvice(status, machines, build_advice(status, machines).model_dump_json().encode())
        return raw_json_response(cached.body)

    query_leader = via_leader(local_advice)

    async def get_advice(request: web.Request) -> web.StreamResponse:
        with suppress(RequestError, TimeoutError, ValidationError):
            async with asyncio.timeout(LEADER_S):
                response, _ = await asyncio.gather(query_leader(request), source.board.refresh_if_stale())
            if isinstance(response, web.Response) and response.status == 200 and isinstance(response.body, bytes):
                if cached is not None and response.body is cached.body:
                    return response  # this node leads
                from_leader = Advice.model_validate_json(response.body)
                status = source.board.status
                return json_response(merge_advice(from_leader, build_advice(status), status.node_id))
        return await local_advice(request)

    return {"GET /advice": get_advice}


def merge_advice(from_leader: Advice, own: Advice, node: str) -> Advice:
    """Return the leader's advice as `node` shows it, followed by the problems that only that node knows of."""
    leader_ids = {row.id for row in from_leader.advice}
    own_rows = (row for row in own.advice if row.node == node and row.id not in leader_ids)
    leader_rows = (row for row in from_leader.advice if not (row.node == node and row.id in FORWARDED_LINES))
    usable_rows = (_strip_unusable_remedy(node, row) for row in leader_rows)
    return from_leader.model_copy(update={"advice": (*usable_rows, *own_rows)})


def _strip_unusable_remedy(node: str, row: AdviceRow) -> AdviceRow:
    """Remove a row's remedy button if its request would act on `node` instead of the node with the problem."""
    remedy = row.remedy
    if remedy is None or remedy.method is None or remedy.path is None or row.node in {None, node}:
        return row
    route = find_route(remedy.method, remedy.path)
    return row if route is not None and route.forwarded else row.model_copy(update={"remedy": None})


def status_handlers(
    source: NodeFacade, metrics: RequestMetrics, get_ledger: Callable[[], Ledger | None] = lambda: None
) -> Handlers:
    """Build the handlers for health, status, metrics and the stored state, by route."""

    def build_metrics(status: NodeStatus, state: ClusterState, counts: RequestCounts, ledger: Ledger | None) -> bytes:
        baselines = {}
        with suppress(StorageError):  # a damaged registry is reported elsewhere
            stored_baselines = {game: source.rollback.baseline_elo(game) for game in status.champions}
            baselines = {game: elo for game, elo in stored_baselines.items() if elo is not None}
        return render_metrics(status, state, counts, baselines, ledger)

    async def health(_request: web.Request) -> web.Response:
        node_health = source.board.health()
        learners = with_valid_ratings(source.state).learners.values()
        conditions = (*source.board.health_conditions(), *node_strength_conditions(learners))
        response = HealthResponse(
            **dict(node_health),
            node_id=source.board.status.node_id,
            uptime_s=source.board.uptime_s,
            conditions=conditions[:HEALTH_CONDITIONS_MAX],
        )
        return json_response(response, 503 if node_health.status == "failing" else 200)

    async def status(request: web.Request) -> web.Response:
        peers = parse_choice_param(request, "peers", ("full",))
        await source.board.refresh_if_stale()
        if peers is None:
            return raw_json_response(source.board.content)
        inputs = source.board.status, source.state, source.local.down_nodes
        async with asyncio.timeout(THREAD_S):
            return raw_json_response(await asyncio.to_thread(encode_full_status, *inputs))

    async def scrape(request: web.Request) -> web.Response:
        await source.board.refresh_if_stale()
        counts = metrics.snapshot(len(asyncio.all_tasks()))
        ledger = None if SENDER in request else get_ledger()  # a node that signs its request may be a guest
        async with asyncio.timeout(THREAD_S):
            text = await asyncio.to_thread(build_metrics, source.board.status, source.state, counts, ledger)
        return web.Response(body=text, headers={"Content-Type": METRICS_TYPE})

    async def stored_state(_request: web.Request) -> web.Response:
        async with asyncio.timeout(THREAD_S):
            return raw_json_response(await asyncio.to_thread(StateMachine().dump, source.state))

    return {
        "GET /health": health,
        "GET /health/": health,
        "GET /status": status,
        "GET /metrics": scrape,
        "GET /admin/state": stored_state,
    }


def encode_full_status(status: NodeStatus, state: ClusterState, silent: Mapping[str, str]) -> bytes:
    """Encode the status with as many peers as fit. `silent` has the nodes that are down."""
    listed_rows = {row.node_id: row for row in status.peers}  # these rows have data from heartbeats
    node_rows = build_node_rows(state, status.node_id, silent, status.versions, voters=status.voters)
    peer_rows = [row for row in node_rows if not row.self]
    rows = tuple(listed_rows.get(row.node_id, row).model_copy(update={"alive": row.alive}) for row in peer_rows)
    return encode_status(status.model_copy(update={"peers": rows}))
