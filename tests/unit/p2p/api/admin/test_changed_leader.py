"""A request to promote outlives the leader that took it: its client hears of its own net and its own outcome."""

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from aiohttp.test_utils import TestClient, TestServer
from aiohttp.web import Application

from managers.cluster.self_description import OwnMemberFields
from managers.events.event_router import EventRouter
from managers.jobs.local.launcher import LocalLauncher
from managers.local_node import NodeSession
from managers.log.local_consensus import LocalConsensus
from managers.machine.node_folder import NodeFolder
from managers.pipeline import EVALUATION, Pipeline
from managers.promotion.records import PromotionRequest, PromotionResult
from managers.state.state_machine import StateMachine
from p2p.api.admin.champions import promote_rollback_handlers
from p2p.api.server import build_route_defs
from p2p.client.promotion_client import PromotionClient
from p2p.transport.server.error_responses import RequestError, error_middleware
from ringrift_core.config.schema import Settings
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.registry.checkpoint_import import admit_net
from tests.support.builders.cluster_state import KEY, START
from tests.support.nodes.lone_node import build_facade, lone_pipeline
from tests.unit.managers.stored_gauntlets import WEAK, Consensus, GauntletState, umpire
from tests.unit.registry.nets import NOW, SavedNet, saved_net

OTHER = ConfigKey.parse("hex8_3p")
AT_WORK = {"PROMOTION_DESK", "AUTO_PROMOTION", "MODEL_DISTRIBUTION"}


class Seat:
    """The replicated state as one of its nodes sees it."""

    def __init__(self, shared: Consensus) -> None:
        self.shared = shared
        self.leader_term: int | None = None

    def __getattr__(self, name: str) -> Any:
        return getattr(self.shared, name)


@dataclass
class Node:
    seat: Seat
    pipeline: Pipeline
    client: TestClient[Any, Any]


@asynccontextmanager
async def node(name: str, root: Path, shared: Consensus, world: GauntletState) -> AsyncIterator[Node]:
    folder, seat = NodeFolder(root / name), Seat(shared)
    settings = Settings.model_validate({"node": {"node_id": name, "data_dir": folder.root}})
    run = NodeSession(OwnMemberFields(session=1), lambda: START, EventRouter(name, "1", lambda: START))
    pipeline = lone_pipeline(settings, folder, run, seat, LocalLauncher(folder.jobs, folder.logs), duty=EVALUATION)
    pipeline.promotions._read_result = world.read
    app = Application(middlewares=[error_middleware])
    app.add_routes(build_route_defs(promote_rollback_handlers(build_facade(pipeline))))
    services = [asyncio.create_task(it.run(lambda: None)) for it in pipeline._build_services() if it.name in AT_WORK]
    try:
        async with TestClient(TestServer(app)) as client:
            yield Node(seat, pipeline, client)
    finally:
        for service in services:
            service.cancel()
        await asyncio.wait(services)


class Cluster:
    """Two nodes, and a client that always reaches the leader."""

    def __init__(self, *nodes: Node) -> None:
        self.nodes = nodes
        self.leader = nodes[0]

    async def elect(self, leader: Node, term: int) -> None:
        for it in self.nodes:
            it.seat.leader_term = term if it is leader else None
        await leader.pipeline._join_and_claim_if_elected()
        self.leader = leader

    async def ask(self, method: str, path: str, body: Mapping[str, object] | None = None) -> dict[str, object]:
        async with self.leader.client.request(method, path, json=body) as response:
            content = await response.json()
        if response.status >= 400:
            raise RequestError(content["error"]["message"], response.status)
        return content


@pytest.fixture
def mine(tmp_path: Path) -> SavedNet:
    return saved_net(tmp_path, 1)


def promoted_after_an_election(root: Path, mine: SavedNet, blocks: tuple[int, ...]) -> tuple[PromotionResult, str]:
    """Ask for a promotion; the lead changes before its gauntlet is played, and the next leader has other requests."""
    other, world = saved_net(root, 2, key=OTHER), GauntletState()
    for name in "ab":
        admit_net(NodeFolder(root / name).models, mine.path, KEY, NOW)
        admit_net(NodeFolder(root / name).models, other.path, OTHER, NOW)

    def order(net: SavedNet, players: int, **more: object) -> dict[str, object]:
        return {"model_path": f"versions/{net.sha256}.pth", "board_type": "hex8", "num_players": players, **more}

    async def main() -> tuple[PromotionResult, str]:
        async with (
            asyncio.timeout(60),
            LocalConsensus(StateMachine(), None) as shared,
            node("a", root, shared, world) as a,
            node("b", root, shared, world) as b,
        ):
            cluster = Cluster(a, b)
            await cluster.elect(a, 1)
            request = PromotionRequest.model_validate(order(mine, 2))
            asking = asyncio.create_task(PromotionClient(cluster.ask).promote(request, lambda _: None))
            while not shared.state.jobs.active:
                await shared.changed(shared.version, 1.0)
            await cluster.elect(b, 2)
            await cluster.ask("POST", "/admin/promote", order(other, 3, force=True, reason="another person's"))
            while shared.state.learner(str(OTHER)).champion is None:
                await shared.changed(shared.version, 1.0)
            await asyncio.sleep(1.5)  # the client asks again
            playing = asyncio.create_task(umpire(shared, world, blocks))
            try:
                return await asking, str(shared.state.learner(str(KEY)).champion)
            finally:
                playing.cancel()
                await asyncio.wait([playing])

    return asyncio.run(main())


def test_after_an_election_the_client_hears_that_its_own_net_is_champion(tmp_path: Path, mine: SavedNet):
    result, champion = promoted_after_an_election(tmp_path, mine, (0, 20, 180))
    assert (result.promoted, result.passed, result.sha256, champion) == (True, True, mine.sha256, mine.sha256)


def test_after_an_election_the_client_hears_why_its_own_net_has_failed(tmp_path: Path, mine: SavedNet):
    result, champion = promoted_after_an_election(tmp_path, mine, WEAK)
    assert (result.promoted, result.sha256, champion) == (False, mine.sha256, "None")
    assert "games against random" in str(result.failure_reason)
