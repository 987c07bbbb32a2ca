"""Which game the live curves show."""

from p2p.api.public.learning_curves import curves_handlers
from tests.support.builders.cluster_state import GAME, OTHER_GAME
from tests.support.nodes.direct_calls import DirectClient, FakeLeader
from tests.support.system.threadless_loop import threadless


@threadless
async def test_the_curves_default_to_the_clusters_first_game(tmp_path):
    client = DirectClient(curves_handlers(FakeLeader(tmp_path)))
    assert (await client.json("GET /curves"))["game"] == GAME
    assert (await client.json(f"GET /curves?game={OTHER_GAME}"))["game"] == OTHER_GAME
