"""The dashboard keeps the rules of Grafana's JSON model, and can be understood without this repository."""

import json
import re
from itertools import combinations
from typing import Any

from p2p.api.prometheus_collector import PROBLEM_KINDS
from tests.tidy import ROOT

TEXT = (ROOT / "deploy" / "grafana" / "unified-ai-loop-dashboard.json").read_text()
DASHBOARD = json.loads(TEXT)
PANELS: list[dict[str, Any]] = [it for it in DASHBOARD["panels"] if it["type"] != "row"]
PARTS_OF_GRAFANA_10 = {"stat", "table", "timeseries", "state-timeline"}
COLUMNS = 24


def test_it_has_the_documented_address_and_fits_any_grafana():
    assert (DASHBOARD["uid"], DASHBOARD["id"]) == ("unified-ai-loop", None)
    assert {it["type"] for it in PANELS} <= PARTS_OF_GRAFANA_10
    sources = [it["datasource"] for it in [*PANELS, *(target for it in PANELS for target in it["targets"])]]
    assert all(it == {"type": "prometheus", "uid": "${datasource}"} for it in sources)
    names = [it["name"] for it in DASHBOARD["templating"]["list"]]
    assert names == ["datasource", "cluster", "game", "node"]
    assert set(re.findall(r"\$\{?(\w+)", TEXT)) - {"__all"} == set(names)


def test_panels_lie_side_by_side():
    cells = []
    for panel in DASHBOARD["panels"]:
        x, y, width, height = (panel["gridPos"][it] for it in "xywh")
        assert x + width <= COLUMNS
        cells.append({(column, line) for column in range(x, x + width) for line in range(y, y + height)})
    assert not any(one & other for one, other in combinations(cells, 2))
    assert len({it["id"] for it in DASHBOARD["panels"]}) == len(DASHBOARD["panels"])


def test_every_panel_says_what_it_shows_and_asks_one_cluster():
    for panel in PANELS:
        assert panel["title"]
        assert panel["description"].endswith("."), panel["title"]
        assert len({it["refId"] for it in panel["targets"]}) == len(panel["targets"])
        assert all('job="$cluster"' in it["expr"] for it in panel["targets"]), panel["title"]
        if panel["type"] == "timeseries":
            assert panel["fieldConfig"]["defaults"]["unit"]


def test_every_trouble_has_a_sentence():
    (panel,) = (it for it in PANELS if it["title"] == "Problems over time")
    assert [it["matcher"]["options"] for it in panel["fieldConfig"]["overrides"]] == list(PROBLEM_KINDS)
