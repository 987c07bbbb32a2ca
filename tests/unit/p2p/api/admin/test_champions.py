"""What the handlers check and pass on before a promotion, a rollback or a distribution."""

from types import SimpleNamespace

import pytest

from managers.promotion.records import RollbackResult
from p2p.api.admin.champions import distribute_champion_handlers, promote_rollback_handlers
from p2p.api.leader_forwarder import FORWARDED_BY
from p2p.api.schemas.requests import DEFAULT_REASON
from ringrift_core.registry import RollbackThresholds
from tests.support.builders.cluster_state import GAME, A, B, C
from tests.support.nodes.direct_calls import DirectClient, FakeLeader
from tests.support.system.threadless_loop import threadless

DISTRIBUTE = "POST /admin/distribute-model"
HEX8 = {"board_type": "hex8", "num_players": 2}
FORMER = {"model_path": "former.pth", "force": True}


@pytest.fixture
def node(tmp_path):
    async def refuse_rollback(game, *_):
        return RollbackResult(model_id=game, success=False, failure_reason="the champion has changed")

    async def echo(promotion):
        return promotion

    leader = FakeLeader(tmp_path)
    leader.loop.force_promote(A, B)
    leader.intake.digests = {"former.pth": A, "new.pth": C}
    leader.promotion = SimpleNamespace(submit=echo)
    leader.rollback = SimpleNamespace(
        rollback_model=refuse_rollback, thresholds=RollbackThresholds(), should_rollback=lambda *_: (False, "")
    )
    return leader


@pytest.fixture
def client(node):
    return DirectClient(distribute_champion_handlers(node) | promote_rollback_handlers(node))


@threadless
async def test_a_former_champion_is_fetched_again_before_the_rollback(node, client):
    assert await client.error(DISTRIBUTE, FORMER, 409, headers={FORWARDED_BY: "peer"}) == "the champion has changed"
    assert (node.intake.sources, node.intake.registered) == ({"former.pth": "peer"}, ["former.pth"])


@threadless
async def test_a_strategy_is_stored_once_and_a_failure_to_store_it_is_reported(node, client):
    body = HEX8 | {"model_path": "former.pth", "force": True, "strategy": "broadcast"}
    await client.send(DISTRIBUTE, body)
    assert node.loop.learner().sync_override.strategy == "broadcast"
    node.refusal = "no quorum"
    assert "no quorum" not in await client.error(DISTRIBUTE, body, 409)
    assert "no quorum" in await client.error(DISTRIBUTE, body | {"strategy": "hybrid"}, 409)


@threadless
async def test_a_refused_distribution_names_the_file_and_the_champion(client):
    for half_a_game in ({"board_type": "hex8"}, {"num_players": 2}):
        message = await client.error(DISTRIBUTE, {"model_path": "former.pth", **half_a_game}, 409)
        assert message.startswith("former.pth has the digest")
        assert f"the champion of {GAME} is {B[:16]}" in message


@threadless
async def test_a_dry_run_needs_no_local_file_of_a_net_that_the_cluster_knows(client):
    await client.json("POST /admin/promote", HEX8 | {"model_path": "former.pth", "dry_run": True})
    await client.error("POST /admin/promote", HEX8 | {"model_path": "new.pth", "dry_run": True}, 404)


@threadless
async def test_only_a_forced_promotion_without_a_reason_gets_the_default_one(client):
    for force, reason, expected in [(True, " ", DEFAULT_REASON), (True, "a fix", "a fix"), (False, "", "")]:
        body = HEX8 | {"model_path": "new.pth", "force": force, "reason": reason}
        assert (await client.json("POST /admin/promote", body, 202))["reason"] == expected


@threadless
async def test_rollback_thresholds_are_read_from_the_query(client):
    route = f"GET /admin/rollback/{GAME}?elo_drop_threshold="
    assert (await client.json(route + "12"))["thresholds"]["elo_drop_threshold"] == 12
    assert "elo_drop_threshold" in await client.error(route + "steep")
