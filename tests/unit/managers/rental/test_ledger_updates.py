"""From the intent to rent a machine to the proof that it is gone."""

from dataclasses import replace

import pytest

from managers.rental.ledger import BadHost, Ledger, RentalPhase
from managers.rental.ledger_updates import (
    RenterRoleGrant,
    machine_type,
    record_failed_start,
    record_listing_error,
    record_order_refused,
    record_order_unconfirmed,
    take_over_ledger,
)
from managers.rental.plan_edits import apply_plan_for_rent
from managers.rental.provider import MachineStatus
from ringrift_core.config.rental_section import RentalPlan
from tests.unit.managers.rental.ledger_harness import HOUR, PLAN, LedgerHarness
from tests.unit.managers.rental.ledger_records import NOW, build_ledger, build_offer, build_rental, plan_with


def test_a_machine_is_planned_starts_joins_drains_and_ends():
    it = LedgerHarness()
    name = it.order("aa")
    assert it.phase(name) is RentalPhase.PLANNED
    name = it.join("aa")
    it.later(15 * 60)
    it.list("aa")
    it.look(aa=0)
    assert it.phase(name) is RentalPhase.DRAINING
    it.later(10 * 60)
    it.list("aa")
    it.look(aa=0)
    assert it.phase(name) is RentalPhase.ENDING


def test_a_machine_is_gone_when_two_lists_in_a_row_are_without_it():
    it = LedgerHarness()
    name = it.join("aa")
    it.ledger = it.ledger.model_copy(update={"end_all_at": it.now})
    it.look()
    assert it.phase(name) is RentalPhase.ENDING
    for machines, is_gone in (((), False), (("aa",), False), ((), False), ((), True)):
        it.later(60)
        it.list(*machines)
        it.look()
        assert (it.phase(name) is None) == is_gone


def test_an_unreadable_list_says_nothing():
    it = LedgerHarness()
    name = it.join("aa")
    it.ledger = it.ledger.model_copy(update={"end_all_at": it.now})
    for _ in range(9):
        it.later(60)
        it.ledger = record_listing_error(it.ledger, "vast", "status 410")
        it.look()
    assert it.phase(name) is RentalPhase.ENDING
    assert it.ledger.accounts["vast"].trouble == "status 410"


def test_a_refused_order_leaves_nothing_and_costs_nothing():
    it = LedgerHarness()
    name = it.order("aa")
    it.later(60)
    it.ledger = record_order_refused(it.ledger, name, it.now, closed="no money")
    assert it.ledger.rentals == it.ledger.past_kinds == {}
    assert it.ledger.spent_dollars == 0
    assert it.ledger.accounts["vast"].closed == "no money"


def test_a_machine_whose_order_got_no_answer_is_found_by_its_name():
    it = LedgerHarness()
    name = it.order("aa")
    it.ledger = record_order_unconfirmed(it.ledger, name, it.now)
    it.later(200)
    it.list()
    it.look()
    assert it.phase(name) is RentalPhase.REQUESTED
    it.list(it.machine("aa", machine_id="77"))
    assert (it.phase(name), it.rental(name).machine_id) == (RentalPhase.STARTING, "77")


def test_an_order_without_an_answer_is_forgotten_when_lists_would_have_its_machine():
    it = LedgerHarness()
    name = it.order("aa")
    it.ledger = record_order_unconfirmed(it.ledger, name, it.now)
    phases = []
    for _ in range(7):
        it.later(60)
        it.list()
        it.look()
        phases.append(it.phase(name))
    assert phases == [RentalPhase.REQUESTED] * 5 + [None] * 2


def test_unknown_machines_with_our_name_are_adopted_with_what_they_have_cost():
    it = LedgerHarness()
    it.list(it.machine("bb", started_at=it.now - HOUR))
    [rental] = it.ledger.rentals.values()
    assert (rental.phase, rental.machine_id) == (RentalPhase.STARTING, "bb")
    assert it.ledger.spent_dollars == pytest.approx(0.5)


def test_a_second_machine_with_the_same_name_ends():
    it = LedgerHarness()
    name = it.join("aa")
    it.list("aa", it.machine("aa", machine_id="77"))
    assert [(rental.machine_id, rental.phase) for rental in it.ledger.rentals.values()] == [
        ("aa", RentalPhase.JOINED),
        ("77", RentalPhase.ENDING),
    ]
    assert it.phase(name) is RentalPhase.JOINED


@pytest.mark.parametrize("name", ["", "other", "rr-ffffffff-aa", "xrr-0123abcd-aa"])
def test_machines_of_others_are_not_ours(name):
    it = LedgerHarness()
    it.list(it.machine("aa", name=name))
    assert it.ledger.rentals == {}


def test_orders_of_a_process_that_has_ended_may_have_taken_effect():
    it = LedgerHarness()
    name, other = it.order("aa"), it.rent("bb")
    it.ledger = take_over_ledger(it.ledger, RenterRoleGrant("a", 7, 0), RentalPlan(), it.now, 300.0)
    assert (it.phase(name), it.phase(other)) == (RentalPhase.REQUESTED, RentalPhase.STARTING)


@pytest.mark.parametrize(("node", "before", "lag_s"), [("a", 3, 0), ("a", 4, 300), ("b", 3, 300)])
def test_only_who_wrote_the_ledger_under_the_last_grant_has_the_latest(node, before, lag_s):
    ledger = Ledger(cluster="0123abcd", node="a", grant=3)  # on the disk of b it is a copy
    ledger = take_over_ledger(ledger, RenterRoleGrant(node, 9, before), PLAN, 1000.0, 300.0)
    assert (ledger.node, ledger.grant, ledger.trusted_from) == (node, 9, 1000.0 + lag_s)


@pytest.mark.parametrize(
    ("written", "at_start", "for_rent"),
    [
        ({}, (10, 2), (10, 2)),
        ({"budget_dollars": 40.0}, (10, 2), (10, 2)),
        ({"budget_dollars": 40.0, "max_nodes": 3}, (10, 3), (10, 3)),
        ({"max_nodes": 0}, (10, 0), (10, 0)),
        ({"budget_dollars": 50.0}, (10, 2), (50, 2)),
    ],
)
def test_only_an_edit_for_rent_replaces_the_budget_that_an_admin_has_lowered(written, at_start, for_rent):
    earlier = RentalPlan(budget_dollars=40.0, max_nodes=2)
    lowered = RentalPlan(budget_dollars=10.0, max_nodes=2)
    ledger = Ledger(cluster="0123abcd", node="a", plan=lowered, settings_plan=earlier)
    ledger = take_over_ledger(ledger, RenterRoleGrant("a", 1, 0), RentalPlan(**written), 0.0, 0.0)
    assert (ledger.plan.budget_dollars, ledger.plan.max_nodes) == at_start
    ledger = apply_plan_for_rent(ledger, RentalPlan(**written))
    assert (ledger.plan.budget_dollars, ledger.plan.max_nodes) == for_rent


def test_a_machine_costs_its_listed_price_and_the_full_one_while_that_is_old():
    it = LedgerHarness()
    name = it.rent("aa", price=1.0)
    it.later(180)
    it.list(it.machine("aa", MachineStatus.STOPPED, price=0.1))
    assert it.rental(name).dollars == pytest.approx(0.05)
    it.later(180)
    it.look()
    assert it.rental(name).dollars == pytest.approx(0.055)
    it.later(360)
    it.look()
    assert it.rental(name).dollars == pytest.approx(0.155)


def test_a_ledger_survives_its_file():
    it = LedgerHarness()
    it.join("aa")
    assert Ledger.model_validate_json(it.ledger.model_dump_json()) == it.ledger


def test_a_machine_that_ends_costs_nothing_while_lists_are_without_it_unless_it_comes_back():
    it = LedgerHarness()
    name = it.join("aa")
    it.ledger = it.ledger.model_copy(update={"end_all_at": it.now})
    it.look()
    it.later(60)
    it.list()
    it.look()
    before = it.rental(name).dollars
    it.later(36)
    it.look()
    assert it.rental(name).dollars == before
    it.list("aa")
    assert it.rental(name).dollars == pytest.approx(before + 0.005)


def test_a_machine_is_not_charged_for_the_time_before_its_order():
    harness = LedgerHarness()
    harness.rent("bb")  # an order into an empty ledger would reset the time of the last charge
    harness.later(3600)
    name = harness.rent("aa")
    harness.later(36)
    harness.watch({})
    assert harness.rental(name).dollars == pytest.approx(0.005)


def test_failures_of_a_host_add_up_until_they_are_a_day_old():
    hosts = {"vast/again": BadHost(failures=1, at=NOW - 60), "vast/old": BadHost(failures=1, at=NOW - 86_400)}
    ledger = record_failed_start(build_ledger(bad_hosts=hosts), build_rental(host="again"), NOW)
    assert (ledger.bad_hosts, ledger.failed_starts) == ({"vast/again": BadHost(failures=2, at=NOW)}, 1)


def test_machines_with_similar_cores_are_of_one_kind():
    assert machine_type(replace(build_offer(), cores=24)) == "1x RTX 4090"
    assert machine_type(replace(build_offer(), cores=3)) == "1x RTX 4090, 2 cores"


def test_a_working_machine_that_reappears_is_not_charged_twice_and_an_adopted_one_keeps_its_age():
    harness = LedgerHarness()
    harness.ledger = build_ledger(build_rental(absent_at=NOW - 600))
    harness.list("aa", harness.machine("bb", started_at=NOW - 600))
    known, adopted = harness.ledger.rentals.values()
    assert (known.dollars, adopted.planned_at, adopted.why) == (0, NOW - 600, "")


@pytest.mark.parametrize(("budget", "in_force"), [(0, 10), (20, 20)])
def test_another_node_changes_the_plan_only_if_it_has_a_budget(budget, in_force):
    ledger = take_over_ledger(
        build_ledger(settings_plan=plan_with()), RenterRoleGrant("b", 2, 1), RentalPlan(budget_dollars=budget), NOW, 300
    )
    assert ledger.plan.budget_dollars == in_force
