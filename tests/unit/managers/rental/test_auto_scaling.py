"""Whether to rent more machines, and which."""

import pytest

from managers.rental.auto_scaling import AutoScaler
from managers.rental.cluster_view import ClusterView
from managers.rental.ledger import AccountStatus, BadHost, MachineTypeStats, RentalPhase
from managers.rental.ledger_updates import machine_type, record_order_refused
from managers.rental.offer_ranking import MatchedOffer, rank_offers
from managers.rental.traffic_costs import TrafficCostMeter, TrafficPrice
from ringrift_core.config.rental_section import MachineRequest, RentalSettings
from tests.unit.managers.rental.ledger_harness import HOUR, PLAN, WISH, LedgerHarness, offer_rejection_reason
from tests.unit.managers.rental.ledger_records import (
    NOW,
    build_ledger,
    build_offer,
    build_proof,
    build_rental,
    plan_with,
)

WORK, NONE = ClusterView(work="games"), ClusterView()


def scaling(it: LedgerHarness) -> AutoScaler:
    return AutoScaler(it.settings)


def test_the_first_machines_come_at_once_and_others_when_there_was_work_twice():
    it = LedgerHarness()
    decider = scaling(it)
    assert decider.decide_scale_up(it.ledger, NONE, it.now) == (0, "additional machines would be idle")
    assert decider.decide_scale_up(it.ledger, WORK, it.now) == (4, "")
    it.rent("aa")
    decider.decide_scale_up(it.ledger, NONE, it.now)
    assert decider.decide_scale_up(it.ledger, WORK, it.now)[0] == 0
    assert decider.decide_scale_up(it.ledger, WORK, it.now)[0] == 3


def test_machines_count_in_every_phase():
    it = LedgerHarness()
    for token in ("aa", "bb", "cc", "dd"):
        it.rent(token)
    decider = scaling(it)
    decider.decide_scale_up(it.ledger, WORK, it.now)
    for phase in RentalPhase:
        rentals = {name: rental.model_copy(update={"phase": phase}) for name, rental in it.ledger.rentals.items()}
        count, why = decider.decide_scale_up(it.ledger.model_copy(update={"rentals": rentals}), WORK, it.now)
        assert (count, why) == (0, "limit reached: 4 machines are rented (maximum 4)")


@pytest.mark.parametrize(
    ("changes", "why"),
    [
        ({"end_all_at": 1.0}, "all machines are being shut down"),
        (
            {"trusted_from": 1_000_100.0},
            "another node may have just rented machines; waiting for the providers to list them",
        ),
        (
            {"failed_starts": 4, "failed_at": 999_990.0},
            "4 machines in a row failed to start or were too expensive; pausing for 120 s",
        ),
        ({"plan": PLAN.model_copy(update={"machines": ()})}, "no machines are wanted"),
    ],
)
def test_nothing_is_rented_while(changes, why):
    it = LedgerHarness()
    assert scaling(it).decide_scale_up(it.ledger.model_copy(update=changes), WORK, it.now) == (0, why)


def test_an_offer_is_not_taken_unless_the_machines_there_are_known():
    it = LedgerHarness()
    decider = scaling(it)
    assert "not listed yet" in offer_rejection_reason(decider, it.ledger, WISH, it.offer(), it.now)
    it.list()
    assert offer_rejection_reason(decider, it.ledger, WISH, it.offer(), it.now) == ""
    it.later(181)
    assert "cannot list" in offer_rejection_reason(decider, it.ledger, WISH, it.offer(), it.now)


def test_an_offer_is_not_taken_against_the_plan():
    it = LedgerHarness()
    it.rent("aa", price=1.0)
    it.rent("bb", price=0.8)
    it.list()
    decider, wish = scaling(it), MachineRequest(provider="vast", max_nodes=2)
    assert "2.20 dollars per hour (maximum 2)" in offer_rejection_reason(
        decider, it.ledger, WISH, it.offer(0.4), it.now
    )
    assert "too expensive" in offer_rejection_reason(decider, it.ledger, WISH, it.offer(1.1), it.now)
    assert "2 machines of this kind" in offer_rejection_reason(decider, it.ledger, wish, it.offer(0.1), it.now)
    poor = it.ledger.model_copy(update={"plan": PLAN.model_copy(update={"budget_dollars": 1.5})})
    assert "budget is too small" in offer_rejection_reason(decider, poor, WISH, it.offer(0.1), it.now)


@pytest.mark.parametrize(
    ("failures", "hours", "is_taken"), [(1, 0, False), (1, 1, True), (2, 23, False), (2, 24, True), (3, 23, False)]
)
def test_a_host_where_a_machine_did_not_start_is_left_out_for_an_hour_then_for_a_day(failures, hours, is_taken):
    it = LedgerHarness()
    it.list()
    bad = {"vast/h1": BadHost(failures=failures, at=it.now - hours * HOUR)}
    why = offer_rejection_reason(scaling(it), it.ledger.model_copy(update={"bad_hosts": bad}), WISH, it.offer(), it.now)
    assert (why == "") == is_taken


def test_a_provider_that_wants_a_person_is_left_alone_for_a_while():
    it = LedgerHarness()
    name = it.order("aa")
    it.list()
    it.ledger = record_order_refused(it.ledger, name, it.now, closed="no money")
    assert (
        offer_rejection_reason(scaling(it), it.ledger, WISH, it.offer(), it.now)
        == "vast is rejecting new rentals: no money"
    )


def test_offers_with_most_work_for_their_money_come_first():
    it = LedgerHarness()
    fast, slow, new = it.offer(0.8, "fast"), it.offer(0.4, "slow", gpu="GTX 1080"), it.offer(0.6, "new", gpu="L40")
    kinds = {
        machine_type(fast): MachineTypeStats(work_hours=1, work=4000),
        machine_type(slow): MachineTypeStats(work_hours=1, work=400),
    }
    ledger = it.ledger.model_copy(update={"past_kinds": kinds})
    assert [
        choice.offer.host for choice in rank_offers(ledger, [MatchedOffer(WISH, one) for one in (slow, fast, new)])
    ] == [
        "new",  # is tried as if it were the best
        "fast",
        "slow",
    ]
    assert [
        choice.offer.host for choice in rank_offers(it.ledger, [MatchedOffer(WISH, one) for one in (fast, slow, new)])
    ] == [
        "new",
        "fast",
        "slow",
    ]


def test_a_dry_run_names_what_the_plan_would_allow():
    it = LedgerHarness()
    it.list()
    dry = it.ledger.model_copy(update={"plan": PLAN.model_copy(update={"budget_dollars": 0.0})})
    choices = [MatchedOffer(WISH, it.offer(price, f"h{price}")) for price in (0.9, 0.8, 0.7, 1.2)]
    found = scaling(it).preview_offers(dry, choices, 3, it.now)
    assert [choice.offer.dollars_per_hour for choice in found] == [0.7, 0.8]


@pytest.mark.parametrize(("work", "returns"), [("", True), ("games", False)])
def test_a_machine_that_drains_for_want_of_work_is_called_back_and_a_useless_one_is_not(work, returns):
    it = LedgerHarness()
    name = it.join("aa")
    it.later(15 * 60)
    it.look(work=work, aa=0)
    assert it.phase(name) is RentalPhase.DRAINING
    assert scaling(it).machines_to_resume(it.ledger, NONE) == []
    assert [rental.name for rental in scaling(it).machines_to_resume(it.ledger, WORK)] == ([name] if returns else [])


def test_the_default_hourly_limit_also_guards_a_large_plan():
    assert RentalSettings(machines=(WISH,), max_nodes=100).plan.max_dollars_per_hour == 5


@pytest.mark.parametrize("kind", ["failed_starts", "useless"])
@pytest.mark.parametrize(("older", "probes", "count"), [(0, 0, 2), (0, 1, 1), (0, 2, 0), (3, 0, 1)])
def test_after_failures_in_a_row_only_two_machines_test_whether_renting_works(kind, older, probes, count):
    rentals = [build_rental(str(number), planned_at=at) for number, at in enumerate([0] * older + [NOW] * probes)]
    ledger = build_ledger(*rentals, failed_at=NOW - 3600, **{kind: 3})
    assert AutoScaler(RentalSettings()).count_rentable_machines(ledger, ClusterView(work="games"), NOW)[0] == count


@pytest.mark.parametrize(
    ("view", "reason"),
    [({"progress": {}}, "only after a measured gain"), ({"join_problem": "no address"}, "no address")],
)
def test_the_first_check_gives_the_real_reason_for_renting_nothing(view, reason):
    ledger = build_ledger(build_rental(), build_rental("bb"), proofs={"vast": build_proof(5)})
    count, message = AutoScaler(RentalSettings()).decide_scale_up(ledger, ClusterView(work="games", **view), NOW)
    assert count == 0
    assert reason in message


@pytest.mark.parametrize(("spare_dollars", "max_nodes", "count"), [(0.0001, None, 2), (-0.0001, None, 1), (5, 1, 1)])
def test_a_selection_counts_the_installation_and_traffic_of_all_its_machines(spare_dollars, max_nodes, count):
    price = TrafficPrice(download=0.02)
    runway_s = 3601  # two starts, a drain, and the destruction of two machines
    machine_dollars = (0.5 + price.reserve_dollars_per_hour) * runway_s / 3600 + TrafficCostMeter.start(
        price, 0
    ).dollars_until(runway_s)
    account = AccountStatus(listed_at=NOW, closed_at=NOW - 3600)
    ledger = build_ledger(
        plan=plan_with(budget_dollars=2 * machine_dollars + spare_dollars), accounts={"vast": account}
    )
    pool = MatchedOffer(
        MachineRequest(provider="vast", max_nodes=max_nodes), build_offer(traffic_price=price, is_pool=True)
    )
    assert len(AutoScaler(RentalSettings()).preview_offers(ledger, [pool], 4, NOW)) == count


def test_an_idle_machine_is_not_resumed_for_the_last_minutes_of_a_budget():
    ledger = build_ledger(build_rental(phase="draining", may_return=True), past_dollars=9.9)
    assert AutoScaler(RentalSettings()).machines_to_resume(ledger, ClusterView(work="games")) == []
