"""The leader must have a rented machine's results and needed nets before that machine leaves."""

from p2p.exchange.audits.result_handover import RESULTS_S
from p2p.exchange.audits.shard_source import ShardListing
from tests.support.nodes.exchange_node import RENTED, digests, fake_file, fake_shard

MATCH = fake_file("match", b"hex8_2p match")
NET = fake_file("net", b"net")
SHARD = fake_shard(1)
ROUTE = "POST /cluster/handover"


def build_with_guest(build_node, leader):
    node = build_node("a", "b", RENTED, leader=leader)
    node.peers[RENTED].hold(MATCH, NET)
    node.peers[RENTED].routes[ROUTE] = ShardListing(refs=(SHARD.ref,))
    return node


def list_unreplicated(node):
    return digests(*node.run(node.files.handover.list_unreplicated(RENTED)))


def test_only_the_leader_copies_the_results_of_a_recent_gauntlet(build_node):
    node = build_with_guest(build_node, "b")
    gauntlet = node.cluster.add_candidate(NET.sha256)
    node.cluster.node = RENTED
    node.cluster.finish_gauntlet(gauntlet)
    assert node.run(node.files.handover.copy_at_risk_files()) == 0
    node.elect("a")
    assert [node.run(node.files.handover.copy_at_risk_files()) for _ in range(2)] == [1, 0]
    assert list_unreplicated(node) == digests(SHARD)
    node.elect("b")
    assert list_unreplicated(node) == digests(SHARD, MATCH)
    node.advance(RESULTS_S)
    node.elect("b")
    node.peers[RENTED].requests.clear()
    assert list_unreplicated(node) == digests(SHARD)
    assert len(node.peers[RENTED].requests) == 1


def test_a_guest_stays_until_the_leader_has_the_net_that_it_trained(build_node):
    node = build_with_guest(build_node, "b")
    node.cluster.node = RENTED
    node.cluster.train_net(NET.sha256)
    assert list_unreplicated(node) == digests(SHARD, NET)
    node.peers["b"].hold(NET)
    assert list_unreplicated(node) == digests(SHARD)
    node.peers[RENTED].routes[ROUTE] = b"garbage"
    assert node.run(node.files.handover.list_unreplicated(RENTED)) is None
    node.withdraw(RENTED)
    assert list_unreplicated(node) == set()
