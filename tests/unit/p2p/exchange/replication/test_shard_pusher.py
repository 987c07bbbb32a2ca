"""Machines that may vanish have their new shards copied at once."""

import pytest

from p2p.exchange.replication.shard_pusher import IDLE_S
from tests.support.nodes.exchange_node import INVITED, RENTED, fake_shard

NEW, OLD = fake_shard(1), fake_shard(2)


@pytest.mark.parametrize(
    ("name", "settings", "is_pushed", "wakes_guest_replication"),
    [
        ("a", {}, False, False),
        ("a", {"node": {"spot": True}}, True, False),
        (INVITED, {}, True, False),
        (RENTED, {}, False, True),
    ],
)
def test_a_reported_shard_is_offered_once_if_its_machine_may_vanish(
    build_node, name, settings, is_pushed, wakes_guest_replication
):
    node = build_node(name, "b", exchange={"strategy": "auto"}, **settings)
    pusher = node.files.new_shards
    node.store(NEW, OLD)
    node.start_service(pusher)
    pusher.queue_reported_shard(None, {"event": "shard", "name": f"{NEW.ref.stem}.npz"})
    node.advance(1)
    assert node.peers["b"].take_offered_shards() == ([NEW.sha256] if is_pushed else [])
    assert node.files.replicator.wake.is_set() == wakes_guest_replication
    node.advance(IDLE_S)
    assert not node.peers["b"].requests
