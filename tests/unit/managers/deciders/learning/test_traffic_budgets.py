"""Huge nets stay within their share of the bill and of the owner's link."""

import pytest

from managers.deciders.learning import traffic_budgets
from managers.deciders.learning.traffic_budgets import (
    affordable_helpers,
    estimate_net_transfer_bytes,
    helper_traffic_bytes,
    min_new_net_interval_s,
    run_backup_interval_s,
)
from tests.support.builders.cluster_state import GAME, OTHER_GAME, A, single_node
from tests.support.builders.large_nets import GAMES, HUGE_BYTES, RENTED, rented_cluster, train_huge
from tests.unit.managers.deciders.snapshots import make_job, make_learner, make_member, make_net, make_run, make_state


@pytest.mark.parametrize(("machines", "games"), [(10, (GAME,)), (100, (GAME,)), (24, GAMES)])
def test_nets_helpers_and_copies_cost_under_seven_percent(machines, games):
    cluster = rented_cluster(games, machines=machines)
    for game in games:
        cluster.enqueue_training(game)
    state, runs, sent = cluster.state, len(games), estimate_net_transfer_bytes(HUGE_BYTES)
    interval_s = min_new_net_interval_s(state, GAME)
    helpers = runs * affordable_helpers(state, HUGE_BYTES, interval_s, runs)
    bytes_s = ((machines + runs) * sent + helpers * helper_traffic_bytes(HUGE_BYTES)) / interval_s
    bytes_s += runs * HUGE_BYTES / run_backup_interval_s(state, RENTED[0], HUGE_BYTES)
    assert 2 * 0.01 * bytes_s * 3600 / 1e9 < 0.07 * 0.40 * machines
    assert 8 * runs * sent / interval_s < 25e6
    assert interval_s < 15 * 60


def test_own_machines_have_no_budget():
    cluster = single_node()
    train_huge(cluster, A, node="n1")
    assert (min_new_net_interval_s(cluster.state, GAME), affordable_helpers(cluster.state, HUGE_BYTES, 1, 1)) == (0, 7)


def rented_state(machines, *records):
    return make_state(make_member(), *(make_member(f"guest.aaaaaaa{number}") for number in range(machines)), *records)


def test_only_large_nets_are_sent_with_rounded_weights():
    assert [traffic_budgets.estimate_net_transfer_bytes(size) for size in (1000, 10**7)] == [850, 3_600_000]


@pytest.mark.parametrize(("machines", "runs", "helpers"), [(2, 1, 5), (2, 2, 2), (9, 1, 7)])
def test_the_runs_share_what_all_rented_machines_may_spend_on_helpers(machines, runs, helpers):
    """In five minutes each machine adds 30 MB to the budget, and a helper for this net takes 11.5 MB."""
    assert traffic_budgets.affordable_helpers(rented_state(machines), 10**6, 300, runs) == helpers


def test_a_run_on_a_rented_machine_is_copied_less_often():
    state = rented_state(5, make_job(make_run()), make_job(make_run()))
    assert [traffic_budgets.run_backup_interval_s(state, node, 10**7) for node in ("a", "guest.aaaaaaa0")] == [10, 200]


@pytest.mark.parametrize(
    ("node", "size_bytes", "installs"),
    [("a", 10**9, True), ("guest.aaaaaaa0", 10**9, False), ("guest.aaaaaaa0", 10**6, True)],
)
def test_rented_machines_install_only_small_champions(node, size_bytes, installs):
    state = rented_state(1, make_learner(make_net(size_bytes=size_bytes), champions=[A]))
    assert traffic_budgets.should_install_champions(state, node) == installs


def test_the_leader_gets_time_to_read_even_tiny_nets_of_every_game():
    state = rented_state(1, make_learner(make_net()), make_learner(make_net(), game=OTHER_GAME))
    assert traffic_budgets.min_new_net_interval_s(state, GAME) == 2 * traffic_budgets.LEADER_NET_S
