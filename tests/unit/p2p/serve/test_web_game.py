"""The web game's routes: the choice of net, deadlines, null moves and limits on bodies."""

import asyncio
import json
import tracemalloc
from types import SimpleNamespace

import pytest

from managers.runtime.condition import ConditionRegistry
from managers.runtime.duties import DutyRegistry
from p2p.api.route_spec import GAME_BYTES_MAX
from p2p.serve import web_game
from p2p.serve.metrics import ServeMetrics
from ringrift_core.serving.web_game.difficulty_ladder import EVALUATION_TIER, LADDER
from ringrift_core.serving.web_game.request_schemas import BODY_BYTES_MAX
from tests.support.nodes.direct_calls import DirectClient
from tests.support.nodes.fake_move_workers import FakeMoveWorkers, OneChampion
from tests.support.system.threadless_loop import loop_time, threadless

STATE = {
    "boardType": "hex8",
    "board": {"stacks": {}, "markers": {}, "collapsedSpaces": {}},
    "players": [
        {"playerNumber": seat, "ringsInHand": 18, "eliminatedRings": 0, "territorySpaces": 0} for seat in (1, 2)
    ],
    "currentPlayer": 1,
    "currentPhase": "ring_placement",
}
BODY = {"game_state": STATE, "player_number": 1}
MOVE = "POST /ai/move"


@pytest.fixture(autouse=True)
def _virtual_clock(monkeypatch):
    monkeypatch.setattr(web_game, "time", SimpleNamespace(monotonic=lambda: 100 + loop_time()))


class WebGame(DirectClient):
    def __init__(self, search_s_max=None):
        self.workers = FakeMoveWorkers()
        conditions = ConditionRegistry(float)
        self.metrics = ServeMetrics(self.workers, OneChampion(), list, conditions, DutyRegistry(conditions, float))
        api = web_game.WebGameApi(self.workers, OneChampion(), self.metrics, float, search_s_max)
        self.overload = api.overload
        super().__init__(api.handlers)


@pytest.mark.parametrize(
    ("difficulty", "limit_s", "search_s", "checkpoint"),
    [(10, 0.5, 0.5, OneChampion.file), (3, None, LADDER[3].search_s, None)],
)
@threadless
async def test_top_tiers_use_the_champion_and_the_upload_counts_as_thinking_time(
    difficulty, limit_s, search_s, checkpoint
):
    game = WebGame(limit_s)
    response = await game.json(MOVE, BODY | {"difficulty": difficulty}, upload_s=0.25)
    assert (game.workers.task["deadline"], game.workers.checkpoint) == (100 + search_s, checkpoint)
    assert (response["thinking_time_ms"], response["detail"]) == (250, None)


@threadless
async def test_an_unplayable_position_gets_a_null_move_and_is_counted_and_logged(caplog):
    game = WebGame()
    game.workers.status = 400
    game.workers.result = {"message": "unknown phase", "code": ""}
    response = await game.json(MOVE, BODY)
    assert (response["move"], response["detail"]) == (None, "unknown phase")
    assert b"ringrift_serve_null_moves_total 1.0" in game.metrics.render()
    assert "unknown phase" in caplog.text


@threadless
async def test_the_champion_evaluates_positions():
    game = WebGame()
    game.workers.result = {"chances": [0.75, 0.25]}
    response = await game.json("POST /ai/evaluate_position", BODY)
    assert (response["engine_profile"], response["per_player"]["1"]["totalEval"]) == ("champion-aaaaaaaaaaaa", 25)
    assert game.workers.task["deadline"] == 100 + EVALUATION_TIER.search_s


@threadless
async def test_the_ladder_ignores_empty_filters_and_refuses_invalid_ones():
    game = WebGame()
    response = await game.json("GET /internal/ladder/health?board_type=hex8&difficulty=1&num_players=")
    assert [tier["num_players"] for tier in response["tiers"]] == [2, 3, 4]
    await game.error("GET /internal/ladder/health?difficulty=hard")


@threadless
async def test_invalid_bodies_are_explained():
    game = WebGame()
    assert "invalid fields" in await game.error(MOVE, {})
    assert "not valid JSON" in await game.error(MOVE, b"{")
    assert "MiB" in await game.error(MOVE, BODY, 413, content_length=BODY_BYTES_MAX + 1)


@pytest.mark.parametrize(
    ("anchor", "item"),
    [
        ('"markers": {', '"NUMBER":{"player":1},'),
        ('"collapsedSpaces": {', '"NUMBER":1,'),
        ('"moveHistory": [', '{"type":"NUMBER","player":1},'),
        ('"positions": [', '{"x":NUMBER,"y":0},'),
    ],
)
@threadless
async def test_an_oversized_field_is_refused_before_its_items_are_built(anchor, item):
    move = {"type": "process_line", "player": 1, "formedLines": [{"positions": []}]}
    body = json.dumps({"game_state": STATE | {"moveHistory": []}, "move": move})
    items = "".join(item.replace("NUMBER", str(number)) for number in range(300_000))
    content = body.replace(anchor, anchor + items.rstrip(",")).encode()
    tracemalloc.start()
    try:
        await WebGame().error("POST /rules/evaluate_move", content)
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak_bytes < 3 * len(content)


@threadless
async def test_a_long_history_changes_nothing():
    game = WebGame()
    state = STATE | {"moveHistory": [{"type": "place_ring", "player": 1, "id": "a" * 3000}] * 1000, "winner": None}
    await game.json(MOVE, BODY | {"game_state": state | {"history": ["a" * 1000] * 3000}, "seed": 7})
    long_task = game.workers.task
    await game.json(
        MOVE, BODY | {"game_state": state | {"moveHistory": [{"type": "place_ring", "player": 1}] * 1000}, "seed": 7}
    )
    assert long_task == game.workers.task


@threadless
async def test_large_bodies_share_a_memory_limit_that_never_blocks_small_ones(monkeypatch):
    enlarged = []
    monkeypatch.setattr(web_game, "enlarge_read_buffer", enlarged.append)
    monkeypatch.setattr(web_game, "UPLOADS_BYTES_MAX", BODY_BYTES_MAX)
    game = WebGame()
    chunked = asyncio.create_task(game.json(MOVE, BODY, content_length=None, upload_s=2))
    await asyncio.sleep(1)
    await game.error(MOVE, BODY, 503, content_length=GAME_BYTES_MAX + 1)
    await game.json(MOVE, BODY)
    await chunked
    await game.json(MOVE, BODY, content_length=GAME_BYTES_MAX + 1)
    assert len(enlarged) == 1


@pytest.mark.parametrize(("limit_s", "severity"), [(None, "warning"), (1.0, "info")])
@threadless
async def test_searches_that_are_cut_short_are_counted_and_raise_a_steady_condition(limit_s, severity):
    game = WebGame(limit_s)

    async def move(count, **result):
        game.workers.result = {"has_searched": True, **result}
        for _ in range(count):
            await game.json(MOVE, BODY)
        return [condition.severity for condition in game.overload.conditions()]

    assert await move(30) == []
    assert await move(10, is_search_cut_short=True) == [severity]
    assert await move(20) == [severity]
    assert await move(41) == []
    await move(1, is_check_cut_short=True)
    for line in ("searches_total 102", 'short_total{part="search"} 10', 'short_total{part="turn_check"} 1'):
        assert f"{line}.0".encode() in game.metrics.render()
