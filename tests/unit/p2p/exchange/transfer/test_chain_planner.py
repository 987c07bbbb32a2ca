"""Only nodes that can be dialled relay a net, and only recently used chains are remembered."""

from p2p.exchange.transfer import chain_planner
from p2p.exchange.transfer.chain_planner import ChainParentRequest
from tests.support.builders.cluster_state import A, B, C

REQUEST = ChainParentRequest(chunks=10, sources=("source",))


def test_the_least_recently_used_chain_is_forgotten(build_node, monkeypatch):
    monkeypatch.setattr(chain_planner, "PLANS_MAX", 2)
    node = build_node("a", "behind-nat", leader="a")
    node.cluster.join("b", addresses=("b:8770",))
    plans = node.files.plans
    for net in (A, B, A, C):
        for name in ("stranger", "behind-nat", "b"):
            plans.assign_parent(net, name, REQUEST)
    assert plans.assign_parent(A, "b", REQUEST).parent == "source"
    assert [node.run(plans.request_parent(net, ["source"], 10, [])) for net in (A, B)] == ["b", "source"]
