"""What RollbackManager sends, and which refusals it raises."""

import pytest

from p2p.client import rollback
from p2p.transport.client.errors import NodeRefusal
from ringrift_core.registry import RollbackThresholds
from tests.support.builders.cluster_state import GAME, A
from tests.support.nodes.scripted_client import ScriptedClient


@pytest.fixture
def node(monkeypatch):
    node = ScriptedClient()
    monkeypatch.setattr(rollback, "node_http", lambda: node)
    return node


def test_the_chosen_digest_is_sent_and_a_missing_permission_raises(node):
    node.responses["POST /admin/rollback"] = [NodeRefusal("forbidden", 403)]
    with pytest.raises(NodeRefusal):
        rollback.RollbackManager().rollback_model(GAME, to_sha256=A)
    assert node.requests[0][1]["to_sha256"] == A


def test_thresholds_that_the_node_has_applied_need_not_match_its_settings(node):
    thresholds = RollbackThresholds(elo_drop_threshold=12)
    node.responses[f"GET /admin/rollback/{GAME}"] = [
        {"should_rollback": True, "reason": "weaker", "thresholds": thresholds}
    ]
    assert rollback.RollbackManager(thresholds=thresholds).should_rollback(GAME) == (True, "weaker")
