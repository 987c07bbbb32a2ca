"""What `rent` says before it rents; test_renter.py compares the figures with a run."""

import asyncio

import pytest

from managers.rental.cost_report import CostReport, build_cost_report
from p2p.cli.views.rental_costs import format_forecast
from p2p.rental.cost_forecast import forecast_at_live_prices
from ringrift_core.config.rental_section import MachineRequest, RentalSettings
from tests.unit.managers.rental.ledger_harness import WISH, LedgerHarness

REQUEST = MachineRequest(provider="runpod", max_dollars_per_hour=0.4, max_nodes=100)


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, "about 9.6 hours, for 385.57 of the 400.00 dollars"),
        ({}, "(no API key is set); assuming your maximum prices"),
        ({"max_dollars_per_hour": 5}, "only 12 of 100 machines can be rented: the total cost would be 5.20"),
        ({"max_nodes": 8}, "the entries allow 100 machines, but rental.max_nodes is 8"),
        ({"nodes_per_check": 2}, "ordered in about 98 min"),
        ({"budget_dollars": 50}, "the remaining budget is too small"),
        ({"budget_dollars": 0}, "nothing is rented until"),
        ({"machines": ()}, "rental.machines has no entries"),
    ],
)
def test_the_forecast_names_its_assumptions_and_what_limits_the_plan(changes, expected):
    settings = RentalSettings(
        **{"machines": (REQUEST,), "max_nodes": 100, "max_dollars_per_hour": 50, "budget_dollars": 450, **changes}
    )
    assert expected in "\n".join(
        format_forecast(asyncio.run(forecast_at_live_prices(settings, 1, {}, CostReport(dollars=50))))
    )


def test_machines_that_are_already_rented_are_part_of_the_forecast():
    renting = LedgerHarness()
    renting.join("aa")
    costs = build_cost_report(renting.ledger, "", (), renting.now, nothing_left=False)
    forecast = asyncio.run(forecast_at_live_prices(RentalSettings(machines=(WISH,), max_nodes=2), 1, {}, costs))
    assert forecast.dollars_per_hour == 0.5 + WISH.max_dollars_per_hour
