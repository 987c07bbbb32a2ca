"""What people are told about rented machines, and what they can order."""

import pytest
from pydantic import ValidationError

from managers.rental.cost_report import BudgetChangeRequest, apply_budget_request, build_cost_report, is_all_destroyed
from managers.rental.offer_ranking import MatchedOffer
from ringrift_core.config.rental_section import MachineRequest
from tests.unit.managers.rental.ledger_harness import HOUR, PLAN, WISH, LedgerHarness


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
