"""The rows about nodes, ratings and promotions in a status."""

import pytest

from managers.cluster.hardware_reports import OWN_VERSIONS
from managers.cluster.heartbeat_table import NodesSnapshot
from managers.report.cluster_status import build_elo_status, build_node_rows, gate_thresholds, next_promotable_net
from managers.runtime.unschedulable_reasons import (
    DISK_PRESSURE,
    unschedulable_condition,
)
from managers.state.records.learners import NetStatus
from tests.support.builders.cluster_state import GAME_OF_THREE, A, B, C
from tests.support.builders.settings import build_settings
from tests.unit.managers.deciders.snapshots import make_learner, make_member, make_net, make_rating, make_state


@pytest.mark.parametrize(("against", "blocked", "expected"), [(A, {}, B), (None, {}, C), (A, {B: "rolled back"}, C)])
def test_a_valid_pass_comes_before_a_newer_candidate(against, blocked, expected):
    learner = make_learner(
        make_net(B, status=NetStatus.PASSED, against=against), make_net(C), champions=[A], blocked=blocked
    )
    assert next_promotable_net(learner) == expected


def test_the_best_elo_may_belong_to_a_former_champion():
    elo = build_elo_status(make_learner(champions=[A, B], ladder_ratings={A: make_rating(1500), B: make_rating(1400)}))
    assert (elo.champion, elo.best) == (1400, 1500)


def test_an_even_result_among_three_players_is_a_third():
    assert gate_thresholds(build_settings(), GAME_OF_THREE)["previous"] == pytest.approx(1 / 3)


def test_a_node_knows_its_own_versions_and_gives_a_reason_code_only_while_it_applies():
    seen = NodesSnapshot(unfit={"b": unschedulable_condition(DISK_PRESSURE, "full")})
    rows = build_node_rows(make_state(make_member(), make_member("b")), "a", {}, OWN_VERSIONS, seen)
    assert [(row.versions, row.unfit_reason) for row in rows] == [(OWN_VERSIONS, ""), (None, "DiskPressure")]
