"""Who can be played against."""

import asyncio
import json
from types import SimpleNamespace

import pytest
from aiohttp.test_utils import make_mocked_request

from managers.machine.node_folder import NodeFolder
from managers.serving.play_process import WorkerHttpResponse
from p2p.api.public.play import NET_SIMS, HumanPlayApi, LessonsReviewsApi
from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.ladder import RATED_PLAYERS
from ringrift_core.players.names import BUILT_IN_PLAYERS
from ringrift_core.registry import ModelRegistry
from tests.support.builders.champion_ratings import bundled_result, rate_champion
from tests.support.builders.cluster_state import GAME, digest, single_node
from tests.support.nodes.direct_calls import DirectClient, FakeLeader
from tests.support.system.threadless_loop import threadless


def test_a_measured_rating_does_not_put_random_above_the_other_built_in_players(monkeypatch):
    loop = single_node()
    loop.add_champion(digest(1), elo=1410.0)
    learner = loop.state.learner(GAME)
    random = {"sha256": BUILT_IN_PLAYERS["random"].sha256, "sims": None, "elo": 1065.0}
    learner = learner.model_copy(update={"ratings": (learner.ratings[0].model_copy(update=random),)})
    monkeypatch.setattr(type(loop.state), "learner", lambda *_: learner)
    monkeypatch.setattr("p2p.api.public.play.list_model_rows", lambda *_: ())
    node = SimpleNamespace(state=loop.state, registry=None)
    handler = HumanPlayApi(node, None, None).handlers["GET /play/players"]
    found = json.loads(asyncio.run(handler(make_mocked_request("GET", f"/play/players?game={GAME}"))).body.decode())
    players = {it["who"]: it for it in found["players"]}
    assert [players[who]["elo"] for who in BUILT_IN_PLAYERS] == [
        RATED_PLAYERS[GAME][who].elo for who in BUILT_IN_PLAYERS
    ]
    assert [who for who, it in players.items() if it["searches"]] == ["expert", "heuristic"]
    assert len(found["games"]) == 12


def test_only_an_elo_on_the_ladder_is_listed_beside_the_built_in_players(tmp_path):
    loop = single_node()

    def list_champion() -> dict:
        node = SimpleNamespace(state=loop.state, registry=ModelRegistry(tmp_path))
        handler = HumanPlayApi(node, None, None).handlers["GET /play/players"]
        response = asyncio.run(handler(make_mocked_request("GET", f"/play/players?game={GAME}")))
        return json.loads(response.text)["players"][0]

    loop.add_champion(digest(1), elo=2180.0)
    champion = list_champion()
    assert (champion["elo"], champion["old_scale_elo"], champion["vs_bundled"]) == (None, 2180, None)
    rate_champion(loop, vs_bundled=bundled_result(8), elo=1500.0, bound="upper")
    champion = list_champion()
    assert (champion["elo"], champion["elo_bound"], champion["vs_bundled"]["wins"]) == (1500, "upper", 8)


def test_a_weak_champion_gives_no_hints(tmp_path):
    loop = single_node()
    loop.add_champion(digest(1))
    folder = NodeFolder(tmp_path)
    path = folder.net(digest(1))
    path.parent.mkdir(parents=True)
    path.touch()
    for wins, expected in ((8, "expert"), (70, str(path))):
        rate_champion(loop, vs_bundled=bundled_result(wins))
        api = HumanPlayApi(SimpleNamespace(state=loop.state, folder=folder), None, None)
        assert asyncio.run(api._choose_hint_player(ConfigKey.parse(GAME))) == expected


class EchoingPlay(DirectClient):
    """The routes of a node whose play process responds with the arguments that it gets. It has stored no review."""

    def __init__(self, folder):
        self.node = FakeLeader(folder)
        self.node.intake.inputs = self
        super().__init__(HumanPlayApi(self.node, self, self).handlers | LessonsReviewsApi(self, self).handlers)

    async def request(self, action, **fields):
        status = 404 if action == "study" and "plies" not in fields else 200
        return WorkerHttpResponse(status, json.dumps(fields).encode())

    async def fetch_recording(self, game_id):
        winner = None if game_id == "live" else 1
        return json.dumps({"game": GAME, "winner": winner, "plies": [{"text": "a"}, {"text": "b"}]})

    async def fetch_net(self, _game, _sha256):
        raise StorageError("no holder")


def new_game(who="person", **search):
    return {"game": GAME, "seats": [{"who": who, **search}, {"who": "person"}]}


@pytest.mark.parametrize(
    ("who", "search", "expected"),
    [
        ("heuristic", {"sims": 8}, (8, None, True)),
        ("heuristic", {"seconds": 2}, (None, 2, True)),
        ("heuristic", {"sims": 0}, (None, None, False)),
        ("random", {"sims": 8}, (None, None, False)),
        ("expert", {}, (NET_SIMS, None, True)),
        ("expert", {"sims": 8}, (8, None, True)),
        ("expert", {"seconds": 2}, (None, 2, True)),
    ],
)
@threadless
async def test_only_nets_and_the_heuristic_take_a_search_limit(tmp_path, who, search, expected):
    seat = (await EchoingPlay(tmp_path).json("POST /play", new_game(who, **search)))["agents"][0]["row"]
    assert (seat["sims"], seat["seconds"], "search" in seat) == expected


@threadless
async def test_the_champion_plays_once_it_exists_and_its_file_is_here(tmp_path):
    play = EchoingPlay(tmp_path)
    assert "no champion yet" in await play.error("POST /play", new_game("champion"), 409)
    await play.error("POST /play", new_game("nobody"))
    play.node.loop.force_promote(digest(1))
    assert "no holder" in await play.error("POST /play", new_game("champion"), 503)
    path = play.node.store_net(digest(1))
    agent = (await play.json("POST /play", new_game("champion")))["agents"][0]
    assert (agent["who"], agent["row"]["name"]) == (str(path), "v1")
    assert (await play.json(f"GET /play/players?game={GAME}"))["players"][0]["who"] == "champion"
    assert "choose a game" in await play.error("GET /play/players")


@threadless
async def test_a_game_starts_from_a_recorded_position_of_the_same_configuration(tmp_path):
    play = EchoingPlay(tmp_path)
    body = new_game() | {"from": {"id": "g", "ply": 1}}
    assert (await play.json("POST /play", body))["plies"] == ["a"]
    assert "has 2 plies, not 3" in await play.error("POST /play", body | {"from": {"id": "g", "ply": 3}})
    assert "not of square8_2p" in await play.error("POST /play", body | {"game": "square8_2p"})
    assert "3 seats, not 2" in await play.error("POST /play", body | {"game": "hex8_3p"})


@threadless
async def test_only_a_finished_game_is_reviewed(tmp_path):
    play = EchoingPlay(tmp_path)
    assert (await play.json("POST /reviews/g"))["plies"] == ["a", "b"]
    assert "still being played" in await play.error("POST /puzzles/live", status=409)


@threadless
async def test_actions_without_options_refuse_them(tmp_path):
    for path in ("/reviews/g", "/play/g/undo"):
        await EchoingPlay(tmp_path).error(f"POST {path}", {"plies": 2})
