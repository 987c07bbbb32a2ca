"""The managers of P2POrchestrator, against canned responses."""

from types import SimpleNamespace

import pytest

from managers.promotion.request_tickets import ticket_number
from p2p.api.schemas.responses import JobResponse
from p2p.client import orchestrator, promotion
from p2p.client.orchestrator import P2POrchestrator
from p2p.transport.client.errors import NodeRefusal
from ringrift_core.errors import InvalidArgumentError, RingriftError
from tests.support.builders.cluster_state import GAME, A
from tests.support.nodes.scripted_client import ScriptedClient, job_response

HEX8 = {"board_type": "hex8", "num_players": 2}
TRAINED = job_response(ended_at=2, outcome={"candidate": A})
TICKET = f"GET /admin/promote/{ticket_number(A)}"


@pytest.fixture
def node(monkeypatch):
    node = ScriptedClient()
    monkeypatch.setattr(orchestrator, "time", node)
    for module in (orchestrator, promotion):
        monkeypatch.setattr(module, "node_http", lambda: node)
    return node


def ticket(remark, **fields):
    result = {"game": GAME, "promoted": False, "remark": remark, **fields}
    return {"number": 1, "request": {"model_path": "a.pth", **HEX8}, "progress": "done", "result": result}


def test_a_node_and_a_game_can_be_named_in_several_ways(node):
    node.responses["POST /admin/selfplay"] = [{"job": "j1"}]
    manager = P2POrchestrator().job_manager
    for target, config in [
        ("n1", GAME),
        ({"node_id": "n1"}, HEX8),
        (SimpleNamespace(node_id="n1"), {"config_key": GAME}),
    ]:
        assert manager.run_gpu_selfplay_job(target, config) == "j1"
        assert node.requests[-1][1] == HEX8 | {"node": "n1"}
    for target in ("", 7):
        with pytest.raises(InvalidArgumentError, match="not a node"):
            manager.run_gpu_selfplay_job(target, GAME)


@pytest.mark.parametrize(
    ("response", "error", "waited_s"),
    [
        (job_response(), TimeoutError, 3),
        (NodeRefusal("unknown", 404), NodeRefusal, orchestrator.REPLICATION_S),
        (NodeRefusal("forbidden", 403), NodeRefusal, 0),
    ],
)
def test_waiting_for_a_job_is_limited(node, response, error, waited_s):
    node.responses["GET /jobs/j1"] = [response]
    with pytest.raises(error):
        P2POrchestrator().job_manager.wait_for_job("j1", timeout=3)
    assert node.slept_s == waited_s


@pytest.mark.parametrize(
    ("job", "earlier", "expected"),
    [
        ("j1", ticket("earlier", promoted=True), "earlier"),
        (JobResponse(**TRAINED), ticket("earlier", win_rates={"heuristic": 0.2}), "earlier"),
        (SimpleNamespace(job_id="j1"), ticket("earlier"), "new"),
        ("j1", ticket("earlier") | {"result": None}, "new"),
        ("j1", NodeRefusal("unknown", 404), "new"),
    ],
)
def test_a_trained_net_plays_a_gauntlet_unless_it_has_a_verdict(node, job, earlier, expected):
    node.responses = {
        "GET /jobs/j1": [job_response(), job_response(), TRAINED],
        TICKET: [earlier],
        "POST /admin/promote": [ticket("new")],
    }
    assert P2POrchestrator().training_coordinator.handle_training_completion(job).remark == expected


@pytest.mark.parametrize(
    ("job_id", "job", "message"),
    [
        (None, TRAINED, "no job_id"),
        ("j1", TRAINED | {"kind": "selfplay"}, "not a training job"),
        ("j1", job_response(ended_at=2), "without a net"),
        ("j1", TRAINED, "forbidden"),
    ],
)
def test_a_training_job_that_cannot_lead_to_a_gauntlet_is_explained(node, job_id, job, message):
    node.responses = {"GET /jobs/j1": [job], TICKET: [NodeRefusal("forbidden", 403)]}
    with pytest.raises(RingriftError, match=message):
        P2POrchestrator().training_coordinator.handle_training_completion(SimpleNamespace(job_id=job_id))


def test_the_best_node_and_the_plans_come_from_the_leaders_ranking(node):
    fit = {"node_id": "n1", "score": 1, "parts": {}, "unfit": "", "next_config": GAME, "gpu_jobs": 1, "cpu_jobs": 3}
    unfit = fit | {"node_id": "n2", "unfit": "draining", "next_config": None}
    node.responses["GET /admin/scheduling"] = [{"nodes": [fit, unfit]}]
    managers = P2POrchestrator()
    assert managers.node_selector.select_best_node("training", GAME) == "n1"
    assert node.requests[0][0].endswith(f"?kind=training&game={GAME}")
    assert [managers.selfplay_scheduler.pick_weighted_config(name) for name in (None, "n2")] == [GAME, None]
    with pytest.raises(InvalidArgumentError, match="unknown node n3"):
        managers.selfplay_scheduler.get_hybrid_job_targets("n3")


def test_the_state_is_saved_as_the_node_sends_it(node, tmp_path):
    node.responses["GET /admin/state"] = [b'{"seq": 7}']
    assert P2POrchestrator().state_manager.save_state(tmp_path / "state.json").read_bytes() == b'{"seq": 7}'
