"""The documents' objects over HTTP: what they ask, and what they make of the answers."""

import asyncio
import json
import sys
from datetime import UTC, datetime

import pytest

import p2p.client
from managers.cluster.hardware_reports import OWN_VERSIONS
from managers.cluster.heartbeat_table import NodesSnapshot
from managers.promotion.records import PromotionResult
from managers.report.cluster_status import build_node_rows
from managers.report.node_status import StatusInputs, build_node_status
from managers.state.cluster_state import ClusterState
from managers.state.commands import Join
from managers.state.ports import BusyError
from p2p.api.schemas.responses import NodesResponse
from p2p.client import (
    NodeRefusal,
    PromotionController,
    RollbackManager,
    SyncPlanner,
    pipeline_actions,
    promotion_client,
)
from p2p.client.daemon_adapters import get_daemon_adapter
from p2p.client.daemons import UP, DaemonType, get_daemon_manager, get_loop_manager
from p2p.client.health import get_health_check_orchestrator
from ringrift_core.config.schema import Settings
from ringrift_core.errors import RingriftError, RulesError, StorageError
from ringrift_core.registry import RollbackEvent, Trigger
from tests.support.builders.cluster_state import single_node
from tests.support.nodes.recorded_node import RecordedNode

A, B = "a" * 64, "b" * 64
PASSED = PromotionResult(
    game="hex8_2p", promoted=True, passed=True, sha256=A, canonical_path="/m/canonical_hex8_2p.pth"
)
CHAMPION = {"sha256": A, "version": 1, "elo": None, "since": 5.0}
REQUEST = {"model_path": "x.pth", "board_type": "hex8", "num_players": 2}
TICKET = {"number": 3, "request": REQUEST, "progress": "waiting", "result": None, "error": ""}
DONE = {**TICKET, "progress": "done", "result": json.loads(PASSED.model_dump_json())}
WISH = ("models/my_model.pth", "hex8", 2, 50)
STATUS = json.loads(
    build_node_status(StatusInputs(ClusterState(), Settings(), 1.0, (), running=True)).model_dump_json()
)
MISSING = {"error": {"code": "not_found", "message": "this file does not exist", "details": []}}


@pytest.fixture(autouse=True)
def at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(promotion_client, "POLL_S", 0.0)
    monkeypatch.delenv("RINGRIFT_ADMIN_TOKEN", raising=False)


@pytest.fixture
def node(monkeypatch: pytest.MonkeyPatch):
    with RecordedNode({}) as node:
        monkeypatch.setenv("RINGRIFT_P2P_URL", node.url)
        yield node


# ---- promotion ----


def test_a_net_is_judged_by_a_request_whose_result_is_waited_for(node: RecordedNode):
    node.responses = {
        "POST /admin/promote": (202, TICKET), "GET /admin/promote/3": [{**TICKET, "progress": "working"}, DONE]
    }  # fmt: skip
    result = asyncio.run(PromotionController().evaluate_and_promote(*WISH))
    assert result == PASSED
    assert node.requests[0].body == {
        "model_path": "models/my_model.pth", "board_type": "hex8", "num_players": 2, "gauntlet_games": 50
    }  # fmt: skip
    assert [it.path for it in node.requests[1:]] == ["/admin/promote/3"] * 2


def test_an_evaluation_plays_here_and_promotes_nothing(node: RecordedNode, monkeypatch: pytest.MonkeyPatch):
    judged = PASSED.model_copy(update={"promoted": False, "dry_run": True})
    script = "import sys; print(sys.argv[1] if '--games' in sys.argv else sys.exit('no net'))"
    monkeypatch.setattr(pipeline_actions, "PROMOTE", (sys.executable, "-c", script, judged.model_dump_json()))
    done = asyncio.run(pipeline_actions.trigger_evaluation(*WISH))
    assert (done.success, done.result) == (True, judged)
    with pytest.raises(RingriftError, match="no net"):
        asyncio.run(pipeline_actions.trigger_evaluation(*WISH[:3]))
    assert node.requests == []


def test_a_forced_promotion_says_why(node: RecordedNode):
    node.responses = {"POST /admin/promote": (202, DONE)}
    assert asyncio.run(PromotionController.get_instance().force("x.pth", "hex8", 2, "a smoke test")) == PASSED
    assert {"force": True, "reason": "a smoke test"}.items() <= node.requests[0].body.items()


@pytest.mark.parametrize(
    ("answer", "error"),
    [
        ((404, MISSING), StorageError), ((409, MISSING), BusyError), ((400, MISSING), RulesError),
        ((401, MISSING), NodeRefusal),
    ],
)  # fmt: skip
def test_a_wish_that_is_refused_raises_what_it_raises_inside_a_node(node: RecordedNode, answer, error):
    node.responses = {"POST /admin/promote": answer}
    with pytest.raises(error, match="this file does not exist"):
        asyncio.run(PromotionController().evaluate_and_promote(*WISH))


def test_a_request_without_a_result_is_an_error_in_the_words_of_the_node(node: RecordedNode):
    node.responses = {"POST /admin/promote": (202, {**TICKET, "progress": "done", "error": "no net at all"})}
    with pytest.raises(RingriftError, match="no net at all"):
        asyncio.run(PromotionController().evaluate_and_promote(*WISH))


def test_the_last_evaluation_is_that_of_the_node(node: RecordedNode):
    answers = [{"requests": [], "last_evaluation": result} for result in (DONE["result"], None)]
    node.responses = {"GET /admin/promote": answers}
    assert PromotionController.get_instance().last_evaluation == PASSED
    assert PromotionController.get_instance().last_evaluation is None


def test_a_promotion_as_a_step_says_how_long_it_took(node: RecordedNode):
    node.responses = {"POST /admin/promote": (202, DONE)}
    times = iter([10.0, 12.5])
    action = asyncio.run(p2p.client.trigger_promotion("x.pth", "hex8", 2, monotonic=lambda: next(times)))
    assert (action.success, action.duration_seconds, action.error) == (True, 2.5, None)


def job(status: str, ended_at: float | None) -> dict[str, object]:
    return {
        "id": "training-7", "kind": "training", "game": "hex8_2p", "status": status, "node": None, "queued_at": 1,
        "started_at": None, "attempts": 1, "progress": "", "reason": "the disk is full", "cpu_s": None,
        "rss_bytes": None, "priority": 70, "cores": 1, "attempts_max": 3, "losses": 0, "fence": 1,
        "ended_at": ended_at, "spec": {}, "outcome": None, "history": [], "why": "",
    }  # fmt: skip


def test_a_training_as_a_step_waits_for_its_end(node: RecordedNode, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(pipeline_actions, "POLL_S", 0.0)
    node.responses = {
        "POST /admin/train": (202, {"job": "training-7"}),
        "GET /jobs/training-7": [job("running", None), job("succeeded", 5.0), job("failed", 9.0)],
    }
    done = asyncio.run(p2p.client.trigger_training("hex8", 2))
    assert (done.success, done.error, done.result.id) == (True, None, "training-7")
    assert node.requests[0].body == {"board_type": "hex8", "num_players": 2}
    failed = asyncio.run(p2p.client.trigger_training("hex8", 2))
    assert (failed.success, failed.error) == (False, "training-7 failed: the disk is full")


def test_a_sync_as_a_step_says_what_was_wrong(node: RecordedNode):
    answer = {"done": True, "files": 2, "nodes": ["b"], "problems": []}
    node.responses = {"POST /admin/sync": [answer, {**answer, "problems": ["no room"]}, {**answer, "done": False}]}
    results = [asyncio.run(p2p.client.trigger_data_sync("hex8", 2, iteration=1)) for _ in range(3)]
    assert [(it.success, it.error) for it in results] == [
        (True, None), (False, "no room"), (False, "the node is still fetching files"),
    ]  # fmt: skip


def test_the_plan_of_a_sync_is_that_of_the_node(node: RecordedNode):
    file = {"kind": "net", "game": "hex8_2p", "name": A, "size_bytes": None, "nodes": ["b"]}
    node.responses = {
        "GET /admin/sync": {"files": [file], "total": 1},
        "POST /admin/sync": {"done": True, "files": 1, "nodes": ["b"], "problems": []},
    }
    plan = SyncPlanner().generate_sync_plan({"whatever": "others hold"})
    assert [(it.name, it.nodes) for it in plan.files] == [(A, ("b",))]
    assert asyncio.run(SyncPlanner().execute_sync_plan(plan)).success


# ---- rollback ----


def test_a_champion_is_taken_back(node: RecordedNode):
    back = {"model_id": "square8_2p", "success": True, "from_version": 4, "to_version": 3, "reason": "Manual override"}
    node.responses = {"POST /admin/rollback": [back, (409, MISSING)]}
    result = RollbackManager().rollback_model("square8_2p", to_version=3, reason="Manual override")
    assert (result.success, result.to_version) == (True, 3)
    assert node.requests[0].body == {"model_id": "square8_2p", "to_version": 3, "reason": "Manual override"}
    refused = RollbackManager().rollback_model("square8_2p", reason="again")
    assert (refused.success, refused.failure_reason) == (False, "this file does not exist")


def test_the_history_of_rollbacks_is_that_of_one_model_or_of_all(node: RecordedNode):
    events = [
        RollbackEvent(
            model_id=game, from_version=2, from_sha256=A, to_version=1, to_sha256=B, reason="weak",
            trigger=Trigger.MANUAL, timestamp=datetime(2026, 1, day, tzinfo=UTC), success=True,
        )
        for day, game in ((3, "square8_2p"), (2, "hex8_2p"), (1, "square8_2p"))
    ]  # fmt: skip
    node.responses = {"GET /admin/rollback": {"rollbacks": [json.loads(event.model_dump_json()) for event in events]}}
    manager = RollbackManager()
    assert manager.get_rollback_history() == tuple(events)
    assert manager.get_rollback_history(model_id="square8_2p", limit=10) == (events[0], events[2])
    assert manager.get_rollback_history("square8_2p", 1) == (events[0],)


def test_whether_to_roll_back_and_baselines_are_matters_of_the_node(node: RecordedNode):
    node.responses = {
        "GET /admin/rollback/square8_2p": {"model_id": "square8_2p", "should_rollback": True, "reason": "weak"},
        "POST /admin/rollback/square8_2p/baseline": {"model_id": "square8_2p", "metrics": {"elo": 1850}},
    }
    assert RollbackManager().should_rollback("square8_2p") == (True, "weak")
    RollbackManager().set_baseline("square8_2p", {"elo": 1850})
    assert node.requests[-1].body == {"metrics": {"elo": 1850}}


def test_a_model_id_is_a_configuration(node: RecordedNode):
    for call in (RollbackManager().should_rollback, RollbackManager().rollback_model):
        with pytest.raises(RulesError):
            call("../admin/halt")
    assert node.requests == []


# ---- daemons, loops, health, distribution ----


def daemon(state: str) -> dict[str, object]:
    return {"state": state, "restarts": 1, "last_error": "", "critical": False, "stalled": False}


def test_daemons_are_started_stopped_and_asked_for(node: RecordedNode):
    states = {"JOB_REAPER": daemon("running"), "ROLLBACK": daemon("stopped"), "CURRICULUM": daemon("failed")}
    node.responses = {"GET /status": {**STATUS, "daemons": states}} | {
        f"POST /admin/daemons/{name}/{order}": {"name": name, **state}
        for name, state in states.items()
        for order in ("start", "stop", "restart")
    }
    manager = get_daemon_manager()
    assert asyncio.run(manager.start_all()) == ("ROLLBACK", "CURRICULUM")
    assert [it.path for it in node.requests[1:]] == ["/admin/daemons/ROLLBACK/start", "/admin/daemons/CURRICULUM/start"]
    asyncio.run(manager.stop(DaemonType.JOB_REAPER))
    asyncio.run(manager.restart("JOB_REAPER"))
    assert node.requests[-2].path == "/admin/daemons/JOB_REAPER/stop"
    assert manager.get_daemon_status(DaemonType.ROLLBACK).state == "stopped"
    assert set(manager.get_all_daemon_status()) == set(states)
    with pytest.raises(RulesError, match="choose one of CURRICULUM"):
        manager.get_daemon_status("NO_SUCH")
    with pytest.raises(RulesError):
        asyncio.run(manager.start("../halt"))


def test_auto_sync_is_the_daemon_that_brings_shards(node: RecordedNode):
    node.responses = {"POST /admin/daemons/SHARD_SYNC/restart": {"name": "SHARD_SYNC", **daemon("running")}}
    asyncio.run(get_daemon_manager().restart(DaemonType.AUTO_SYNC))
    assert len(node.requests) == 1


def test_an_adapter_starts_its_daemon_when_it_is_down(node: RecordedNode):
    states = [{**STATUS, "daemons": {"DISTILLATION": daemon(state)}} for state in ("running", "failed")]
    node.responses = {
        "GET /status": states, "POST /admin/daemons/DISTILLATION/start": {"name": "DISTILLATION", **daemon("running")}
    }  # fmt: skip
    adapter = get_daemon_adapter(DaemonType.DISTILLATION)
    assert adapter.role == "DISTILLATION_LEADER"
    assert [asyncio.run(adapter.check()) for _ in states] == [True, False]
    assert [it.path for it in node.requests] == ["/status", "/status", "/admin/daemons/DISTILLATION/start"]
    with pytest.raises(RulesError, match=r"exchange\.backup_folder"):
        asyncio.run(get_daemon_adapter(DaemonType.EXTERNAL_SYNC).run())
    with pytest.raises(RulesError, match="VAST_API_KEY"):
        asyncio.run(get_daemon_adapter(DaemonType.RENTER).run())
    assert get_daemon_adapter(DaemonType.JOB_REAPER).role == ""
    assert {"running", "backoff"} <= UP
    assert not {"stopped", "failed", "done", "abandoned"} & UP


def test_loops_are_asked_for_by_the_documents_names(node: RecordedNode):
    reaper = {"daemon": "JOB_REAPER", "interval_s": 60, "last_run_at": None, "state": "running"}
    node.responses = {"GET /status": {**STATUS, "loops": {"JobReaperLoop": reaper}}}
    assert get_loop_manager().get_loop_status("JobReaperLoop").interval_s == 60
    with pytest.raises(RulesError, match="choose one of JobReaperLoop"):
        get_loop_manager().get_loop_status("NoSuchLoop")


@pytest.mark.parametrize(
    ("answer", "status", "reasons"),
    [
        ((200, {"status": "ok"}), "healthy", ()),
        ((200, {"status": "ok", "degraded": ["CURRICULUM is failed"]}), "degraded", ("CURRICULUM is failed",)),
        ((200, {"status": "halted"}), "degraded", ("halted: not starting any jobs",)),
        ((503, {"status": "failing", "reasons": ["disk"], "degraded": ["x"]}), "unhealthy", ("disk", "x")),
    ],
)
def test_the_health_of_the_node_that_is_asked(node: RecordedNode, answer, status, reasons):
    node.responses = {"GET /health": (answer[0], {"node_id": "n1", "uptime_s": 5, **answer[1]})}
    health = asyncio.run(get_health_check_orchestrator().check_node_health("n1"))
    assert (health.node, health.status, health.reasons) == ("n1", status, reasons)


def test_of_other_nodes_it_is_known_what_gossip_tells(node: RecordedNode):
    cluster = single_node()
    for name in ("n2", "n3", "n5", "n6", "n7"):
        cluster.do(Join(node=name, session=1, cores=1))
    seen = NodesSnapshot(health={"n5": "ok", "n6": "degraded: paused", "n7": "failing: services"})
    nodes = NodesResponse(
        nodes=tuple(build_node_rows(cluster.state, "n1", {"n3": "silent for 60 s"}, OWN_VERSIONS, seen))
    )
    node.responses = {
        "GET /health": {"node_id": "n1", "status": "ok", "uptime_s": 5}, "GET /nodes": nodes.model_dump_json().encode()
    }  # fmt: skip
    checks = get_health_check_orchestrator()
    found = {name: asyncio.run(checks.check_node_health(name)) for name in ("n2", "n3", "n5", "n6", "n7")}
    assert {name: (it.status, it.reasons) for name, it in found.items()} == {
        "n2": ("unknown", ("alive; query that node directly for its health",)),
        "n3": ("unhealthy", ("not alive", "silent for 60 s")),
        "n5": ("healthy", ()),
        "n6": ("degraded", ("paused",)),
        "n7": ("unhealthy", ("services",)),
    }
    with pytest.raises(RulesError, match="not a node of this cluster"):
        asyncio.run(checks.check_node_health("n4"))


def test_where_the_champion_is_and_waiting_for_it(node: RecordedNode, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("p2p.client.cluster_status.CHECK_S", 0.0)
    half = {
        **STATUS, "node_id": "n1", "alive_peers": ["n2"], "champions": {"hex8_2p": CHAMPION},
        "model_distribution": {A: {"nodes": ["n1"], "missing": ["n2"]}},
    }  # fmt: skip
    whole = {**half, "model_distribution": {A: {"nodes": ["n1", "n2"], "missing": []}}}
    node.responses = {"GET /status": [half, half, whole]}
    assert p2p.client.check_model_availability("canonical_hex8_2p.pth") == {"n1": True, "n2": False}
    asyncio.run(p2p.client.wait_for_model_distribution("canonical_hex8_2p.pth", timeout=300))
    assert len(node.requests) == 3
    half["model_distribution"][A]["awaited"] = {"n2": {"share": 0.4, "problem": ""}}
    node.responses = {"GET /status": half}
    times = iter([0.0, 301.0])
    with pytest.raises(TimeoutError, match=r"missing on n2 \(40% downloaded\)"):
        asyncio.run(
            p2p.client.wait_for_model_distribution("models/canonical_hex8_2p.pth", monotonic=lambda: next(times))
        )


def test_a_dead_node_is_not_waited_for(node: RecordedNode):
    where = {A: {"nodes": ["n1", "n2"], "missing": ["n3"]}}
    node.responses = {
        "GET /status": {
            **STATUS, "node_id": "n1", "alive_peers": ["n2"], "champions": {"hex8_2p": CHAMPION},
            "model_distribution": where,
        }
    }  # fmt: skip
    asyncio.run(p2p.client.wait_for_model_distribution("canonical_hex8_2p.pth", timeout=0))
    assert p2p.client.check_model_availability("canonical_hex8_2p.pth")["n3"] is False


def test_without_a_champion_nothing_is_anywhere(node: RecordedNode):
    node.responses = {"GET /status": STATUS}
    for model, words in (("canonical_hex8_2p.pth", "no champion"), ("my_model.pth", "not a production net")):
        with pytest.raises(RulesError, match=words):
            p2p.client.check_model_availability(model)


def test_the_status_comes_as_it_is(node: RecordedNode):
    node.responses = {"GET /status": {"node_id": "n1", "jobs": []}}
    assert p2p.client.status() == {"node_id": "n1", "jobs": []}
