"""Who can be played against."""

import asyncio
import json
from types import SimpleNamespace

from aiohttp.test_utils import make_mocked_request

from managers.machine.node_folder import NodeFolder
from p2p.api.public.play import HumanPlayApi
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.ladder import RATED_PLAYERS
from ringrift_core.players.names import BUILT_IN_PLAYERS
from ringrift_core.registry import ModelRegistry
from tests.support.builders.champion_ratings import bundled_result, rate_champion
from tests.support.builders.cluster_state import GAME, digest, single_node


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
