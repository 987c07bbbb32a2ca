"""From which nodes a net is fetched, and how a node sees the others."""

from pathlib import Path

import pytest

from p2p.exchange import context
from ringrift_core.selfplay.shard_manifest import ShardManifest
from tests.support.builders.cluster_state import GAME, OTHER_GAME, selfplay
from tests.support.nodes.exchange_node import INVITED, RENTED, RENTED_2, RENTED_3, fake_file, fake_shard

NET = fake_file("net", b"net")


def fetch_net(node, holder=None):
    """Return the strategy by which the net came, and the nodes that were asked for it."""
    node.run(node.files.fetch_net(GAME, NET.sha256, holder))
    asked = {name for name, peer in node.peers.items() if peer.bodies(f"GET /blobs/{NET.sha256}/chunks")}
    return node.files.fetcher.receipts[NET.sha256].strategy, asked


@pytest.mark.parametrize(
    ("leader", "source", "waited_s"),
    [("has it", ("broadcast", {"b"}), 0), ("lacks it", ("hybrid", {"b", "c"}), 3), ("is silent", ("hybrid", {"c"}), 0)],
)
def test_a_broadcast_falls_back_to_other_nodes_if_the_leader_does_not_send(
    build_node, monkeypatch, leader, source, waited_s
):
    monkeypatch.setattr(context, "BROADCAST_WAIT_S", 3)
    node = build_node("a", "b", "c", leader="b", exchange={"strategy": "broadcast"})
    node.cluster.force_promote(NET.sha256)
    node.peers["b" if leader == "has it" else "c"].hold(NET)
    if leader == "is silent":
        node.silent_nodes["b"] = "silent"
    assert fetch_net(node) == source
    assert node.loop.time() == waited_s
    assert bool(node.peers["b"].bodies(f"POST /blobs/{NET.sha256}/parent")) == (leader != "has it")


@pytest.mark.parametrize(
    ("name", "trainer", "holder", "strategy"),
    [("a", RENTED, None, "hybrid"), ("a", None, RENTED, "hybrid"), (RENTED_3, None, None, "ephemeral")],
)
def test_a_net_among_rented_machines_comes_from_those_that_play_its_game(build_node, name, trainer, holder, strategy):
    node = build_node(name, "b", RENTED, RENTED_2, leader="b", exchange={"strategy": "auto"})
    if trainer:
        node.cluster.node = trainer
        node.cluster.train_net(NET.sha256)
    node.silent_nodes[RENTED] = "silent"
    node.start_job(selfplay(), RENTED_2)
    node.start_job(selfplay(OTHER_GAME), "guest.10000004")
    node.cluster.lease(node.cluster.enqueue(selfplay()), "guest.10000005")
    node.peers[RENTED_2].hold(NET)
    assert fetch_net(node, holder) == (strategy, {RENTED_2})


def test_the_net_that_played_a_shard_is_fetched_for_its_audit(build_node):
    node = build_node("a", "b")
    node.peers["b"].hold(NET)
    manifest = ShardManifest.parse(fake_shard(1, player=NET.sha256).manifest)
    assert Path(node.run(node.files.fetch_shard_player_net(manifest))).read_bytes() == NET.content


def test_guests_count_as_spot_nodes(build_node):
    node = build_node("a", INVITED)
    node.cluster.join("b", spot=True)
    assert node.files.live_nodes().spot == {"b", INVITED}


def test_shards_are_matched_against_the_present_jobs(build_node):
    node = build_node("a", INVITED)
    before = node.files.requested_selfplay()
    assert node.files.requested_selfplay() is before
    node.cluster.join("b")
    assert node.files.requested_selfplay().state is node.state


def test_background_copies_keep_to_the_bandwidth_setting(build_node):
    node = build_node("a", exchange={"bandwidth_mbit": 80})
    node.run(node.files.throttle(50_000_000))
    assert node.loop.time() == 4, "five seconds, less the burst"
