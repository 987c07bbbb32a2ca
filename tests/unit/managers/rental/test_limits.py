"""Machines are given back when the money or the plan wants it."""

from managers.rental.ledger import RentalPhase
from managers.rental.provider import MachineStatus
from tests.unit.managers.rental.ledger_harness import HOUR, PLAN, LedgerHarness


def with_plan(it: LedgerHarness, **changes) -> None:
    it.ledger = it.ledger.model_copy(update={"plan": PLAN.model_copy(update=changes)})


def test_machines_drain_while_there_is_money_for_it_and_end_before_it_is_gone():
    it = LedgerHarness()
    names = [it.join("aa"), it.join("bb")]  # together one dollar per hour: 10 minutes to drain, 10 to end
    for budget, phase in ((0.34, RentalPhase.JOINED), (0.32, RentalPhase.DRAINING), (0.16, RentalPhase.ENDING)):
        with_plan(it, budget_dollars=budget)
        it.look(aa=0, bb=0)
        assert {it.phase(name) for name in names} == {phase}


def test_what_machines_have_cost_counts_for_good():
    it = LedgerHarness()
    name = it.join("aa")
    it.later(HOUR)
    it.list("aa")
    it.look(aa=1)
    it.ledger = it.ledger.with_rentals_closed(it.rental(name))
    assert it.ledger.spent_dollars > 0.49


def test_the_latest_machines_go_when_there_are_too_many():
    it = LedgerHarness()
    names = [it.join("aa"), it.join("bb"), it.rent("cc")]
    with_plan(it, max_nodes=1)
    it.look(aa=0, bb=0)
    assert [it.phase(name) for name in names] == [RentalPhase.JOINED, RentalPhase.DRAINING, RentalPhase.ENDING]


def test_a_machine_that_became_too_dear_goes():
    it = LedgerHarness()
    names = [it.join("aa"), it.join("bb")]
    it.list(it.machine("aa", price=1.1), "bb")  # the wish allows one dollar
    it.look(aa=0, bb=0)
    assert [it.phase(name) for name in names] == [RentalPhase.DRAINING, RentalPhase.JOINED]
    it.look(aa=0, bb=0)
    assert it.ledger.bad_hosts["vast/h1"].failures == 1  # so its offer is not taken again


def test_all_together_may_become_too_dear():
    it = LedgerHarness()
    names = [it.join("aa"), it.join("bb"), it.join("cc")]
    it.list(*(it.machine(token, price=0.9) for token in ("aa", "bb", "cc")))
    it.look(aa=0, bb=0, cc=0)
    assert [it.phase(name) for name in names] == [RentalPhase.JOINED, RentalPhase.JOINED, RentalPhase.DRAINING]


def test_a_stopped_machine_counts_with_its_full_price():
    it = LedgerHarness()
    it.join("aa")
    it.list(it.machine("aa", MachineStatus.STOPPED, price=0.01))
    assert it.ledger.running_hourly_price == 0.5
