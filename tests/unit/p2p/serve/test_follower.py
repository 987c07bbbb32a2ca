"""A node's routes for moves, and a follower that copies its champions."""

import asyncio
import hashlib
from pathlib import Path

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer
from yarl import URL

from managers.log.local_consensus import LocalConsensus
from managers.runtime.node_folder import NodeFolder
from p2p.api import node_champions
from p2p.serve.champion_folder import ChampionFolder
from p2p.serve.follower import Follower
from ringrift_core.commands.net import new_net
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules_digest import RULES_DIGEST
from ringrift_core.players.names import expert_net
from ringrift_core.registry.model_files import ModelFiles
from tests.commanded import GAME, Commanded
from tests.games_node import games_node
from tests.ports import free_ports

EXPERT = expert_net(ConfigKey.parse(GAME))
MOVE = {"game": GAME, "sims": 2}


def test_a_node_plays_with_its_champion_and_a_follower_copies_each_one(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    cluster, files = Commanded(), ModelFiles(NodeFolder(tmp_path / "node").models)
    new_net(tmp_path / "new.pth", GAME, None, 0, EXPERT)
    nets = {hashlib.sha256(it.read_bytes()).hexdigest(): it.read_bytes() for it in (EXPERT, tmp_path / "new.pth")}
    first, second = nets

    async def run() -> None:
        async with games_node(tmp_path / "node") as node:
            monkeypatch.setattr(LocalConsensus, "state", property(lambda _: cluster.state))
            await node.server.moves.started()
            champions = ChampionFolder(tmp_path / "copies", node.server.moves)
            urls = [URL(f"http://127.0.0.1:{free_ports(1)[0]}"), URL(node.url)]
            follower = Follower(urls, None, tmp_path / "copies", champions)

            async def playing() -> tuple[str | None, str | None]:
                await follower.refresh()
                await champions.refresh()
                copied = champions.player(GAME)
                return (await node.ask("POST", "/move", MOVE))["player"]["sha256"], copied and copied.sha256

            assert await playing() == (None, None)
            refused = await node.ask("POST", "/move", {**MOVE, "player": "champion"}, 409)
            assert refused["error"]["code"] == "no_champion"
            cluster.crowned(first)
            await node.ask("POST", "/move", MOVE, 503)  # its file has not come yet
            files.add_blob(first, nets[first])
            assert (await playing(), follower.problem) == ((first, first), "")
            cluster.crowned(second)
            assert await playing() == (first, first)
            assert "has not received its champion's net yet" in follower.problem
            files.add_blob(second, nets[second])
            assert (await playing(), follower.problem) == ((second, second), "")
            monkeypatch.setattr(node_champions, "promotion_elo", lambda *_: 1234.0)
            await follower.refresh()
            assert champions.player(GAME).elo == 1234
            await node.ask("GET", f"/champions/{first}", status=404)

    asyncio.run(run())


@pytest.mark.parametrize(
    ("rules", "sha256", "problem"),
    [
        (RULES_DIGEST, "a" * 64, "the file it sent does not match the digest"),
        (RULES_DIGEST, "../x", "not respond like"),
        ("b" * 64, "a" * 64, "rules"),
    ],
)
def test_what_a_node_sends_is_checked(tmp_path: Path, rules: str, sha256: str, problem: str):
    async def players(_: web.Request) -> web.Response:
        games = {GAME: {"champion": {"name": "champion", "sha256": sha256}, "levels": []}}
        return web.json_response({"rules": rules, "games": games})

    async def net(_: web.Request) -> web.Response:
        return web.Response(body=b"not what was announced")

    async def run() -> str:
        app = web.Application()
        app.add_routes([web.get("/players", players), web.get("/champions/{sha256}", net)])
        async with TestServer(app) as server:
            follower = Follower([server.make_url("")], None, tmp_path, ChampionFolder(tmp_path, None))
            await follower.refresh()
            return follower.problem

    assert problem in asyncio.run(run())
    assert list(tmp_path.iterdir()) == []
