"""What people are told about rented machines, and what they can order."""

import pytest
from pydantic import ValidationError

from managers.rental.cost_report import (
    BudgetChangeRequest,
    apply_budget_request,
    build_cost_report,
    build_stored_cost_report,
    is_all_destroyed,
)
from managers.rental.ledger import AccountStatus
from managers.rental.offer_ranking import MatchedOffer
from ringrift_core.config.rental_section import MachineRequest
from tests.unit.managers.rental.ledger_harness import HOUR, PLAN, WISH, LedgerHarness
from tests.unit.managers.rental.ledger_records import NOW, build_ledger, build_proof, build_rental


def test_an_order_changes_what_it_names_and_ends_an_earlier_end():
    ledger = apply_budget_request(LedgerHarness().ledger, BudgetChangeRequest(end_all=True), now=5.0)
    assert (ledger.end_all_at, ledger.plan) == (5.0, PLAN)
    wish = MachineRequest(provider="runpod")
    ledger = apply_budget_request(ledger, BudgetChangeRequest(budget_dollars=50.0, machines=(wish,)), now=6.0)
    assert ledger.plan == PLAN.model_copy(update={"budget_dollars": 50.0, "machines": (wish,)})
    assert ledger.end_all_at == 0
    with pytest.raises(ValidationError):
        apply_budget_request(ledger, BudgetChangeRequest(max_nodes=1_000_000), now=7.0)


def test_games_and_elo_are_divided_by_the_money_that_their_kind_has_cost():
    it = LedgerHarness()
    it.join("aa")
    it.later(HOUR)
    it.list("aa")
    it.look(aa=1000)
    ledger = it.ledger.model_copy(update={"rented_elo": 100.0})
    costs = build_cost_report(ledger, "", [], it.now, nothing_left=False)
    [kind] = costs.kinds
    assert (kind.games, kind.hours) == (1000, 1.0)
    assert kind.games_per_dollar == pytest.approx(2000)
    assert kind.elo_per_dollar == pytest.approx(200)
    assert costs.lasts_h == pytest.approx(19.0)
    assert costs.dollars_per_day == pytest.approx(12.0)


def test_nothing_is_left_when_lists_since_the_latest_ledger_prove_it():
    it = LedgerHarness()
    it.ledger = it.ledger.model_copy(update={"trusted_from": it.now + 100})
    found = []
    for _ in range(4):
        it.list()
        found.append(is_all_destroyed(it.ledger, ["vast"], 60.0))
        it.later(60)
    assert found == [False, False, False, True]
    assert not is_all_destroyed(it.ledger, ["vast", "runpod"], 60.0)


def test_a_dry_run_says_what_it_would_rent():
    it = LedgerHarness()
    costs = build_cost_report(it.ledger, "no budget", [MatchedOffer(WISH, it.offer(0.25))], it.now, nothing_left=False)
    assert costs.would_rent == ("RTX 4090 at vast: 0.250 dollars per hour",)


def test_a_trial_needs_an_amount_and_repeats_the_proof():
    with pytest.raises(ValidationError, match="trial needs"):
        BudgetChangeRequest(trial=True)
    request = BudgetChangeRequest(trial=True, allow_dollars=2, request_id="r")
    ledger = apply_budget_request(build_ledger(proofs={"vast": build_proof(5)}), request, NOW)
    assert (ledger.is_trial, ledger.proofs) == (True, {})


@pytest.mark.parametrize(("rentals", "clean_since"), [([build_rental(phase="requested")], 1), ([], 0)])
def test_something_is_left_while_the_ledger_or_a_list_has_a_machine(rentals, clean_since):
    ledger = build_ledger(*rentals, accounts={"vast": AccountStatus(listed_at=NOW, clean_since=clean_since)})
    assert not is_all_destroyed(ledger, ["vast"], 60)


def test_only_accounts_with_an_error_are_listed():
    accounts = {"a": AccountStatus(trouble="bad key"), "b": AccountStatus(closed="no credit"), "c": AccountStatus()}
    assert build_stored_cost_report(build_ledger(accounts=accounts)).troubles == ("a: bad key", "b: no credit")


@pytest.mark.parametrize("fields", [{"dollars": 1}, {"games": 5}])
def test_elo_per_dollar_needs_both_games_and_a_cost(fields):
    assert build_stored_cost_report(build_ledger(build_rental(**fields))).kinds[0].elo_per_dollar is None
