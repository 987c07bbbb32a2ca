"""What a worker gets for a request for a move, and when its search is cancelled."""

import asyncio

import pytest

from p2p.api.public.moves import ai_move_handlers, cancel_on_disconnect, game_affinity_hash
from ringrift_core.serving.schemas import PositionRequest
from tests.support.builders.cluster_state import GAME, OTHER_GAME, A
from tests.support.nodes.direct_calls import DirectClient, FakeRequest
from tests.support.nodes.fake_move_workers import FakeMoveWorkers, OneChampion
from tests.support.system.threadless_loop import loop_time, threadless


@threadless
async def test_the_champions_net_is_sent_only_when_the_champion_plays():
    workers = FakeMoveWorkers()
    client = DirectClient(ai_move_handlers(workers, OneChampion()))
    await client.json("POST /move", {"game": GAME})
    assert (workers.task["player"]["sha256"], workers.checkpoint) == (A, OneChampion.file)
    await client.json("POST /move", {"game": GAME, "player": "expert"})
    assert workers.checkpoint is None
    await client.error("POST /move", {"game": OTHER_GAME, "player": "champion"}, 409)


@threadless
async def test_a_record_with_invalid_characters_is_refused():
    client = DirectClient(ai_move_handlers(FakeMoveWorkers(), OneChampion()))
    assert "invalid characters" in await client.error("POST /position", {"record": {"game": GAME, "plies": ["\ud800"]}})


@threadless
async def test_a_search_ends_soon_after_its_client_disconnects():
    request = FakeRequest("POST", "/move")
    asyncio.get_running_loop().call_later(1, setattr, request, "transport", None)
    with pytest.raises(ConnectionResetError):
        async with cancel_on_disconnect(request):
            await asyncio.sleep(10)
    assert 0.9 < loop_time() < 2


@threadless
async def test_another_timeout_is_passed_on_and_ends_the_watch_for_a_disconnect(caplog):
    with pytest.raises(TimeoutError):
        async with cancel_on_disconnect(FakeRequest("POST", "/move", transport=None)):
            raise TimeoutError
    await asyncio.sleep(1)
    assert caplog.text == ""


def test_a_game_keeps_its_worker_after_the_opening():
    opening, later, other = (
        game_affinity_hash(PositionRequest(game=GAME, plies=plies)) for plies in (["a"] * 20, ["a"] * 21, ["b"] * 20)
    )
    assert opening == later != other
