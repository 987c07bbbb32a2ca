"""What `rent` says before it rents; test_renter.py compares the figures with a run."""

import asyncio
from contextlib import nullcontext

import pytest

from managers.rental.cost_report import CostReport, build_cost_report, build_stored_cost_report
from managers.rental.offer_ranking import MatchedOffer
from managers.rental.provider import ProviderError
from managers.rental.traffic_costs import TrafficPrice
from p2p.cli.rental.rental_costs import format_forecast
from p2p.rental import cost_forecast
from p2p.rental.cost_forecast import forecast_at_live_prices
from ringrift_core.config.rental_section import MachineRequest, RentalSettings
from tests.support.system.virtual_time import run_virtual
from tests.unit.managers.rental.ledger_harness import WISH, LedgerHarness
from tests.unit.managers.rental.ledger_records import build_ledger, build_offer, build_rental
from tests.unit.p2p.rental.scripted_renting import ScriptedProvider

REQUEST = MachineRequest(provider="runpod", max_dollars_per_hour=0.4, max_nodes=100)


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, "about 9.6 hours, for 382.23 of the 400.00 dollars"),
        ({}, "(no API key is set); assuming your maximum prices"),
        ({"max_dollars_per_hour": 5}, "only 12 of 100 machines can be rented: the total cost would be 5.20"),
        ({}, "a new Runpod account may run only 8 GPUs"),
        ({"max_nodes": 8}, "the entries allow 100 machines, but rental.max_nodes is 8"),
        ({"nodes_per_check": 2}, "ordered in about 98 min"),
        ({"budget_dollars": 50}, "the remaining budget is too small"),
        ({"budget_dollars": 0}, "nothing is rented until"),
        ({"machines": ()}, "rental.machines has no entries"),
    ],
)
def test_the_forecast_names_its_assumptions_and_what_limits_the_plan(changes, expected):
    settings = RentalSettings(
        **{"machines": (REQUEST,), "max_nodes": 100, "max_dollars_per_hour": 50, "budget_dollars": 450, **changes},
        follow_gains=False,
    )
    forecast = asyncio.run(forecast_at_live_prices(settings, 1, {}, CostReport(dollars=50)))
    assert expected in "\n".join(format_forecast(forecast, width=500))


def test_machines_that_are_already_rented_are_part_of_the_forecast():
    renting = LedgerHarness()
    renting.join("aa")
    costs = build_cost_report(renting.ledger, "", (), renting.now, nothing_left=False)
    forecast = asyncio.run(forecast_at_live_prices(RentalSettings(machines=(WISH,), max_nodes=2), 1, {}, costs))
    assert forecast.dollars_per_hour == 0.5 + WISH.max_dollars_per_hour


@pytest.fixture
def provider(monkeypatch):
    provider = ScriptedProvider()
    monkeypatch.setattr(cost_forecast, "open_provider_client", lambda *_: nullcontext(provider))
    return provider


def test_a_rented_machine_is_not_displaced_by_a_more_expensive_offer(provider):
    provider.offers = [build_offer(price=0.6)]
    renting = LedgerHarness()
    renting.join("aa")
    costs = build_cost_report(renting.ledger, "", (), renting.now, nothing_left=False)
    settings = RentalSettings(machines=(WISH,), max_nodes=1)
    assert run_virtual(forecast_at_live_prices(settings, 1, {"vast": "key"}, costs)).dollars_per_hour == 0.5


def forecast_entries(*entries, max_nodes=2, **options):
    machines = tuple(MachineRequest(provider="vast", **entry) for entry in entries)
    settings = RentalSettings(machines=machines, max_nodes=max_nodes, follow_gains=False)
    return run_virtual(forecast_at_live_prices(settings, 1, {"vast": "key"}, CostReport(), **options))


@pytest.mark.parametrize(
    ("entry", "notes"),
    [
        (
            {"max_dollars_per_hour": 0.1},
            ("the cheapest machine at vast costs 0.250 dollars an hour; max_dollars_per_hour is 0.1",),
        ),
        ({"gpu": "H100"}, ("vast has no suitable 'H100' now; it offers RTX 4090",)),
        ({"gpus": 2, "min_cores_per_gpu": 9}, ()),
    ],
)
def test_an_entry_without_offers_is_explained_on_request_or_if_no_entry_has_any(provider, entry, notes):
    provider.offers.append(build_offer("cheap", 0.25))
    forecast = forecast_entries({}, entry)
    assert (forecast.dollars_per_hour, forecast.notes) == (0.75, notes)
    assert forecast_entries({}, entry, explain_each_entry=False).notes == ()
    assert forecast_entries(entry, explain_each_entry=False).notes[:-1] == notes


@pytest.mark.parametrize(("error", "reason"), [(ProviderError("bad key"), "bad key"), (TimeoutError(), "no response")])
def test_unreadable_offers_count_at_the_maximum_price(provider, error, reason):
    provider.errors["search"] = error
    forecast = forecast_entries({})
    assert forecast.dollars_per_hour == 2
    assert reason in forecast.notes[0]


def test_machines_beyond_a_truncated_list_count_at_the_maximum_price(provider, monkeypatch):
    monkeypatch.setattr(cost_forecast.vast, "OFFERS_MAX", len(provider.offers))
    forecast = forecast_entries({}, max_nodes=7)
    assert forecast.dollars_per_hour == 6 * 0.5 + 1
    assert "only the cheapest 6 offers" in forecast.notes[0]


@pytest.mark.parametrize(
    ("follow_gains", "budget", "games", "machines"), [(True, 50, 12, 10), (True, 500, 2, 32), (False, 50, 12, 20)]
)
def test_the_forecast_follows_the_spending_rule_and_prints_it(follow_gains, budget, games, machines):
    limits = {"max_nodes": 100, "max_dollars_per_hour": budget / 5, "budget_dollars": budget}
    settings = RentalSettings(machines=(WISH,), follow_gains=follow_gains, **limits)
    forecast = cost_forecast.build_forecast(settings, games, [MatchedOffer(WISH, build_offer(is_pool=True))])
    assert forecast.machines == machines
    rule = f"for at most 10 hours (about 10.00 dollars). Then {budget / 10:.2f} dollars per hour"
    assert (rule in forecast.spending_rule) == follow_gains
    lines = format_forecast(forecast, width=500)
    assert lines[0].startswith(f"machines:  {2 if follow_gains else machines} with RTX 4090 at vast")
    assert ("after 10 hours and 10.00 dollars if no game gains" in lines[2]) == follow_gains


def estimate_samples(budget, sizes, machines=2):
    settings = RentalSettings(
        machines=(WISH,), max_nodes=machines, max_dollars_per_hour=99, budget_dollars=budget, follow_gains=False
    )
    forecast = cost_forecast.build_forecast(settings, len(sizes), [MatchedOffer(WISH, build_offer(is_pool=True))])
    return cost_forecast.estimate_samples(sizes, forecast)


def test_a_budget_buys_fewer_samples_on_large_boards_with_large_nets_and_beyond_what_one_trainer_reads():
    small = estimate_samples(50, {"square8_2p": "nano", "square19_2p": "nano"})
    assert small["square8_2p"] > 2 * small["square19_2p"] > 0
    one_game = estimate_samples(50, {"square8_2p": "nano"})["square8_2p"]
    assert small["square8_2p"] < one_game < 2 * small["square8_2p"]  # the net grows, and then plays more slowly
    assert estimate_samples(50, {"square8_2p": "base"})["square8_2p"] < one_game
    assert estimate_samples(50, {"square8_2p": "nano"}, machines=20)["square8_2p"] < one_game
    assert estimate_samples(0, {"square8_2p": "nano"}) == {}


def test_traffic_and_the_installation_shorten_a_rental():
    settings = RentalSettings(machines=(WISH,), max_nodes=1, budget_dollars=10)
    price = TrafficPrice(download=0.05)
    forecast = cost_forecast.build_forecast(settings, 1, [MatchedOffer(WISH, build_offer(traffic_price=price))])
    hourly = 0.5 + price.expected_dollars_per_hour
    assert forecast.dollars == pytest.approx(10 - (hourly + price.reserve_dollars_per_hour) * 25 / 60)
    assert forecast.hours * hourly + price.setup_download_dollars == pytest.approx(forecast.dollars)


def test_the_load_of_the_leader_grows_with_machines_and_games_up_to_its_budget():
    estimate = cost_forecast.estimate_leader_load
    load = estimate(100, 1)
    assert load.upload_mbit_per_s == pytest.approx(1.2)
    assert load.download_gb_per_hour == pytest.approx(0.45 * load.download_mbit_per_s)
    assert load.upload_mbit_per_s < load.download_mbit_per_s < estimate(100, 2).download_mbit_per_s
    assert estimate(100, 1000) == estimate(100, 2000)
    assert estimate(1100, 1).cores - load.cores == pytest.approx(0.4)
    assert 0.25 < estimate(3, 1).cores < estimate(2, 1).cores  # with few machines the owner audits too


@pytest.mark.parametrize("rental", [build_rental(phase="ending"), build_rental(provider="runpod")])
def test_machines_that_are_ending_or_outside_the_plan_are_not_forecast(rental):
    costs = build_stored_cost_report(build_ledger(rental))
    forecast = run_virtual(forecast_at_live_prices(RentalSettings(machines=(WISH,), max_nodes=1), 1, {}, costs))
    assert forecast.dollars_per_hour == WISH.max_dollars_per_hour
