"""What `rent --budget` allows, and when it is renewed."""

import pytest
from pydantic import ValidationError

from managers.rental import plan_edits
from managers.rental.cost_report import BudgetChangeRequest, apply_budget_request
from managers.rental.ledger import Ledger, RentalEndCause
from managers.rental.plan_edits import apply_plan_for_rent, close_rental, describe_plan_values, plan_for_budget
from ringrift_core.config.rental_section import RentalPlan
from ringrift_core.config.schema import Settings
from tests.unit.managers.rental.ledger_harness import HOUR, PLAN, WISH, LedgerHarness
from tests.unit.managers.rental.ledger_records import build_ledger

EMPTY = Ledger(cluster="0123abcd", node="a")


def start(ledger, dollars, **file):
    return plan_edits.apply_budget_at_start(ledger, dollars, RentalPlan(**file), ["vast"], 1.0)


def request(ledger, now=1.0, **body):
    return apply_budget_request(ledger, BudgetChangeRequest(**body), now, ["vast"])


def spend(ledger, dollars):
    return ledger.model_copy(update={"past_dollars": ledger.past_dollars + dollars})


@pytest.mark.parametrize("dollars", [1, 50, 500])
@pytest.mark.parametrize("price", [0.25, 0.4, 1.0])
def test_the_limits_allow_two_machines_and_spending_the_budget_in_seven_hours(dollars, price):
    plan = plan_edits.plan_for_budget(dollars, ["vast"])
    machines = min(plan.max_nodes, plan.max_dollars_per_hour // price)
    assert machines >= 2
    assert 7 * machines * price >= dollars


def test_only_another_amount_or_ctrl_c_makes_a_start_renew_the_budget():
    ledger = spend(start(EMPTY, 50), 30)
    assert start(ledger, 50).unspent_dollars == 20
    assert start(ledger, 40).unspent_dollars == 40
    renewed = start(plan_edits.close_rental(ledger, 1.0), 50)
    assert (renewed.unspent_dollars, renewed.end) == (50, None)
    assert start(spend(renewed, 1), 50).unspent_dollars == 49


def test_a_restart_keeps_what_was_requested_of_the_running_node():
    ledger = spend(request(start(EMPTY, 50), allow_dollars=5, request_id="x"), 1)
    assert start(ledger, 50).unspent_dollars == start(ledger, 5).unspent_dollars == 4
    assert start(request(ledger, end_all=True), 50).end_all_at


def test_a_repeated_request_changes_nothing():
    ledger = request(spend(request(EMPTY, allow_dollars=50, request_id="x"), 30), end_all=True)
    assert request(ledger, allow_dollars=50, request_id="x") == ledger
    assert request(ledger, allow_dollars=50, request_id="y").unspent_dollars == 50


def test_earlier_costs_do_not_count_against_a_new_amount():
    harness = LedgerHarness()
    harness.join("aa")
    assert request(harness.ledger, harness.now + HOUR, allow_dollars=5, request_id="x").plan.budget_dollars == 5.5


def test_limits_follow_each_new_amount_unless_a_user_has_set_them():
    plan = start(start(EMPTY, 50, max_nodes=8, machines=(WISH,)), 500).plan
    hourly_limit = plan_edits.plan_for_budget(500, []).max_dollars_per_hour
    assert plan == RentalPlan(machines=(WISH,), max_nodes=8, max_dollars_per_hour=hourly_limit, budget_dollars=500)


def test_a_plan_file_resumes_an_ended_rental_only_after_an_edit_or_ctrl_c():
    ended = plan_edits.apply_plan_for_rent(EMPTY, PLAN).with_end(RentalEndCause.NO_GAINS, "no gains", 1.0)
    assert plan_edits.apply_plan_for_rent(ended, PLAN).end is not None
    assert plan_edits.apply_plan_for_rent(ended, RentalPlan(budget_dollars=99)).end is None
    assert plan_edits.apply_plan_for_rent(plan_edits.close_rental(ended, 2.0), PLAN).end is None


@pytest.mark.parametrize(
    "change",
    [
        {"allow_dollars": 0},
        {"allow_dollars": float("nan")},
        {"request_id": None},
        {"end_all": True},
        {"budget_dollars": 9},
    ],
)
def test_an_ambiguous_request_is_refused(change):
    with pytest.raises(ValidationError):
        BudgetChangeRequest(**{"allow_dollars": 5, "request_id": "x", **change})


def test_dollars_are_described_to_the_cent():
    plan = RentalPlan(budget_dollars=50.0142796504762)
    assert describe_plan_values(plan, ["budget_dollars"]) == "rental.budget_dollars = 50.01"


def test_the_chosen_disks_hold_the_installation_and_the_default_quotas():
    settings = Settings()
    installation_gb = 8
    needed_gb = installation_gb + settings.exchange.shards_gb + settings.exchange.nets_gb + settings.node.disk_floor_gb
    assert min(request.disk_gb for request in plan_edits.plan_for_budget(50, ["vast"]).machines) >= needed_gb


@pytest.mark.parametrize(("dollars", "hourly", "machines"), [(1, 2, 10), (50, 10, 50), (100_000, 300, 300)])
def test_the_limits_keep_a_budget_from_being_spent_at_once(dollars, hourly, machines):
    chosen = plan_for_budget(dollars, ["vast"])
    assert (chosen.max_dollars_per_hour, chosen.max_nodes) == (hourly, machines)


def test_rent_without_a_plan_resumes_after_ctrl_c():
    assert apply_plan_for_rent(close_rental(build_ledger(), 1), RentalPlan()).end is None
