"""`ringrift voters`: a repair is explained, confirmed, and followed by the next steps."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from tests.unit.cli.harness import URL

REPAIR = "p2p.membership.repair"
PLAN = SimpleNamespace(node="gpu-1", summary_lines=lambda: ["the plan"])


@pytest.mark.parametrize("option", [f"--url {URL}", "--data-dir other"])
def test_a_misplaced_option_does_not_repair_the_current_folder(cli, option):
    assert "put options after leave" in cli(f"voters {option} leave --yes", 2).stderr


def test_a_recovery_says_what_to_do_with_this_node_and_the_others(cli, stub, tmp_path):
    stub(f"{REPAIR}.quorum_recovery.lock_and_plan_recovery", nullcontext(PLAN))
    stub(f"{REPAIR}.quorum_recovery.recover_as_new_cluster", SimpleNamespace(cluster_id="abc", archived="old"))
    plan, result, start, others = cli("voters recover --yes").stdout.splitlines()
    assert plan == "the plan"
    assert "new cluster abc" in result
    assert f"--data-dir {tmp_path}" in start
    assert "voters leave" in others


def test_leaving_says_where_the_old_log_is(cli, stub):
    stub(f"{REPAIR}.leave_cluster.lock_and_plan_leave", nullcontext(PLAN))
    stub(f"{REPAIR}.leave_cluster.leave_cluster", "old")
    plan, result, log = cli("voters leave --yes").stdout.splitlines()
    assert (plan, log) == ("the plan", "its old log is kept in old")
    assert "has left its cluster" in result


def test_in_a_terminal_an_id_is_forgotten_only_with_confirmation(cli, stub):
    adopted = SimpleNamespace(adoption=SimpleNamespace(cluster_id="abc", proposer="gpu-2"))
    stub(f"{REPAIR}.leave_cluster.lock_adopted_id", nullcontext(adopted))
    forgotten = stub(f"{REPAIR}.leave_cluster.forget_cluster_id")
    stub("p2p.cli.node_commands.voters._has_terminal", True)
    stub("typer.prompt", "no")
    assert "proposed by gpu-2" in cli("voters forget-id", 2).stdout
    assert "has forgotten the cluster id abc" in cli("voters forget-id --yes").stdout
    assert len(forgotten) == 1
