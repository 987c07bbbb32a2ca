"""Handlers for the status of the node: `/health`, `/status`, `/metrics`, and `/admin/state` for backups.

They serve one status to all requests of a second. None of them accesses the disk or computes for long on the event
loop's thread.
"""

import asyncio
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Protocol

from aiohttp import web

from managers.report.cluster_rows import node_rows
from managers.report.status_records import Status, encode_status
from managers.runtime.health import Health
from managers.state.cluster_state import ClusterState
from managers.state.machine import StateMachine
from p2p.api.answers import HealthAnswer
from p2p.api.metrics import metrics_text
from p2p.api.request_metrics import RequestCounts, RequestMetrics
from p2p.net.errors import RequestError
from p2p.net.json_answer import Handlers, json_answer, serialized_answer
from ringrift_core.errors import StorageError

THREAD_S = 10.0  # for a thread to be free
METRICS_TYPE = "text/plain; version=0.0.4; charset=utf-8"


class StatusSource(Protocol):
    """What these handlers need to know of the node."""

    async def freshen(self) -> None:
        """Rebuild the status if it is older than a second."""

    @property
    def status(self) -> Status:
        """The latest status."""

    @property
    def content(self) -> bytes:
        """The latest status as JSON."""

    @property
    def state(self) -> ClusterState:
        """The replicated state now."""

    @property
    def silent(self) -> Mapping[str, str]:
        """Other nodes whose heartbeats are missing, and for how long, as text."""

    @property
    def uptime_s(self) -> float:
        """Seconds since the node was started."""

    def health(self) -> Health:
        """The current health of the node; quick to compute."""


def status_handlers(
    source: StatusSource, metrics: RequestMetrics, baseline_elo: Callable[[str], float | None] = lambda _: None
) -> Handlers:
    """The handlers, by route; `baseline_elo` reads from the disk what was set for the champion of a game."""

    def metrics_of(status: Status, state: ClusterState, counts: RequestCounts) -> bytes:
        baselines = {}
        with suppress(StorageError):  # a damaged registry is reported elsewhere
            baselines = {game: elo for game in status.champions if (elo := baseline_elo(game)) is not None}
        return metrics_text(status, state, counts, baselines)

    async def health(_request: web.Request) -> web.Response:
        found = source.health()
        answer = HealthAnswer(**dict(found), node_id=source.status.node_id, uptime_s=source.uptime_s)
        return json_answer(answer, 503 if found.status == "failing" else 200)

    async def status(request: web.Request) -> web.Response:
        peers = request.query.get("peers")
        if peers not in {None, "full"}:
            raise RequestError(f"peers is {peers[:20]!r}; use full, or omit it" if peers else "peers is empty")
        await source.freshen()
        if peers is None:
            return serialized_answer(source.content)
        async with asyncio.timeout(THREAD_S):
            return serialized_answer(
                await asyncio.to_thread(with_all_peers, source.status, source.state, source.silent)
            )

    async def scrape(_request: web.Request) -> web.Response:
        await source.freshen()
        counts = metrics.snapshot(len(asyncio.all_tasks()))
        async with asyncio.timeout(THREAD_S):
            text = await asyncio.to_thread(metrics_of, source.status, source.state, counts)
        return web.Response(body=text, headers={"Content-Type": METRICS_TYPE})

    async def stored_state(_request: web.Request) -> web.Response:
        async with asyncio.timeout(THREAD_S):
            return serialized_answer(await asyncio.to_thread(StateMachine().dump, source.state))

    return {
        "GET /health": health,
        "GET /health/": health,
        "GET /status": status,
        "GET /metrics": scrape,
        "GET /admin/state": stored_state,
    }


def with_all_peers(status: Status, state: ClusterState, silent: Mapping[str, str]) -> bytes:
    """The status as JSON, with all other nodes that fit into it; `silent` has those whose heartbeats are missing."""
    known = {row.node_id: row for row in status.peers}  # these rows have data from heartbeats
    others = [row for row in node_rows(state, status.node_id, silent, status.versions) if not row.self]
    rows = tuple(known.get(it.node_id, it).model_copy(update={"alive": it.alive}) for it in others)
    return encode_status(status.model_copy(update={"peers": rows}))
