"""A node whose routes for games work: its child processes run, nothing else does."""

import asyncio
import json
import time
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from aiohttp import web
from aiohttp.test_utils import TestClient, TestServer

from p2p.api.port_security import load_listener_security
from p2p.api.request_metrics import RequestMetrics
from p2p.api.server import build_node_app
from p2p.auth.token_credentials import ADMIN_VARIABLE
from p2p.node.http_server import NodeHttpServer
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from tests.support.nodes.unstarted_node import unstarted_node
from tests.unit.p2p.node.test_node import FakeDisplay

Json = dict[str, Any]
ADMIN_TOKEN = "an-admin-token-of-a-test"
THINK_S = 120.0  # for a computer player, on a busy machine


class GamesClient:
    """Asks the routes of a node."""

    def __init__(self, client: TestClient[web.Request, web.Application], server: NodeHttpServer) -> None:
        self._client = client
        self.server = server
        self.url = str(client.make_url(""))

    async def request(self, method: str, path: str, body: Mapping[str, Any] | None = None, status: int = 200) -> Json:
        """The JSON of an answer with this status."""
        async with self._client.request(method, path, json=body) as response:
            found: Json = json.loads(await response.read())
            assert response.status == status, found
            return found

    async def play_to_end(self, state: Json, choose: Callable[[Json], str]) -> Json:
        """Play a game to its end; returns its last state, with all plies."""
        path, until = f"/play/{state['id']}", time.monotonic() + THINK_S
        while state["to_move"] is not None:
            assert time.monotonic() < until, "a computer player thinks for too long"
            if state["thinking"]:
                await asyncio.sleep(0.002)
                state = await self.request("GET", f"{path}?from=100000")
            else:
                state = await self.request("POST", f"{path}/ply", {"text": choose(state)})
                until = time.monotonic() + THINK_S
        return await self.request("GET", path)


@asynccontextmanager
async def games_node(folder: Path, name: str = "n1", *, as_admin: bool = False) -> AsyncIterator[GamesClient]:
    """The node, until the block ends."""
    settings = Settings(node=NodeSettings(node_id=name, data_dir=folder))
    async with unstarted_node(settings) as found:
        access = load_listener_security(settings.node, {ADMIN_VARIABLE: ADMIN_TOKEN} if as_admin else {})
        server = NodeHttpServer(found, access, FakeDisplay(), {})
        gate = access.build_auth_context(time.time, time.monotonic)
        metrics = RequestMetrics({})
        running = asyncio.gather(
            *(it.service.run(lambda: None) for it in (server.play, server.moves)), return_exceptions=True
        )
        try:
            async with TestClient(
                TestServer(build_node_app(server.build_handlers(gate, metrics), gate, metrics))
            ) as client:
                if as_admin:
                    client.session.headers["Authorization"] = f"Bearer {ADMIN_TOKEN}"
                yield GamesClient(client, server)
        finally:
            running.cancel()
            await asyncio.gather(running, return_exceptions=True)
            server.board.close()
