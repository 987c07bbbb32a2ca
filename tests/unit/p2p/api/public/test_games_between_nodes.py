"""Games that another node has, found through any node; the nodes call each other with real signatures."""

import asyncio
import json
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from aiohttp import ClientSession

from managers.files.file_ref import FileRef
from managers.serving.play_process import WorkerHttpResponse
from p2p.api.public.games import GameLookupApi
from p2p.transport.client.signed_calls import SignedClient
from ringrift_core.game import Game
from ringrift_core.play.__main__ import PlayRequestHandler
from ringrift_core.players.names import BUILT_IN_PLAYERS, HEURISTIC_V1_DIGEST
from ringrift_core.selfplay.shard_io import write_shard
from tests.support.builders.cluster_state import A, B, selfplay
from tests.support.builders.played_games import played_games, shard_metadata
from tests.support.nodes.direct_calls import DirectClient, FakeLeader
from tests.support.nodes.in_process_mesh import InProcessMesh
from tests.support.system.threadless_loop import threadless
from tests.unit.jobs.test_gauntlet_job import quick, run_of

HERE, THERE, GONE = "here", "there", "gone"


@dataclass
class InThisProcess:
    """The child process without a process."""

    room: PlayRequestHandler

    async def request(self, what: str, **arguments: object) -> WorkerHttpResponse:
        return WorkerHttpResponse(*self.room.dispatch_request(json.loads(json.dumps({"do": what, **arguments}))))


@dataclass
class Peers:
    """Who reports which files."""

    stems: Mapping[str, tuple[str, ...]]

    def holders_of_digest_prefix(self, stem: str) -> tuple[str, ...]:
        return self.stems.get(stem, ())

    def holders_by_digest(self, _kind: str) -> dict[str, list[tuple[str, FileRef]]]:
        return {}


@dataclass
class FakeExchange:
    """The other nodes."""

    calls: SignedClient
    peers: Peers
    alive: frozenset[str]

    def live_peers(self) -> frozenset[str]:
        return self.alive


def room(folder: Path, node: str) -> PlayRequestHandler:
    names = ("games", "results", "shards", "fetched")
    return PlayRequestHandler(
        {"node": node, "bytes_max": 1 << 20, **{name: str(folder / node / name) for name in names}}
    )


@asynccontextmanager
async def two_nodes(folder: Path, stems: Mapping[str, tuple[str, ...]]) -> AsyncIterator[tuple[ClientSession, str]]:
    """A session with the node HERE, which has no games, and its address; THERE may have some."""
    mesh = InProcessMesh()
    mesh.join(HERE, THERE)
    async with mesh.calls(HERE) as calls, mesh.calls(THERE) as back:
        here = FakeExchange(calls, Peers(stems), frozenset({THERE, GONE}))
        there = FakeExchange(back, Peers(stems), frozenset({HERE, GONE}))
        served: dict[str, Any] = {
            node: GameLookupApi(InThisProcess(room(folder, node)), exchange, mesh).handlers  # type: ignore[arg-type]
            for node, exchange in ((HERE, here), (THERE, there))
        }
        async with (
            mesh.serving(HERE, served[HERE]) as server,
            mesh.serving(THERE, served[THERE]),
            ClientSession() as session,
        ):
            yield session, f"http://127.0.0.1:{server.port}"


def test_a_game_is_listed_and_shown_by_a_node_that_does_not_have_it(tmp_path: Path):
    played = played_games("hex8_2p", 3)
    stem = write_shard(tmp_path / THERE / "shards" / "hex8_2p", played, shard_metadata()).stem

    async def run() -> None:
        async with two_nodes(tmp_path, {stem: (GONE, THERE)}) as (session, address):

            async def ask(path: str, status: int = 200) -> dict[str, Any]:
                async with session.get(address + path) as answer:
                    assert answer.status == status, await answer.text()
                    return dict(await answer.json())

            first = await ask("/games?limit=2")
            rest = await ask(f"/games?limit=2&cursor={first['next']}")
            rows = first["games"] + rest["games"]
            assert [(it["id"], it["node"]) for it in rows] == [(f"{stem}.{number}", THERE) for number in range(3)]
            assert rest["next"] is None
            shown = await ask(f"/games/{stem}.1?from=4")
            assert len(shown["plies"]) == played[1].ending.plies - 4
            assert (await ask("/games/live"))["games"] == []
            await ask(f"/games/{stem}.9", 404)
            assert "was not found" in (await ask("/games/0123456789abcdef~gone", 404))["error"]["message"]
            assert "was not found" in (await ask("/games/0123456789abcdef~there", 404))["error"]["message"]

    asyncio.run(run())


def test_positions_that_decided_come_from_the_node_that_has_the_match(tmp_path: Path):
    asked = quick(tmp_path, candidate="heuristic", champion="random", qualify_games=0, rates={"random": 0.3})
    asked = asked.model_copy(update={"out": tmp_path / THERE / "results" / "hex8_2p"})
    run_of(asked)
    for path in asked.out.rglob("gauntlets/*.json"):  # results of champions are on every node, their matches are not
        copy = tmp_path / HERE / "results" / "hex8_2p" / "gauntlets" / path.name
        copy.parent.mkdir(parents=True, exist_ok=True)
        copy.write_bytes(path.read_bytes())
    stems = {path.stem: (THERE,) for path in asked.out.glob("*.json")}

    async def run() -> None:
        async with two_nodes(tmp_path, stems) as (session, address):
            path = f"/models/{HEURISTIC_V1_DIGEST[:12]}/against/{BUILT_IN_PLAYERS['random'].sha256}"
            async with session.get(address + path) as answer:
                assert answer.status == 200, await answer.text()
                positions = (await answer.json())["positions"]
            assert 0 < len(positions) <= 3
            for it in positions:
                async with session.get(f"{address}/games/{it['id']}") as answer:
                    recording = await answer.json()
                assert recording["winner"] == it["seat"]
                assert recording["seats"][it["seat"] - 1]["sha256"] == HEURISTIC_V1_DIGEST
                assert recording["plies"][it["ply"]]["text"] == it["new"]["text"] != it["old"]["text"]
                game = Game.start("hex8_2p")
                for ply in recording["plies"][: it["ply"]]:
                    game.play(ply["text"])
                assert it["old"]["text"] in game.legal_plies()
            async with session.get(f"{address}/models/{'ab' * 32}/against/{'cd' * 32}") as answer:
                assert answer.status == 404

    asyncio.run(run())


class NodeWithoutGames(FakeLeader):
    """Its peers a, b and c are alive. They have matches from the times 5 (a), and 9 and 1 (b)."""

    def __init__(self, folder):
        super().__init__(folder)
        matches = [(node, SimpleNamespace(at=at)) for node, at in [("a", 5), ("b", 9), ("b", 1), ("dead", 20)]]
        peers = SimpleNamespace(holders_by_digest=lambda _: {A: matches})
        exchange = SimpleNamespace(peers=peers, calls=self, live_peers=lambda: {"a", "b", "c"})
        self.client = DirectClient(GameLookupApi(SimpleNamespace(request=self.look_up), exchange, self).handlers)

    async def look_up(self, what, **_arguments):
        if what == "games":
            return WorkerHttpResponse(200, b'{"games": [], "next": null}')
        if what == "live":
            return WorkerHttpResponse(200, b'{"games": []}')
        return WorkerHttpResponse(404, b'{"message": "not here", "node": "", "stem": ""}')


@threadless
async def test_nodes_with_recent_matches_are_queried_first_and_the_page_ends_at_the_newest_cursor(tmp_path):
    node = NodeWithoutGames(tmp_path)
    node.loop.force_promote(A)
    for peer, cursor in [("a", "7_x"), ("b", "3_y")]:
        node.peer_responses[peer, f"/games?model={A}"] = {"games": [], "next": cursor}
    assert (await node.client.json("GET /games?model=champion"))["next"] == "7_x"
    assert [peer for peer, _ in node.asked] == ["b", "a", "c"]


@threadless
async def test_live_games_are_requested_only_from_live_nodes_that_are_playing(tmp_path):
    node = NodeWithoutGames(tmp_path)
    for peer in ("a", "dead"):
        node.loop.start_job(node.loop.enqueue(selfplay()), peer)
    node.loop.start_job(node.loop.enqueue_training(), "b")
    await node.client.json("GET /games/live", sender="a")
    assert node.asked == []
    await node.client.json("GET /games/live")
    assert node.asked == [("a", "/games/live")]


@threadless
async def test_decisive_positions_are_requested_from_the_node_that_played_the_gauntlet(tmp_path):
    node = NodeWithoutGames(tmp_path)
    for peer, net in [("a", A), ("b", B)]:
        node.loop.node = peer
        node.loop.add_champion(net)
    path = f"/models/{B}/against/{A}"
    await node.client.error(f"GET {path}", status=404, sender="a")
    await node.client.error(f"GET {path}", status=404)
    assert node.asked == [("b", path)]
