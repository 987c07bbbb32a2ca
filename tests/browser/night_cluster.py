"""Serves a made-up night to the dashboard, through the product's own builders of responses."""

from managers.rental.cost_report import build_cost_report
from managers.report.diagnostics.advice import build_advice
from managers.report.summary.builder import build_summary
from tests.browser.fake_cluster import FakeCluster
from tests.support.builders.nights import Night


class NightCluster(FakeCluster):
    def __init__(self, night: Night) -> None:
        super().__init__(machines=1)
        self.inputs = night.inputs()

    def on_status(self, _name, _query):
        return self.inputs.status

    def on_advice(self, _name, _query):
        return build_advice(self.inputs.status)

    def on_summary(self, _name, query):
        return build_summary(self.inputs, query.get("period", "budget"))

    def on_costs(self, _name, _query):
        return build_cost_report(self.inputs.ledger, "", (), self.now, nothing_left=False)
