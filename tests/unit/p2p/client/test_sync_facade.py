"""Arguments of a sync are checked before the node is called, and a strategy is stored before the sync."""

import pytest

from p2p.client import sync_facade
from ringrift_core.errors import RulesError
from tests.support.nodes.scripted_client import ScriptedClient
from tests.support.system.threadless_loop import threadless


@pytest.fixture(autouse=True)
def node(monkeypatch):
    node = ScriptedClient()
    monkeypatch.setattr(sync_facade, "node_http", lambda: node)
    return node


@pytest.mark.parametrize(
    ("method", "arguments"),
    [
        ("sync", ["logs"]),
        ("sync_games", ["hex9_2p"]),
        ("sync_models", ["hex8_2p.pth"]),
        ("sync_models", ["canonical_hex8_2p"]),
        ("sync_models", [None, "broadcast"]),
    ],
)
@threadless
async def test_invalid_arguments_are_refused(method, arguments):
    with pytest.raises(RulesError):
        await getattr(sync_facade.SyncFacade(), method)(*arguments)


@threadless
async def test_a_strategy_is_set_for_the_cluster_or_for_one_net(node):
    node.responses = {
        "POST /admin/config": [{"changed": True, "revision": 2, "dry_run": False, "changes": []}],
        "POST /admin/distribute-model": [{"game": "hex8_2p", "sha256": "a", "nodes": [], "missing": []}],
        "POST /admin/sync": [{"done": True, "files": 0, "nodes": [], "problems": []}],
    }
    await sync_facade.AutoSyncDaemon().set_strategy("hybrid")
    await sync_facade.SyncFacade().sync_models("canonical_hex8_2p.pth", "broadcast")
    assert [body for _, body in node.requests] == [
        {"set": {"exchange.strategy": "hybrid"}},
        {"model_path": "canonical_hex8_2p.pth", "strategy": "broadcast"},
        {"what": "models"},
    ]
