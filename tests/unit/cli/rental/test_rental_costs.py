"""What people read about their spending and its forecast."""

import pytest

from managers.rental.cost_report import CostReport, build_stored_cost_report
from p2p.cli.rental.rental_costs import format_cost_summary, format_forecast, render_costs
from p2p.rental.cost_forecast import CostForecast
from tests.unit.cli.harness import render_lines
from tests.unit.managers.rental.ledger_harness import LedgerHarness


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ({"end_all_lifted": True}, "renting resumes"),
        ({"traffic_dollars": 1.5}, "traffic: 1.50"),
        ({"nothing_left": True}, "no machines are left"),
        ({"is_exhausted": True, "unspent_dollars": 0.5, "waits": "no offers"}, "ended with 0.50 dollars unspent"),
        ({"waits": "no offers"}, "not renting more machines: no offers"),
        ({"would_rent": ("H100", "H100")}, "would rent: 2 x H100"),
        ({"troubles": ("bad key",)}, "trouble: bad key"),
    ],
)
def test_each_condition_adds_one_line_to_the_spending(fields, text):
    _spent, _rate, line = format_cost_summary(CostReport(**fields))
    assert text in line


def test_machines_and_their_kinds_are_listed_with_their_costs():
    harness = LedgerHarness()
    harness.join("aa")
    costs = build_stored_cost_report(harness.ledger)
    machine = costs.machines[0].model_copy(update={"dollars": 2, "games": 80, "why": "idle"})
    kind = costs.kinds[0].model_copy(update={"hours": 4, "dollars": 2, "games_per_dollar": 40, "elo_per_dollar": None})
    lines = render_lines(render_costs(CostReport(machines=(machine,), kinds=(kind,), lasts_h=16)))
    assert "lasts 16.0 h" in lines[0]
    assert lines[3].endswith("joined: idle 0.500 2.00 80")
    assert lines[5].endswith("4.0 2.00 40.0 -")


def test_a_forecast_says_if_its_machines_will_not_be_ordered():
    forecast = CostForecast(
        machines=2, max_nodes=4, ordering_minutes=0.5, dollars_per_hour=1, traffic_dollars_per_hour=0,
        remaining_dollars=0, dollars=0, hours=None, notes=(), blockers=("no key",), first_machines=("L4 at vast",) * 2,
        owner={"cores": 1, "download_mbit_per_s": 1, "upload_mbit_per_s": 1, "download_gb_per_hour": 1},
    )  # fmt: skip
    lines = format_forecast(forecast)
    assert lines[0].endswith("2 with L4 at vast, but none while renting is blocked")
    assert "until rental.budget_dollars is set" in lines[2]
