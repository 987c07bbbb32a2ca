"""Peers of another cluster are named; peers of this one are asked rarely."""

import asyncio
from types import SimpleNamespace

import pytest

from managers.state.cluster_state import ClusterState
from p2p.membership.join.bootstrap import AdoptedClusterId, NodeInfo
from p2p.membership.join.client import PeerError
from p2p.membership.join.foreign_peers import SETTLED_POLLS, ForeignPeerMonitor
from p2p.transport.client.failure_reasons import EXPIRED
from tests.support.system.threadless_loop import threadless

OWN, OTHER = "a" * 32, "b" * 32


class Peers:
    """Peers by address, and who was asked."""

    def __init__(self, **clusters: str | None) -> None:
        self.cluster_ids = clusters
        self.asked: list[str] = []

    async def fetch_node_info(self, address: str) -> NodeInfo:
        self.asked.append(address)
        return NodeInfo(node=address, life="0" * 16, cluster_id=self.cluster_ids[address])


def test_a_peer_of_this_cluster_is_asked_again_after_a_while_and_any_other_at_each_look():
    peers = Peers(here=OWN, there=OTHER, new=None)
    watch = ForeignPeerMonitor("me", tuple(peers.cluster_ids), SimpleNamespace(state=ClusterState(cluster_id=OWN)))
    for _ in range(SETTLED_POLLS):
        asyncio.run(watch.check_peer_cluster_ids(peers))
        (remark,) = (condition.summary for condition in watch.health_conditions)
        assert "the peer there (there) is in the cluster bbb" in remark
    assert [peers.asked.count(it) for it in peers.cluster_ids] == [1, SETTLED_POLLS, SETTLED_POLLS]
    peers.cluster_ids["here"] = OTHER
    asyncio.run(watch.check_peer_cluster_ids(peers))
    assert len(watch.health_conditions) == 2


ADOPTER = NodeInfo(node="b", life="0" * 16, adopted=AdoptedClusterId(cluster_id="d" * 32, proposer="b"))


@pytest.mark.parametrize(
    ("name", "response", "warnings"),
    [("a", ADOPTER, 1), ("b", ADOPTER, 0), ("a", PeerError("expired", EXPIRED), 1), ("a", PeerError("down"), 0)],
)
@threadless
async def test_another_node_with_a_different_id_or_failing_tls_is_logged_once(caplog, name, response, warnings):
    async def fetch_node_info(_address):
        if isinstance(response, PeerError):
            raise response
        return response

    monitor = ForeignPeerMonitor(name, ["b:1"], SimpleNamespace(state=SimpleNamespace(cluster_id="c" * 32)))
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(monitor.run(SimpleNamespace(fetch_node_info=fetch_node_info), lambda: None), 200)
    assert len(monitor.health_conditions) == caplog.text.count("ERROR") == warnings
