"""What the summary says about money."""

import pytest

from managers.rental.ledger import GameUsage
from managers.rental.spending_history import SpendingHistory
from managers.rental.traffic_costs import TrafficCostMeter
from managers.report.summary.costs import record_game_usage, split_cost, summarize_cost
from managers.state.cluster_state import ClusterState
from managers.state.commands import TakeRole
from managers.state.records.members import RENTER
from tests.support.builders.cluster_state import GAME, OTHER_GAME, StateBuilder
from tests.unit.managers.rental.ledger_records import NOW, build_ledger, build_rental, plan_with

NO_BUDGET = plan_with(budget_dollars=0)


@pytest.mark.parametrize(
    ("ledger", "stage", "detail"),
    [
        (build_ledger(plan=NO_BUDGET), "none", "No machines were rented."),
        (
            build_ledger(plan=NO_BUDGET, past_dollars=1),
            "waiting",
            "Nothing is rented now. $0.00 of the budget is left.",
        ),
        (build_ledger(), "waiting", "Nothing is rented now. $10.00 of the budget is left."),
        (
            build_ledger(build_rental(traffic=TrafficCostMeter(dollars_per_hour=1.5))),
            "running",
            "Renting 1 machine at $2.00 per hour in total. $10.00 is left, enough for 5 hours at this rate.",
        ),
        (
            build_ledger(build_rental(), end_all_at=NOW),
            "ending",
            "on request. Releasing 1 machine at $0.50 per hour in total. $10.00 of the budget is left.",
        ),
        (
            build_ledger(exhausted_budget=10, past_dollars=9),
            "ended",
            "used up. The rest was a reserve for shutting down. Nothing is rented now.",
        ),
        (
            build_ledger(exhausted_budget=10, past_dollars=10),
            "ended",
            "used up. Nothing is rented now. $0.00 of the budget is left.",
        ),
    ],
)
def test_each_stage_says_what_is_rented_and_what_is_left(ledger, stage, detail):
    cost = summarize_cost(ClusterState(), ledger, SpendingHistory(), 0, NOW)
    assert (cost.stage, cost.dollars) == (stage, ledger.spent_dollars)
    assert cost.detail.endswith(detail)


@pytest.mark.parametrize(
    ("ledger", "spending", "dollars"),
    [
        (None, SpendingHistory(), None),
        (build_ledger(plan=NO_BUDGET), SpendingHistory(), None),
        (build_ledger(plan=NO_BUDGET, grant=1), SpendingHistory(), 0),
        (build_ledger(), SpendingHistory(), 0),
        (None, SpendingHistory().record("a", 1, 5).record("a", 4, 9), 3),
    ],
)
def test_a_node_without_a_copy_of_the_spending_does_not_claim_that_nothing_was_spent(ledger, spending, dollars):
    cluster = StateBuilder()
    cluster.join("b")
    cluster.do(TakeRole(role=RENTER, node="b", session=1, lease_s=60))
    assert summarize_cost(cluster.state, ledger, spending, 5, NOW).dollars == dollars


@pytest.mark.parametrize(("elapsed_s", "dollars"), [(0, []), (60, [0.5]), (3600, [1.0])])
def test_a_sample_of_the_jobs_stands_for_a_limited_time(elapsed_s, dollars):
    cluster = StateBuilder("guest.aaaaaaaa")
    cluster.start_selfplay()
    ledger = record_game_usage(build_ledger(build_rental("aaaaaaaa", offered=30)), cluster.state, NOW + elapsed_s)
    assert [usage.dollars[GAME] for usage in ledger.game_usage] == dollars
    assert record_game_usage(build_ledger(), cluster.state, NOW + elapsed_s).game_usage == ()


def test_a_full_record_merges_the_intervals_that_are_shortest_for_their_age(monkeypatch):
    monkeypatch.setattr("managers.report.summary.costs.USAGE_INTERVALS_MAX", 4)
    ledger = build_ledger(build_rental())
    for elapsed_s in (100, 110, 120, 121, 160):
        ledger = record_game_usage(ledger, ClusterState(), NOW + elapsed_s)
    assert [usage.end - NOW for usage in ledger.game_usage] == [100, 110, 121, 160]


def test_an_interval_counts_by_its_part_within_the_period():
    usage = (GameUsage(start=100, end=200, dollars={GAME: 4}), GameUsage(start=200, end=300, dollars={OTHER_GAME: 3}))
    assert split_cost(build_ledger(game_usage=usage), 8, since=175) == {GAME: 2, OTHER_GAME: 6}
    assert split_cost(build_ledger(game_usage=usage), 0, since=175) == {}
