"""`ringrift serve` as the AI service of the web game: recorded requests, large bodies and errors."""

import hashlib
import http.client
import json
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from benchmarks.serve_process import ServeProcess
from benchmarks.web_game_requests import WebGame
from ringrift_core.commands.net import create_net_file
from ringrift_core.game import Game
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.play.schemas import PlayerRating
from ringrift_core.players.names import expert_net_path
from ringrift_core.serving.ratings_file import RATINGS_FILE, encode_ratings
from ringrift_core.serving.web_game.request_schemas import BODY_BYTES_MAX
from ringrift_core.storage import write_atomic
from tests.conformance.web_game import RECORDS, accepted_keys, expects_null, move_key
from tests.support.builders.champion_ratings import bundled_result
from tests.support.nodes.forked_serve import ForkedServeProcess
from tests.support.system.waiting import DEADLINE_S

NET = expert_net_path(ConfigKey("hex8", 2))


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("web_game")


@pytest.fixture(scope="module")
def server(folder: Path) -> Iterator[ServeProcess]:
    """It has a token file, so the game is admitted only by its network."""
    shutil.copy(NET, folder / "canonical_hex8_2p.pth")
    ratings = {hashlib.sha256(NET.read_bytes()).hexdigest(): PlayerRating(approved_by="owner")}
    write_atomic(folder / RATINGS_FILE, encode_ratings(ratings))
    (folder / "tokens").touch(0o600)
    (folder / "tokens").write_text("bot a-token-of-a-test-0001\n")
    access = "--tokens", str(folder / "tokens"), "--allow-network", "127.0.0.1"
    with ForkedServeProcess("--workers", "1", "--max-think-ms", "100", "--follow", str(folder), *access) as running:
        yield running


def build_request(difficulty: int = 5, **changes) -> dict:
    request = WebGame(Game.start("hex8_2p")).build_request(difficulty)
    request["game_state"] |= changes
    return request


def announce_body(server: ServeProcess, size: int) -> closing[http.client.HTTPConnection]:
    connection = http.client.HTTPConnection(server.url.removeprefix("http://"), timeout=DEADLINE_S)
    connection.request("POST", "/ai/move", headers={"Content-Length": str(size)})
    return closing(connection)


@pytest.mark.parametrize("record", RECORDS, ids=lambda record: record["id"])
def test_the_game_accepts_the_response(server: ServeProcess, record: dict):
    status, response = server.ask(record["route"], body := record.get("body") or None)
    assert status == 200, response
    match record["kind"]:
        case "health":
            assert response["status"] == "healthy"
        case "choice":
            assert response["selectedOption"] in body["options"]
        case "evaluate":
            assert response["score"] == response["breakdown"]["totalEval"]
        case "evaluate_move":
            assert response["valid"] is record["valid"]
        case "ladder_health":
            assert len(response["tiers"]) == response["summary"]["tiers"] > 0
        case "evaluate_position":
            assert response["move_number"] == len(body["game_state"]["moveHistory"])
            assert sum(seat["totalEval"] for seat in response["per_player"].values()) == pytest.approx(0, abs=0.1)
        case _ if expects_null(record):
            assert response["move"] is None
        case _:
            assert move_key(response["move"], record["caller"]) in accepted_keys(record)


def test_the_champion_plays_the_top_difficulties(server: ServeProcess):
    champion = f"champion-{hashlib.sha256(NET.read_bytes()).hexdigest()[:12]}"
    expected = ["expert-v1", champion, champion]
    assert [server.ask("/ai/move", build_request(level))[1]["nn_model_id"] for level in (8, 9, 10)] == expected
    tiers = server.ask("/internal/ladder/health?board_type=hex8&num_players=2")[1]["tiers"]
    assert [tier["model_id"] for tier in tiers[7:]] == expected


def test_a_weak_champion_serves_moves_but_not_the_web_game(server: ServeProcess, folder: Path):
    request = build_request(10)
    create_net_file(folder / "random.pth", "hex8_2p", "nano", 0, None)

    def install(net: Path, wins: int) -> str:
        sha256 = hashlib.sha256(net.read_bytes()).hexdigest()
        result = bundled_result(wins)
        rating = PlayerRating(elo=1500.0, vs_bundled=result, weaker_than_bundled=result.is_weaker)
        write_atomic(folder / RATINGS_FILE, encode_ratings({sha256: rating}))
        write_atomic(folder / "canonical_hex8_2p.pth", net.read_bytes())
        expected = {"sha256": sha256, **rating.model_dump()}.items()
        server.wait_for(lambda: expected <= server.ask("/move", {"game": "hex8_2p", "sims": 0})[1]["player"].items())
        return sha256

    def named_nets() -> set[str]:
        return {
            server.ask("/ai/move", request)[1]["nn_model_id"],
            server.ask("/ai/evaluate", request)[1]["nn_model_id"],
            server.ask("/ai/evaluate_position", request)[1]["engine_profile"],
            server.ask("/internal/ladder/health?board_type=hex8&num_players=2")[1]["tiers"][-1]["model_id"],
        }

    def score() -> float:
        return server.ask("/ai/evaluate", request)[1]["score"]

    expert_score = score()
    install(folder / "random.pth", wins=8)
    assert (named_nets(), score()) == ({"expert-v3"}, expert_score)
    status, health = server.ask("/health")
    assert (status, health["status"]) == (200, "healthy")
    assert [condition["type"] for condition in health["conditions"]] == ["ChampionWeaker"]

    sha256 = install(folder / "random.pth", wins=70)
    assert named_nets() == {f"champion-{sha256[:12]}"}
    assert score() != expert_score
    assert server.ask("/health")[1]["conditions"] == []
    install(NET, wins=50)


@pytest.mark.parametrize("changes", [{"boardType": "torus"}, {"gameStatus": "completed"}, {"currentPlayer": 2}])
def test_an_unplayable_position_gets_a_null_move_and_is_reported(server: ServeProcess, changes: dict):
    status, response = server.ask("/ai/move", build_request(10, **changes))
    assert (status, response["move"], bool(response["detail"])) == (200, None, True)
    assert "no move for game" in server.log
    assert "ringrift_serve_null_moves_total 0.0" not in server.ask("/metrics")[1]


def test_a_finished_game_is_evaluated_by_its_winner(server: ServeProcess):
    _, response = server.ask("/ai/evaluate_position", build_request(currentPhase="game_over", winner=2))
    assert [seat["winProbability"] for seat in response["per_player"].values()] == [0, 1]


def test_bodies_are_accepted_up_to_the_limit(server: ServeProcess):
    assert server.ask("/ai/move", json.dumps(build_request()).encode().ljust(BODY_BYTES_MAX))[1]["move"]
    with announce_body(server, BODY_BYTES_MAX + 1) as connection, connection.getresponse() as response:
        assert (response.status, b"64 MiB" in response.read()) == (413, True)
    assert "refused 413" in server.log


def test_large_uploads_are_limited_without_blocking_small_ones(server: ServeProcess):
    large = build_request(history=["x" * 300_000])
    with ExitStack() as uploads:
        for _ in range(16):
            uploads.enter_context(announce_body(server, BODY_BYTES_MAX))
        assert server.ask("/ai/move", build_request())[0] == 200
        assert server.ask("/ai/move", large)[0] == 503
    server.wait_for(lambda: server.ask("/ai/move", large)[0] == 200)


def test_invalid_and_unsupported_requests_are_errors(server: ServeProcess):
    for path, body, expected in [
        ("/ai/move", b"{", 400),
        ("/ai/move", b'{"ai_type": "\xff"}', 400),
        ("/ai/move", b'{"history":' + b"[" * 200_000, 400),
        ("/ai/move", build_request(11), 400),
        ("/ai/move", None, 405),
        ("/ai/evaluate", build_request() | {"player_number": 3}, 400),
        ("/ai/choice/region_order", {"options": []}, 400),
        ("/ai/choice/region_order", {"options": ["left"]}, 400),
        ("/internal/ladder/health?difficulty=hard", None, 400),
        ("/api/replay/stats", None, 501),
        ("/api/online-learning/learn_from_game", {"winner": 1}, 501),
    ]:
        assert server.ask(path, body)[0] == expected, path
