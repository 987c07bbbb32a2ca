"""Machines are given back when the money or the plan wants it."""

import pytest

from managers.rental.cluster_view import ClusterView, RentedNodeActivity
from managers.rental.ledger import RentalPhase
from managers.rental.limits import release_over_limits, release_unneeded
from managers.rental.provider import MachineStatus
from ringrift_core.config.rental_section import RentalSettings
from tests.unit.managers.rental.ledger_harness import HOUR, PLAN, LedgerHarness
from tests.unit.managers.rental.ledger_records import NOW, build_ledger, build_rental, list_phases, plan_with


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


@pytest.mark.parametrize(("max_nodes", "is_exhausted"), [(2, True), (1, False)])
def test_a_budget_is_not_used_up_if_it_is_short_only_because_of_surplus_machines(max_nodes, is_exhausted):
    ledger = build_ledger(build_rental(), build_rental("bb"), past_dollars=9.7, plan=plan_with(max_nodes=max_nodes))
    assert release_over_limits(ledger, RentalSettings(), NOW).is_exhausted == is_exhausted


def test_a_lower_limit_ends_starting_machines_first_and_blames_no_host():
    ledger = build_ledger(build_rental(phase="starting"), build_rental("bb"), plan=plan_with(max_nodes=1))
    ledger = release_over_limits(ledger, RentalSettings(), NOW)
    assert (list_phases(ledger), ledger.failed_starts) == (["ending", "joined"], 0)


def test_the_machine_that_is_testing_outlasts_one_that_is_training():
    ledger = build_ledger(build_rental(), build_rental("bb"), surplus_since=1)
    nodes = {f"guest.{it}": RentedNodeActivity(True, is_busy=True, is_testing=it == "bb") for it in ("aa", "bb")}
    view = ClusterView(nodes, progress={}, useful_machines=1)
    assert list_phases(release_unneeded(ledger, view, NOW)) == ["draining", "joined"]


def test_the_machine_that_is_training_outlasts_a_surplus():
    ledger = build_ledger(build_rental(), build_rental("bb"), surplus_since=1)
    view = ClusterView({"guest.bb": RentedNodeActivity(True, is_busy=True)}, progress={}, useful_machines=1)
    assert list_phases(release_unneeded(ledger, view, NOW)) == ["draining", "joined"]
    assert release_unneeded(build_ledger(build_rental()), view, NOW).surplus_since is None
