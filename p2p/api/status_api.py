"""Handlers for the status of the node: `/health`, `/status`, `/metrics`, and `/admin/state` for backups.

All requests within one second share the same status. None of them accesses the disk or computes for long on the event
loop's thread.
"""

import asyncio
from collections.abc import Mapping
from contextlib import suppress

from aiohttp import web

from managers.report.status_records import NodeStatus, encode_status
from managers.report.status_sections import build_node_rows
from managers.state.cluster_state import ClusterState
from managers.state.machine import StateMachine
from p2p.api.answers import HealthResponse
from p2p.api.cluster_api import parse_choice
from p2p.api.metrics import render_metrics
from p2p.api.node_facade import NodeFacade
from p2p.api.request_metrics import METRICS_TYPE, RequestCounts, RequestMetrics
from p2p.net.json_answer import Handlers, json_response, raw_json_response
from ringrift_core.errors import StorageError

THREAD_S = 10.0  # for a thread to be free


def status_handlers(source: NodeFacade, metrics: RequestMetrics) -> Handlers:
    """The handlers, by route."""

    def build_metrics(status: NodeStatus, state: ClusterState, counts: RequestCounts) -> bytes:
        baselines = {}
        with suppress(StorageError):  # a damaged registry is reported elsewhere
            stored = {game: source.rollback.baseline_elo(game) for game in status.champions}
            baselines = {game: elo for game, elo in stored.items() if elo is not None}
        return render_metrics(status, state, counts, baselines)

    async def health(_request: web.Request) -> web.Response:
        found = source.board.health()
        response = HealthResponse(
            **dict(found),
            node_id=source.board.status.node_id,
            uptime_s=source.board.uptime_s,
            conditions=source.board.health_conditions(),
        )
        return json_response(response, 503 if found.status == "failing" else 200)

    async def status(request: web.Request) -> web.Response:
        peers = parse_choice(request, "peers", ("full",))
        await source.board.refresh_if_stale()
        if peers is None:
            return raw_json_response(source.board.content)
        async with asyncio.timeout(THREAD_S):
            return raw_json_response(
                await asyncio.to_thread(
                    encode_full_status, source.board.status, source.state, source.local.silent_nodes
                )
            )

    async def scrape(_request: web.Request) -> web.Response:
        await source.board.refresh_if_stale()
        counts = metrics.snapshot(len(asyncio.all_tasks()))
        async with asyncio.timeout(THREAD_S):
            text = await asyncio.to_thread(build_metrics, source.board.status, source.state, counts)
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
    """The status as JSON, with all other nodes that fit into it; `silent` has those whose heartbeats are missing."""
    known = {row.node_id: row for row in status.peers}  # these rows have data from heartbeats
    others = [row for row in build_node_rows(state, status.node_id, silent, status.versions) if not row.self]
    rows = tuple(known.get(it.node_id, it).model_copy(update={"alive": it.alive}) for it in others)
    return encode_status(status.model_copy(update={"peers": rows}))
