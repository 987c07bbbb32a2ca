"""Wasted GPU time as people and Prometheus see it."""

from rich.console import Console

from managers.cluster.usage_records import WasteCause
from managers.report.explanations import BOTTLENECKS
from managers.state.printable_line import LINE_MAX
from p2p.api.prometheus_collector import render_metrics
from p2p.cli.node_commands.status import render_node_status
from tests.support.builders.rented_fleet import MeteredFleet
from tests.support.builders.statuses import build_advice_rows
from tests.tidy import ROOT


def render(status) -> str:
    console = Console(width=400)
    with console.capture() as captured:
        console.print(render_node_status(status))
    return captured.get()


def test_a_bottleneck_is_named_with_its_cost_and_remedy():
    fleet = MeteredFleet().start_all()
    fleet.silent = set(fleet.nodes[:3])
    status = fleet.status_after(31)
    (line,) = build_advice_rows(status)
    assert line.text == "25 % of the paid GPU time reached training in the last 30 minutes."
    assert line.why.startswith("75 % went to machines that were not responding. Check the leader's network")
    assert (line.id, line.cost) == ("waste", "1.5 of 2.0 GPU hours")
    assert line.why in render(status)
    metrics = render_metrics(status, fleet.cluster.state).decode()
    for sample in ("gpu_efficiency_ratio 0.25", 'gpu_waste_ratio{cause="silent"} 0.75', 'troubles{kind="waste"} 1.0'):
        assert f"ringrift_{sample}\n" in metrics


def test_a_normal_start_is_shown_without_advice():
    status = MeteredFleet().status_after(5)
    assert not build_advice_rows(status)
    assert "in the last 5 minutes. 100 % went to machines that were still starting." in render(status)


def test_every_cause_has_a_remedy_that_fits_a_line_a_label_and_documentation():
    for cause in WasteCause:
        assert len("100 % went to . " + "".join(BOTTLENECKS[cause])) <= LINE_MAX
        assert f"  {cause}: '" in (ROOT / "p2p/dashboard/money.js").read_text()
        assert f"| `{cause}` |" in (ROOT / "docs/formats/status.md").read_text()
