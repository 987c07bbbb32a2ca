"""A run drops the helpers that fail or hold it up, and continues with the others."""

import pytest

from p2p.training import helper_team
from p2p.training.helper_team import POLL_S, HelperTeam
from p2p.training.protocol import WeightsRef
from ringrift_core.training.diloco_files import CLOSED_FILE, START_FILE, RoundDeliveries, RoundHeader
from tests.support.builders.cluster_state import OTHER_GAME
from tests.support.nodes.exchange_node import fake_file
from tests.support.nodes.shared_runs import helper_task, start_helper, start_shared_run


def start_team(node, engine="diloco"):
    run = start_shared_run(node, "a")
    helpers = {name: start_helper(node, run, name, engine=engine) for name in node.state.members if name != "a"}
    team = HelperTeam(node.files, run, "nano")
    team.folder.mkdir(parents=True)
    node.start(team.run())
    return team, helpers


def list_dropped(node):
    node.advance(2 * POLL_S)
    return {job.node: job.reason.partition(": ")[2] for job in node.state.jobs.finished.values()}


def take_deliveries(team):
    path = team.folder / CLOSED_FILE
    deliveries = RoundDeliveries.model_validate_json(path.read_bytes())
    path.unlink()
    return deliveries.helpers, {name: delta.read_bytes() for name, delta in deliveries.changes.items()}


@pytest.mark.parametrize(("allowed_s", "deadline_s"), [(1, 11), (4, 12)])
def test_the_first_delta_sets_the_deadline_of_a_round(build_node, allowed_s, deadline_s):
    node = build_node("a", "fast", "slow", "late", "broken")
    node.advance(100)
    team, _ = start_team(node)
    assert take_deliveries(team) == (4, {})
    for name, took_s in [("fast", 3), ("slow", deadline_s - 0.5), ("late", deadline_s + 0.5)]:
        delta = fake_file("weights", name.encode())
        node.peers[name].hold(delta)
        node.peers[name].routes[f"POST /cluster/runs/{team.job.id}/rounds"] = WeightsRef(sha256=delta.sha256)
        node.peers[name].delay_s = took_s / 3  # the round, the chunk list and the file
    header = RoundHeader(step=0, steps=1, seconds=allowed_s, learning_rate=0)
    (team.folder / START_FILE).write_text(header.model_dump_json())
    team.on_run_report({"event": "round"})
    node.advance(deadline_s)
    dropped = list_dropped(node)
    assert "not_found" in dropped.pop("broken")
    assert dropped == {"late": "its change did not arrive in time"}
    assert take_deliveries(team) == (2, {"fast": b"fast", "slow": b"slow"})
    assert len(node.peers["fast"].requests) == 3, "the next round waits for the run"


def test_helpers_that_the_run_reports_fail_with_the_first_reason(build_node):
    node = build_node("a", "b", "c", "d")
    team, helpers = start_team(node)
    team.on_run_report({"event": "rejected", "helper": "b", "reason": "not finite"})
    for name in "bc":
        team.on_run_report({"event": "helper_dropped", "job": helpers[name].id, "reason": "gone"})
    assert list_dropped(node) == {"b": "not finite", "c": "gone"}


def test_a_helper_that_never_starts_is_dropped_and_only_ready_diloco_helpers_get_rounds(build_node, monkeypatch):
    monkeypatch.setattr(helper_team, "READY_S", 3)
    node = build_node("a", "b")
    team, _ = start_team(node, "ddp")
    node.cluster.lease(node.cluster.enqueue(helper_task(team.job, rank=9)), "c")
    start_helper(node, start_shared_run(node, "b", OTHER_GAME), "d")
    node.advance(2)
    assert list_dropped(node) == {}
    node.advance(1)
    assert list_dropped(node) == {"c": "the helper was not ready within 3 s"}
    assert not (team.folder / CLOSED_FILE).exists()


def test_a_slow_group_of_automatic_size_is_disbanded(build_node):
    node = build_node("a", "b", training={"machines": "auto"})
    team, helpers = start_team(node, "ddp")
    team.on_run_report({"event": "slow_group", "relative_speed": 0.8})
    assert "at 80% of the speed" in list_dropped(node)["b"]
    assert node.cluster.job(helpers["b"].id).cause == "slow_group"


def test_a_slow_group_of_a_chosen_size_is_reported_until_it_changes(build_node, caplog):
    node = build_node("a", "b", training={"machines": 2})
    team, _ = start_team(node, "ddp")
    team.on_run_report({"event": "group", "machines": 2})
    team.on_run_report({"event": "slow_group"})
    assert len(team.conditions) == 1
    assert not list_dropped(node)
    caplog.clear()
    team.on_run_report({"event": "group"})
    assert not team.conditions
    assert [record.levelname for record in caplog.records] == ["WARNING"], "the group has shrunk"
