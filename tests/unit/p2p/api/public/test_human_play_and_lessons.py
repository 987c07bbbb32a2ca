"""Who can be played against."""

import asyncio
import json
from types import SimpleNamespace

from aiohttp.test_utils import make_mocked_request

from p2p.api.public.human_play_and_lessons import HumanPlayApi
from ringrift_core.players.names import BUILT_IN_PLAYERS
from tests.support.builders.cluster_state import GAME, digest, single_node


def test_a_measured_rating_does_not_put_random_above_the_other_built_in_players(monkeypatch):
    loop = single_node()
    loop.add_champion(digest(1), elo=1410.0)
    learner = loop.state.learner(GAME)
    random = {"sha256": BUILT_IN_PLAYERS["random"].sha256, "sims": None, "elo": 1065.0}
    learner = learner.model_copy(update={"ratings": (learner.ratings[0].model_copy(update=random),)})
    monkeypatch.setattr(type(loop.state), "learner", lambda *_: learner)
    monkeypatch.setattr("p2p.api.public.human_play_and_lessons.list_model_rows", lambda *_: ())
    node = SimpleNamespace(state=loop.state, registry=None)
    handler = HumanPlayApi(node, None, None).handlers["GET /play/players"]
    found = json.loads(asyncio.run(handler(make_mocked_request("GET", f"/play/players?game={GAME}"))).body.decode())
    players = {it["who"]: it for it in found["players"]}
    assert [players[who]["elo"] for who in BUILT_IN_PLAYERS] == [it.elo for it in BUILT_IN_PLAYERS.values()]
    assert [who for who, it in players.items() if it["searches"]] == ["expert", "heuristic"]
    assert len(found["games"]) == 12
