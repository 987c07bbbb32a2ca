"""Huge nets stay within their share of the bill and of the owner's link."""

import pytest

from managers.deciders.learning.traffic_budgets import (
    affordable_helpers,
    estimate_net_transfer_bytes,
    helper_traffic_bytes,
    min_new_net_interval_s,
    run_backup_interval_s,
)
from tests.support.builders.cluster_state import GAME, A, single_node
from tests.support.builders.large_nets import GAMES, HUGE_BYTES, RENTED, rented_cluster, train_huge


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
