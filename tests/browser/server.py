"""A server with the files of the dashboard and prepared answers."""

import asyncio
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path

from aiohttp import web
from pydantic import BaseModel

from p2p.api.dashboard_files import dashboard_file_handlers
from p2p.transport.server.error_responses import error_middleware, error_response
from tests.browser.fake_cluster import FakeCluster
from tests.browser.fake_game_routes import ROUTES, FakeGameRoutes


class FakeDashboardApi:
    """Answers for a cluster that tests may exchange at any time."""

    def __init__(self, folder: Path) -> None:
        self.cluster = FakeCluster()
        self.played = FakeGameRoutes(folder)
        self.is_silent = False
        self.changed: Callable[[BaseModel, str], object] | None = None  # other JSON for the answer of a path; None: 404
        self.url = ""

    async def answer(self, request: web.Request) -> web.StreamResponse:
        """Answer what a node would; 404 for what is not prepared."""
        if self.is_silent:
            request.transport.abort()
        cluster, path = self.cluster, request.path
        cluster.now = time.time()
        body = await request.json() if request.method == "POST" else {}
        if path == "/events" and "text/event-stream" in request.headers.get("Accept", ""):
            return await self._stream(request)
        if request.method != "GET" and not path.startswith(ROUTES):
            cluster.orders.append(f"{path} {body}")
            return web.json_response({"text": "done"})
        if path.startswith(ROUTES) or "/against/" in path:
            found = self.played.answer(request.method, path, request.query, body, is_empty=cluster.is_empty)
        else:
            found = cluster.answer(path, request.query)
        if found is None:
            return error_response(503 if cluster.state == "failing" else 404, "this is not known here")
        if self.changed is not None:
            other = self.changed(found, path)
            return error_response(404, "this has ended") if other is None else web.json_response(other)
        return web.Response(text=found.model_dump_json(by_alias=True), content_type="application/json")

    async def _stream(self, request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse(headers={"Content-Type": "text/event-stream"})
        await response.prepare(request)
        while request.transport is not None and not request.transport.is_closing():
            await response.write(b": heartbeat\n\n")
            await asyncio.sleep(0.5)
        return response


@asynccontextmanager
async def fake_server(folder: Path, port: int = 0, *, keep: bool = True) -> AsyncIterator[FakeDashboardApi]:
    """The server, until the block ends; saved games go to the folder. `keep`: as `dashboard_file_handlers`."""
    prepared = FakeDashboardApi(folder)
    app = web.Application(middlewares=[error_middleware])
    for name, handler in dashboard_file_handlers(keep=keep).items():
        app.router.add_route(*name.split(), handler)
    app.router.add_route("*", "/{path:.*}", prepared.answer)
    runner = web.AppRunner(app, access_log=None, shutdown_timeout=0)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", port).start()
    prepared.url = f"http://127.0.0.1:{runner.addresses[0][1]}/dashboard"
    try:
        yield prepared
    finally:
        await runner.cleanup()
