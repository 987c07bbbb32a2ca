"""Traffic in the ledger and in the ranking of offers."""

import json
from pathlib import Path

import pytest

from managers.rental.auto_scaling import AutoScaler
from managers.rental.cluster_view import RentedNodeActivity
from managers.rental.ledger import FORMAT, Ledger, RentalPhase
from managers.rental.offer_ranking import MatchedOffer
from managers.rental.traffic_costs import (
    INSTALL_GB,
    UNMEASURED_GB_PER_HOUR,
    TrafficCostMeter,
    TrafficPrice,
    TrafficReading,
)
from tests.unit.managers.rental.ledger_harness import HOUR, WISH, LedgerHarness

PRICE = TrafficPrice(download=0.01, upload=0.02)
FIRST_HOUR = 0.01 * INSTALL_GB + 0.03 * UNMEASURED_GB_PER_HOUR


def reading(at: float, received_gb: int, sent_gb: int) -> TrafficReading:
    return TrafficReading(at=at, received_bytes=received_gb * 10**9, sent_bytes=sent_gb * 10**9)


def test_a_measurement_replaces_the_estimate_unless_the_counters_restarted():
    meter = TrafficCostMeter.start(PRICE, 0).record(reading(HOUR, 900, 900))
    assert meter.settled_dollars == pytest.approx(FIRST_HOUR)
    meter = meter.record(reading(2 * HOUR, 910, 901))
    assert meter.settled_dollars == pytest.approx(FIRST_HOUR + 0.12)
    assert meter.record(reading(HOUR, 0, 0)) == meter
    after_step_back = meter.model_copy(update={"settled_at": HOUR})
    assert after_step_back.record(meter.reading) == after_step_back
    assert meter.record(reading(3 * HOUR, 1, 0)).settled_dollars == pytest.approx(FIRST_HOUR + 0.25)


@pytest.mark.parametrize(("gigabytes", "phase"), [(5, RentalPhase.JOINED), (10**9, RentalPhase.ENDING)])
def test_absurd_counters_end_their_machine_but_not_the_budget(gigabytes, phase):
    it = LedgerHarness()
    names = [it.join("aa"), it.join("bb")]
    it.list(it.machine("aa", traffic_price=PRICE), "bb")
    for step in range(8):
        it.later(180)
        it.list(it.machine("aa", traffic_price=PRICE), "bb")
        traffic = reading(it.now, min(step * gigabytes, 10**9), min(step * gigabytes, 10**9))
        it.watch(
            {"guest.aa": RentedNodeActivity(True, True, traffic=traffic), "guest.bb": RentedNodeActivity(True, True)}
        )
    assert [it.phase(name) for name in names] == [phase, RentalPhase.JOINED]


def test_offers_are_compared_with_their_traffic():
    it = LedgerHarness()
    it.list()
    offers = [
        it.offer(0.1, "trap", traffic_price=TrafficPrice(upload=0.2)),
        it.offer(0.38, "paid", traffic_price=PRICE),
    ]
    choices = [MatchedOffer(WISH, offer) for offer in (*offers, it.offer(0.4, "free"))]
    selected = AutoScaler(it.settings).preview_offers(it.ledger, choices, 3, it.now)
    assert [choice.offer.host for choice in selected] == ["free", "paid"]


def test_a_ledger_of_version_1_opens_and_its_machines_are_ended_and_charged_for_past_traffic():
    it, stored = LedgerHarness(), Path(__file__).with_name("ledger_v1.json").read_bytes()
    it.ledger = Ledger.model_validate_json(stored)
    old, new = json.loads(stored), it.ledger.model_dump(mode="json", exclude_unset=True)
    assert all(
        new[field] == old[field] for field in old.keys() - {"form", "elo", "elo_before", "rentals", "end_all_at"}
    )
    assert (it.ledger.form, it.ledger.end_all_at) == (FORMAT, it.now + HOUR)
    assert [(rental.phase, rental.deadline) for rental in it.ledger.rentals.values()] == [
        ("ending", it.now + HOUR + 1920)
    ]
    it.later(HOUR)
    it.list(it.machine("aa", traffic_price=PRICE))
    ended = it.ledger.with_rentals_closed(*it.ledger.rentals.values())
    assert (ended.spent_dollars, ended.traffic_dollars) == pytest.approx((0.5 + FIRST_HOUR, FIRST_HOUR))


def test_a_burst_raises_the_estimate_gradually_and_one_lower_counter_means_a_restart():
    baseline = TrafficReading(at=0, received_bytes=0, sent_bytes=10**9)
    meter = TrafficCostMeter(price=TrafficPrice(upload=0.01), reading=baseline)
    burst = meter.record(TrafficReading(at=90, received_bytes=0, sent_bytes=11 * 10**9))
    assert burst.dollars_per_hour == pytest.approx(0.4)  # a tenth of the measured four dollars
    assert meter.record(TrafficReading(at=90, received_bytes=5, sent_bytes=0)).settled_dollars == 0
