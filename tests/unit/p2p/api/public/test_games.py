"""Games through the routes of a node, with its real child process."""

import asyncio
import os
import signal
from pathlib import Path

import aiohttp
import numpy as np
import pytest

from ringrift_core.game import Game
from ringrift_core.play import game_review
from ringrift_core.play.annotated_replay import describe_planned_turn
from ringrift_core.play.engine import PlayEngine, PositionSnapshot
from ringrift_core.selfplay.shard_io import write_shard
from tests.support.builders.played_games import played_games, shard_metadata
from tests.support.nodes.games_node import GamesClient, Json, games_node

AGAINST_HEURISTIC = [{"who": "person"}, {"who": "heuristic"}]


def chooser(seed: int):
    rng = np.random.default_rng(seed)

    def choose(state: Json) -> str:
        legal = state["legal"]
        eager = [it for it in legal if it["kind"] not in {"pass", "place"}] or legal
        return str(eager[rng.integers(len(eager))]["text"])

    return choose


def replayed(recording: Json) -> None:
    """Every ply is legal, its changes lead to the state of the rules, and the end is as recorded."""
    game = Game.start(recording["game"])
    cells = {int(cell): state for cell, state in recording["start"].items()}
    for number, ply in enumerate(recording["plies"]):
        assert (ply["seat"], ply["turn"]) == (game.player, game.turn), number
        game.play(ply["text"])
        cells |= {int(cell): state for cell, state in ply["changes"].items()}
        state = game.state()
        assert [it["eliminated"] for it in ply["standing"]] == state["e"]
        expected = {
            **{cell: f"s{it}" for cell, it in state["s"].items()},
            **{cell: f"m{it}" for cell, it in state["m"].items()},
            **{cell: f"c{it}" for cell, it in state["c"].items()},
        }
        assert {recording["board"]["names"][cell]: it for cell, it in cells.items() if it} == expected, number
    outcome = game.outcome
    assert outcome is not None
    assert (outcome.winner, outcome.reason) == (recording["winner"], recording["reason"])


async def assert_compressed_on_request(url: str) -> None:
    async with aiohttp.ClientSession() as http:
        plain = await http.get(url, headers={"Accept-Encoding": "identity"})
        compressed = await http.get(url, headers={"Accept-Encoding": "gzip"})
        assert await compressed.json() == await plain.json()
        assert compressed.content_length < plain.content_length / 4


@pytest.mark.parametrize("key", ["hex8_2p", "square8_3p", "square19_2p", "hexagonal_2p"])
def test_a_whole_game_against_the_heuristic_is_played_saved_and_replayed(tmp_path: Path, key: str):
    async def run() -> None:
        async with games_node(tmp_path) as node:
            seats = AGAINST_HEURISTIC + AGAINST_HEURISTIC[1:] * (int(key[-2]) - 2)
            state = await node.request("POST", "/play", {"game": key, "seats": seats})
            assert state["legal"]
            assert state["asks"].startswith("Place up to 3 rings")
            await node.request("POST", f"/play/{state['id']}/save", {}, 409)
            done = await node.play_to_end(state, chooser(1))
            replayed(done)
            saved = await node.request("POST", f"/play/{state['id']}/save", {})
            assert saved == await node.request("POST", f"/play/{state['id']}/save", {})
            listed = await node.request("GET", f"/games?game={key}&kind=person")
            assert [it["id"] for it in listed["games"]] == [saved["id"]]
            recording = await node.request("GET", f"/games/{saved['id']}")
            assert recording["plies"] == done["plies"]
            assert (recording["winner"], recording["seats"]) == (done["winner"], done["seats"])
            await assert_compressed_on_request(f"{node.url}/games/{saved['id']}")
            await assert_compressed_on_request(f"{node.url}/games/live/{saved['id']}")
            assert await node.request("DELETE", f"/play/{state['id']}") == {"ended": True}
            await node.request("GET", f"/play/{state['id']}", status=404)

    asyncio.run(run())


def find_best_first_ply(key: str) -> str:
    """The ply that a review prefers. It would play about a hundred games to compare any other ply with it."""
    game = Game.start(key)
    engine = PlayEngine(np.random.default_rng(0))
    (analysis,) = engine.analyse([PositionSnapshot.from_game(game)], game_review.SIMS)
    return describe_planned_turn(game, analysis.line)[0].text


async def is_studied_and_taught(node: GamesClient, game_id: str) -> None:
    """The routes for learning work; the game has one ply."""
    for kind in ("puzzles", "reviews"):
        while (found := await node.request("POST", f"/{kind}/{game_id}", {}))["progress"] < 1:  # noqa: ASYNC110 - as pages do
            await asyncio.sleep(0.02)
    assert [sum(it) for it in found["values"]] == pytest.approx([1, 1], abs=0.01)
    await node.request("POST", "/puzzles/0123456789abcdef.0", {}, 404)
    first = (await node.request("GET", "/lessons"))["lessons"][0]["id"]
    solution = (await node.request("POST", f"/lessons/{first}", {}))["solution"]
    assert (await node.request("POST", f"/lessons/{first}", {"plies": [solution]}))["verdict"] == "solved"
    await node.request("POST", f"/lessons/{first}", {"plies": ["P 9,9 1"]}, 400)


def test_a_choice_is_taken_back_until_the_turn_ends(tmp_path: Path):
    async def run() -> None:
        async with games_node(tmp_path) as node:
            begun = await node.request("POST", "/play", {"game": "hex8_2p", "seats": [{"who": "person"}] * 2})
            path = f"/play/{begun['id']}"
            assert not begun["may_undo"]
            placed = await node.request("POST", f"{path}/ply", {"text": "p 0,0 2"})
            assert (placed["phase"], placed["may_undo"], placed["plies"][0]["says"]) == (
                "move", True, "places 2 rings on 0,0",
            )  # fmt: skip
            wrong = await node.request("POST", f"{path}/ply", {"text": "M 0,0>1,0"}, 400)
            assert "R091" in wrong["error"]["message"]
            undone = await node.request("POST", f"{path}/undo", {})
            assert (undone["plies"], undone["legal"]) == ([], begun["legal"])
            await node.request("POST", f"{path}/undo", {}, 409)
            await node.request("POST", f"{path}/ply", {"text": "P 0,0 2"})
            moved = await node.request("POST", f"{path}/ply", {"text": "M 0,0>2,0"})
            assert [it["text"] for it in moved["plies"]] == ["M 0,0>2,0", "NL", "NT"]
            assert (moved["to_move"], moved["may_undo"]) == (2, False)
            await node.request("POST", f"{path}/undo", {}, 409)
            hint = await node.request("POST", f"{path}/hint", {})
            assert sum(hint["values"]) == pytest.approx(1, abs=0.01)
            assert {it["text"] for it in hint["searched"]} <= {it["text"] for it in moved["legal"]}
            advised = next(it for it in moved["legal"] if it["text"] == hint["plies"][0])
            assert hint["says"].startswith(f"In your place, the computer {advised['says']}")
            await node.request("POST", f"/reviews/{begun['id']}", {}, 400)
            assert (await node.request("POST", f"{path}/takeback", {}))["legal"] == begun["legal"]
            await node.request("POST", f"{path}/ply", {"text": find_best_first_ply("hex8_2p")})
            assert (await node.request("POST", f"{path}/resign", {}))["winner"] == 2
            await is_studied_and_taught(node, (await node.request("POST", f"{path}/save", {}))["id"])

    asyncio.run(run())


def test_the_expert_plays_on_a_node_without_nets(tmp_path: Path):
    async def run() -> None:
        async with games_node(tmp_path) as node:
            players = (await node.request("GET", "/play/players?game=hex8_2p"))["players"]
            assert [it["who"] for it in players[:2]] == ["expert", "heuristic"]
            assert players[0]["elo"] > players[1]["elo"]
            easy = [{"who": players[-1]["who"], "sims": 4}, {"who": "person"}]
            state = await node.request("POST", "/play", {"game": "hex8_2p", "seats": easy})
            state = await node.play_to_end(state, lambda now: now["legal"][0]["text"])
            assert {it["name"] for it in state["seats"]} == {"beginner level", "person"}
            seats = [{"who": "expert", "sims": 4}, {"who": "person"}]
            state = await node.request("POST", "/play", {"game": "hex8_2p", "seats": seats})
            while state["thinking"]:
                await asyncio.sleep(0.05)
                state = await node.request("GET", f"/play/{state['id']}")
            assert (state["seats"][0]["name"], state["seats"][0]["sims"]) == ("expert", 4)
            # Verification may exceed the budget by a quarter.
            assert sum(it["visits"] for it in state["plies"][0]["searched"]) in {4, 5}

    asyncio.run(run())


def test_a_player_may_search_for_a_time(tmp_path: Path):
    async def run() -> None:
        async with games_node(tmp_path) as node:
            seats = [{"who": "heuristic", "seconds": 0.05}, {"who": "person"}]
            state = await node.request("POST", "/play", {"game": "hex8_2p", "seats": seats})
            while state["thinking"]:
                await asyncio.sleep(0.05)
                state = await node.request("GET", f"/play/{state['id']}")
            assert (state["seats"][0]["seconds"], state["seats"][0]["sims"]) == (0.05, None)
            assert sum(it["visits"] for it in state["plies"][0]["searched"]) > 0
            seats[0]["sims"] = 16
            wrong = await node.request("POST", "/play", {"game": "hex8_2p", "seats": seats}, 400)
            assert "by sims or by seconds" in str(wrong["error"]["details"])

    asyncio.run(run())


async def is_filtered(node: GamesClient, rows: list[Json]) -> None:
    """Each filter lets just the right games of a net pass."""
    middle = sorted(it["plies"] for it in rows)[len(rows) // 2]
    most = max(it["surprise"] for it in rows)

    def won(row: Json) -> list[bool]:
        return [seat == row["winner"] for seat, it in enumerate(row["seats"], 1) if it["sha256"].startswith("abab")]

    filters = {
        "result=won": lambda it: True in won(it),
        "result=lost": lambda it: False in won(it),
        "result=ring": lambda it: it["reason"] == "ring",
        "result=other": lambda it: it["reason"] not in {"ring", "territory"},
        f"plies_min={middle}": lambda it: it["plies"] >= middle,
        f"plies_max={middle}": lambda it: it["plies"] <= middle,
        f"surprise_min={most}": lambda it: it["surprise"] == most,
    }
    for query, passes in filters.items():
        found = (await node.request("GET", f"/games?model=abababab&{query}"))["games"]
        assert found == [it for it in rows if passes(it)] != rows, query
    for query in ("result=won", "result=drawn", "plies_min=-1", "surprise_min=101"):
        await node.request("GET", f"/games?{query}", status=400)


def test_the_games_of_a_shard_are_listed_replayed_and_played_on(tmp_path: Path):
    async def run() -> None:
        played = played_games("hex8_2p", 12)
        path = await asyncio.to_thread(write_shard, tmp_path / "data" / "shards" / "hex8_2p", played, shard_metadata())
        async with games_node(tmp_path) as node:
            first = await node.request("GET", "/games?model=abababab&limit=5")
            rest = await node.request("GET", f"/games?model=abababab&cursor={first['next']}")
            ids = [it["id"] for it in first["games"] + rest["games"]]
            with_net = [f"{path.stem}.{number}" for number, game in enumerate(played) if 1 in game.players]
            assert ids == sorted(with_net)
            await is_filtered(node, first["games"] + rest["games"])
            for number in range(3):
                recording = await node.request("GET", f"/games/{path.stem}.{number}")
                replayed(recording)
                assert len(recording["plies"]) == played[number].ending.plies
                assert sum(ply["values"] is not None for ply in recording["plies"]) == len(played[number].targets)
            start = {"id": f"{path.stem}.0", "ply": 9}
            state = await node.request("POST", "/play", {"game": "hex8_2p", "seats": AGAINST_HEURISTIC, "from": start})
            original = (await node.request("GET", f"/games/{path.stem}.0"))["plies"]
            assert [it["text"] for it in state["plies"][:9]] == [it["text"] for it in original[:9]]
            for wrong, status in (("nonsense", 400), ("0123456789abcdef.0", 404), ("0123456789abcdef~n1", 404)):
                await node.request("GET", f"/games/{wrong}", status=status)

    asyncio.run(run())


def test_a_killed_process_costs_one_request_and_no_game(tmp_path: Path):
    async def run() -> None:
        async with games_node(tmp_path) as node:
            body = {"game": "hex8_2p", "seats": AGAINST_HEURISTIC}
            state = await node.request("POST", "/play", body)
            pid = node.server.play.pid
            assert pid is not None
            os.kill(pid, signal.SIGSTOP)  # so that it is killed before it answers, and not before it is asked
            asking = asyncio.create_task(node.request("GET", f"/play/{state['id']}", status=503))
            while not node.server.play._pending:  # noqa: ASYNC110 - it has no event for that
                await asyncio.sleep(0.01)
            os.kill(pid, signal.SIGKILL)
            lost = await asking
            assert "try again" in lost["error"]["message"]
            assert [row["id"] for row in (await node.request("GET", "/play"))["games"]] == [state["id"]]
            move = {"text": state["legal"][0]["text"], "changes": state["changes"]}
            assert (await node.request("POST", f"/play/{state['id']}/ply", move))["plies"]
            for action, body in (("ply", move), ("resign", {"changes": state["changes"]})):
                stale = await node.request("POST", f"/play/{state['id']}/{action}", body, 409)
                assert "has changed" in stale["error"]["message"]
            assert node.server.play.pid != pid

    asyncio.run(run())


@pytest.mark.parametrize(
    ("body", "status"),
    [
        ({"game": "hex8_2p", "seats": [{"who": "person"}] * 3}, 400),
        ({"game": "hex9_2p", "seats": AGAINST_HEURISTIC}, 400),
        ({"game": "hex8_2p", "seats": [{"who": "person"}, {"who": "champion"}]}, 409),
        ({"game": "hex8_2p", "seats": [{"who": "person"}, {"who": "heuristic", "sims": 99999}]}, 400),
        ({"game": "hex8_2p", "seats": [{"who": "person"}, {"who": "abcdef0123"}]}, 404),
    ],
)
def test_a_game_that_cannot_be_played_is_refused_with_the_reason(tmp_path: Path, body: Json, status: int):
    async def run() -> None:
        async with games_node(tmp_path) as node:
            assert (await node.request("POST", "/play", body, status))["error"]["message"]

    asyncio.run(run())
