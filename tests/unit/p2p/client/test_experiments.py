"""How long ExperimentClient waits for a node."""

import pytest

from managers.experiments.schemas import ExperimentReport
from p2p.client import experiments
from p2p.transport.client.errors import NodeRefusal, NodeUnreachable
from tests.support.nodes.scripted_client import ScriptedClient

RUNNING = {
    **dict.fromkeys(ExperimentReport.model_fields, 1),
    **dict.fromkeys(("name", "game", "summary", "cost", "base"), ""),
    **dict.fromkeys(("plan", "variants", "trials", "jobs"), ()),
    "kind": "match",
    "unit": "core",
    "status": "running",
}


@pytest.fixture
def node(monkeypatch):
    node = ScriptedClient()
    monkeypatch.setattr(experiments, "time", node)
    return node


def test_waiting_reports_progress_and_survives_a_restart(node):
    node.responses["GET /experiments/1"] = [RUNNING, NodeUnreachable("down"), RUNNING | {"status": "cancelled"}]
    progress = []
    assert experiments.ExperimentClient(node.request).wait(1, progress.append).status == "cancelled"
    assert [report.status for report in progress] == ["running"]


@pytest.mark.parametrize(
    ("error", "limit_s"),
    [(NodeUnreachable("down"), experiments.OUTAGE_S), (NodeRefusal("unknown", 404), experiments.LAG_S)],
)
def test_waiting_gives_up_later_on_an_outage_than_on_a_refusal(node, error, limit_s):
    node.responses["GET /experiments/1"] = [error]
    with pytest.raises(type(error)):
        experiments.ExperimentClient(node.request).wait(1)
    assert limit_s < node.slept_s <= limit_s + experiments.POLL_S
