"""Every query of the dashboard and of the alert rules gives data in a real Prometheus.

It scrapes `recorded/`: `/metrics` of the three nodes of a `ringrift-p2p up --profile demo` with a champion. After a
change of a metric that a query uses, record them again with curl. That cluster rents nothing, so the metrics of
rented GPUs come from a simulated fleet. A healthy cluster has no series of conditions, so some are added with a
count of 0. The recorded champion has no result against the bundled net, so one is added.
"""

import json
import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from prometheus_client.parser import text_string_to_metric_families

from managers.runtime.condition import Condition, ConditionType, Severity
from p2p.api.prometheus_collector import render_metrics
from tests.deploy.prometheus_server import JOB, Prometheus, prometheus, recorded_targets, rules_of
from tests.support.builders.nights import good_night
from tests.support.builders.rented_fleet import MeteredFleet
from tests.tidy import ROOT
from tests.unit.p2p.api.test_prometheus_collector import DOCUMENTED

GRAFANA = ROOT / "deploy" / "grafana"
RECORDED = Path(__file__).with_name("recorded")
DASHBOARD = json.loads((GRAFANA / "unified-ai-loop-dashboard.json").read_text())
VALUES = {"$cluster": JOB, "$game": "square8_2p", "$node": ".*"}
CONDITION = re.compile(r" (?:[<>]=?|==) [\d.]+")


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Prometheus]:
    folder = tmp_path_factory.mktemp("prometheus")
    scraped, fleet = shutil.copytree(RECORDED, folder / "scraped"), MeteredFleet().start_all()
    conditions = [Condition(type=ConditionType.BACKUP_STALLED, severity=level, message="") for level in Severity]
    status = fleet.status_after(6).model_copy(update={"conditions": conditions})
    lines = render_metrics(status, fleet.cluster.state, ledger=good_night().ledger).decode().splitlines(keepends=True)
    with (scraped / "node-1.txt").open("a") as file:
        file.writelines(line for line in lines if re.search('ringrift_gpu_|ringrift_rental_|"waste"', line))
        file.writelines(line.replace(" 1.0", " 0") for line in lines if line.startswith("ringrift_conditions"))
        file.write('ringrift_production_model_bundled_win_ratio{model_id="square8_2p"} 0.38\n')
    with (
        recorded_targets(scraped) as targets,
        prometheus(folder, targets, GRAFANA / "ringrift-alerts.yaml") as found,
    ):
        yield found


def filled(expression: str) -> str:
    """A query as Grafana sends it."""
    for name, value in VALUES.items():
        expression = expression.replace(name, value)
    assert "$" not in expression, expression
    return expression


def queries() -> Iterator[tuple[str, str]]:
    """The queries of panels and annotations, each with its title."""
    subjects: list[dict[str, Any]] = [{"title": it["name"], "targets": [it]} for it in DASHBOARD["annotations"]["list"]]
    for subject in [*DASHBOARD["panels"], *subjects]:
        for target in subject.get("targets", ()):
            if "expr" in target:
                yield subject["title"], filled(target["expr"])


def test_every_query_of_the_dashboard_gives_data(server: Prometheus):
    asked = list(queries())
    assert len(asked) > 20
    assert [title for title, query in asked if not server.query(query)] == []


def test_every_variable_has_values(server: Prometheus):
    found = {}
    for variable in DASHBOARD["templating"]["list"]:
        if variable["type"] == "query":
            asked = re.fullmatch(r"label_values\((.*), (\w+)\)", filled(variable["query"]["query"]))
            assert asked is not None
            found[variable["name"]] = {series["metric"][asked[2]] for series in server.query(asked[1])}
    assert found == {"cluster": {JOB}, "game": {"square8_2p"}, "node": {"node-1", "node-2", "node-3"}}


def test_every_alert_has_data_and_none_fires_in_a_normal_cluster(server: Prometheus):
    for group in yaml.safe_load((GRAFANA / "ringrift-alerts.yaml").read_text())["groups"]:
        for rule in group["rules"]:
            without_conditions, conditions = CONDITION.subn("", rule["expr"])
            assert conditions, rule["alert"]
            assert server.query(without_conditions), rule["alert"]
    assert {(it["health"], it["state"]) for it in rules_of(server)} == {("ok", "inactive")}


def test_the_recorded_metrics_are_those_of_today():
    for path in RECORDED.iterdir():
        for family in text_string_to_metric_families(path.read_text()):
            if family.samples:
                assert (family.type, set(family.samples[0].labels)) == DOCUMENTED.get(family.name), family.name
