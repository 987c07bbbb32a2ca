"""How far deadlines are postponed, and what machines cost while nobody is watching them."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from managers.rental import deadlines
from managers.rental.cluster_view import ClusterView, GameProgress
from managers.rental.gain_tracking import follow_gains
from managers.rental.ledger import AccountStatus
from managers.rental.ledger_updates import accrue_running_costs, estimate_current_costs, reconcile_with_listing
from managers.rental.limits import order_runway_s
from managers.rental.provider import ListedMachine, MachineStatus
from managers.rental.spending_history import SpendingHistory
from managers.report.diagnostics.unwatched_machines import find_unwatched_machines
from managers.report.summary.costs import summarize_cost
from managers.state.cluster_state import ClusterState
from ringrift_core.config.rental_section import RentalSettings
from tests.unit.managers.rental.ledger_records import NOW, build_ledger, build_rental, list_phases, plan_with

HOUR = 3600.0
SETTINGS = RentalSettings()
NAME = "rr-0123abcd-aa"
REVOKED = {"vast": AccountStatus(listed_at=NOW, trouble="status 401")}


def build_running(**fields):
    """A machine that was just heard and listed, with half an hour until its deadline."""
    seen = {"heard_at": NOW, "listed_at": NOW, "listed": 0.5, "status": MachineStatus.RUNNING, "deadline": NOW + 1800}
    return build_rental(**seen | fields)


def list_later(ledger, status=None, price=0.5, after_s=10 * HOUR):
    machines = (
        []
        if status is None
        else [ListedMachine("vast", "aa", NAME, status, price, None, loading_dollars_per_hour=0.01)]
    )
    return reconcile_with_listing(ledger, "vast", machines, NOW + after_s, 300)


@pytest.mark.parametrize(("spent", "ahead_s"), [(0, 1920), (9.875, 900), (11, 0)])
def test_a_renewal_reaches_lost_minutes_ahead_but_not_past_the_budget(spent, ahead_s):
    assert deadlines.next_deadline(build_ledger(build_running(), past_dollars=spent), SETTINGS) == NOW + ahead_s


@given(lost=st.integers(1, 100_000), start=st.floats(0.1, 100), budget=st.floats(0.01, 1000))
def test_the_budget_also_pays_for_all_machines_that_can_be_ordered_after_a_renewal(lost, start, budget):
    settings = RentalSettings(lost_minutes=lost, start_minutes=start)
    ledger = build_ledger(build_running(), plan=plan_with(budget_dollars=budget))
    orderable_rate = max(0.0, budget / order_runway_s(settings, 2) - 0.5 / HOUR)
    renewed_dollars = 0.5 / HOUR * (deadlines.next_deadline(ledger, settings) - NOW)
    assert renewed_dollars + orderable_rate * deadlines.first_deadline(settings, 0.0) <= budget + 1e-9


@pytest.mark.parametrize(
    ("fields", "accounts", "is_postponed"),
    [
        ({}, {}, True),
        ({"phase": "draining"}, {}, True),
        ({}, REVOKED, False),
        ({"absent_at": NOW}, {}, False),
        ({"heard_at": NOW - 30}, {}, False),
        ({"phase": "ending"}, {}, False),
        ({"phase": "starting"}, {}, False),
    ],
)
def test_only_a_working_machine_is_renewed_and_only_with_a_working_key(fields, accounts, is_postponed):
    ledger = deadlines.postpone_deadlines(build_ledger(build_running(**fields), accounts=accounts), NOW + 2000, NOW)
    assert ledger.rentals[NAME].deadline == (NOW + 2000 if is_postponed else NOW + 1800)


@pytest.mark.parametrize(
    ("status", "price", "dollars", "estimated", "phase"),
    [
        (None, 0, 0.25, 0.25, "ending"),
        (MachineStatus.STOPPED, 0.02, 0.25 + 9.5 * 0.02, 0.25, "ending"),
        (MachineStatus.STARTING, 0.5, 0.25 + 9.5 * 0.01, 0.25, "ending"),
        (MachineStatus.RUNNING, 0.5, 5.0, 0.0, "joined"),
    ],
)
def test_after_a_gap_a_machine_is_charged_until_its_deadline_and_then_as_listed(
    status, price, dollars, estimated, phase
):
    ledger = list_later(build_ledger(build_running()), status, price)
    assert (ledger.spent_dollars, ledger.estimated_dollars) == pytest.approx((dollars, estimated))
    ledger = deadlines.release_expired(ledger, NOW + 10 * HOUR, pause_s=10 * HOUR)
    assert (list_phases(ledger), ledger.bad_hosts) == ([phase], {})

    # The gap is charged only once.
    ledger = list_later(ledger, status, price, 10 * HOUR + 36)
    assert ledger.spent_dollars == pytest.approx(dollars + (0.01 if status is MachineStatus.STARTING else price) / 100)


def test_a_machine_that_vanishes_while_it_is_watched_is_no_estimate():
    ledger = list_later(build_ledger(build_running()), after_s=30)
    assert (ledger.spent_dollars, ledger.estimated_dollars) == pytest.approx((0.5 / 120, 0))


def test_an_estimate_outlasts_its_machine_and_is_marked_only_in_its_period():
    ledger = list_later(build_ledger(build_running()))
    ledger = ledger.with_rentals_closed(ledger.rentals[NAME])
    history = SpendingHistory().record(ledger.cluster, 0.0, NOW)
    whole, later = (
        summarize_cost(ClusterState(), ledger, history, since, NOW + 11 * HOUR) for since in (0, NOW + HOUR)
    )
    assert (whole.text, whole.is_estimate, later.is_estimate) == ("Up to $0.25 spent.", True, False)
    assert ledger.stats_by_type[""].hours == 0.5


def test_a_ledger_that_nobody_is_charging_is_shown_with_what_it_has_missed():
    cost = summarize_cost(ClusterState(), build_ledger(build_running()), SpendingHistory(), 0, NOW + HOUR)
    assert (cost.dollars, cost.is_estimate) == (0.25, True)
    assert "passed their deadline" in cost.detail
    recent = estimate_current_costs(build_ledger(build_running()), NOW + 36, has_renter=False)
    assert recent.estimated_dollars == pytest.approx(0.005)


@pytest.mark.parametrize(
    ("fields", "renewed_at", "deadline"),
    [
        ({}, NOW + 100, NOW + 1800),
        ({}, NOW + HOUR, NOW + HOUR + 660),
        ({"deadline": None}, 0, NOW + 660),
        ({"deadline": None, "heard_at": 0}, 0, NOW + 1590),
    ],
)
def test_an_unknown_or_outdated_deadline_is_assumed_to_be_the_latest_possible(fields, renewed_at, deadline):
    ledger = deadlines.assume_deadlines(
        build_ledger(build_running(**fields)), RentalSettings(lost_minutes=9), renewed_at
    )
    assert ledger.rentals[NAME].deadline == deadline


@pytest.mark.parametrize("is_watched", [True, False])
def test_only_time_that_was_watched_can_end_a_rental_for_lack_of_gains(is_watched):
    cluster = ClusterView(progress={"hex8_2p": GameProgress()})
    machine = build_running(offered=1, listed=1, deadline=NOW + 11 * HOUR)
    ledger = follow_gains(build_ledger(machine, plan=plan_with(budget_dollars=50)), cluster, NOW)
    step_s = 240 if is_watched else 36_000
    for after_s in range(step_s, 36_001, step_s):
        ledger = list_later(ledger, MachineStatus.RUNNING, 1, after_s)
    assert ledger.spent_dollars == pytest.approx(10)
    assert (follow_gains(ledger, cluster, NOW + 10 * HOUR).end is not None) == is_watched


@pytest.mark.parametrize(
    ("fields", "after_s", "has_no_renter", "detail"),
    [
        ({}, 200, False, None),
        ({}, 0, True, "last deadline passes in 30 min"),
        ({}, 600, False, "last deadline passes in 20 min"),
        ({}, HOUR, False, "All deadlines have passed"),
        ({"phase": "ending", "called_at": NOW}, HOUR, True, None),
    ],
)
def test_machines_without_a_renter_are_critical(fields, after_s, has_no_renter, detail):
    ledger = accrue_running_costs(build_ledger(build_running(**fields)), NOW + after_s)
    conditions = list(find_unwatched_machines(ledger, NOW + after_s, has_no_renter=has_no_renter))
    found = [(condition.severity, detail in condition.detail) for condition in conditions]
    assert found == ([] if detail is None else [("critical", True)])


def test_a_new_machine_is_renewed_only_with_the_money_that_an_earlier_deadline_has_left():
    early = build_running(name="rr-0123abcd-bb", deadline=NOW + 1800)
    ledger = build_ledger(build_running(deadline=NOW + 60), early, past_dollars=9.7)
    renewed = deadlines.postpone_deadlines(ledger, deadlines.next_deadline(ledger, SETTINGS), NOW)
    committed_dollars = sum(0.5 * (rental.deadline - NOW) / HOUR for rental in renewed.rentals.values())
    assert committed_dollars == pytest.approx(0.3)
