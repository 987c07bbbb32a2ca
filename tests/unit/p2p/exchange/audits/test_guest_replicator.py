"""A rented machine has its shards copied to the next one, and a sample of them to the leader."""

import itertools

import pytest

from managers.state.commands import Drain
from p2p.exchange.audits import guest_replicator
from p2p.exchange.audits.guest_replicator import ARCHIVE_S, ATTEMPTS_MAX, RETRY_S
from p2p.transport.client.signed_calls import UnreachableError
from tests.support.builders.cluster_state import START, A, B
from tests.support.nodes.exchange_node import RENTED, RENTED_2, RENTED_3, SHARD_BYTES, digests, fake_shard, refusal

NEW, OLD, OLDEST = fake_shard(1), fake_shard(2), fake_shard(3)
OFFER = "POST /cluster/shards"


def replicate(node, after_s=0):
    """Run a pass, and return the offered digests by node."""
    node.advance(after_s)
    node.run(node.files.replicator.replicate())
    return {name: offered for name, peer in node.peers.items() if (offered := peer.take_offered_shards())}


def flush(node):
    return digests(*node.run(node.files.handover.list_unreplicated(node.name)))


def test_the_next_guest_gets_each_shard_once_and_all_guests_share_the_rate_of_the_archive(build_node):
    node = build_node(RENTED, RENTED_2, "a", leader="a")
    assert replicate(node) == {}
    node.store(NEW, OLD, fake_shard(-9000))
    node.store(OLDEST, own=False)
    assert replicate(node) == {RENTED_2: [NEW.sha256, OLD.sha256], "a": [NEW.sha256]}
    assert replicate(node, after_s=2 * ARCHIVE_S - 1) == {}
    assert replicate(node, after_s=1) == {"a": [OLD.sha256]}
    assert node.duty("guest_replication").last_success_at == node.clock()


def test_a_large_shard_delays_the_next_one_to_the_archive(build_node, monkeypatch):
    monkeypatch.setattr(guest_replicator, "ARCHIVE_BYTES_S", 4)
    monkeypatch.setattr(guest_replicator, "ARCHIVE_LOAD", 0.5)
    node = build_node(RENTED, "a", leader="a")
    node.store(NEW, OLD)
    assert replicate(node) == {"a": [NEW.sha256]}
    assert replicate(node, after_s=49) == {}
    assert replicate(node, after_s=1) == {"a": [OLD.sha256]}
    assert node.duty("guest_replication").last_success_at == node.clock()


def test_a_fast_guest_copies_within_a_budget_and_before_it_leaves_all_that_no_run_has_read(build_node, monkeypatch):
    monkeypatch.setattr(guest_replicator, "COPY_BURST_BYTES", SHARD_BYTES)
    monkeypatch.setattr(guest_replicator, "COPY_BYTES_S", 0)
    node = build_node(RENTED, RENTED_2)
    node.cluster.train_net(A)
    newest, unread = fake_shard(-2), fake_shard(-1)
    node.store(newest, unread, OLD)
    assert replicate(node) == {RENTED_2: [newest.sha256]}
    node.store(fake_shard(-3))
    assert replicate(node) == {}
    assert not node.duty("guest_replication").last_error
    node.cluster.do(Drain(node=RENTED))
    assert replicate(node) == {RENTED_2: [fake_shard(-3).sha256, unread.sha256]}


def test_shards_are_copied_again_when_their_holder_drains(build_node):
    node = build_node(RENTED, RENTED_2, RENTED_3)
    node.store(NEW)
    (holder,) = replicate(node)
    node.cluster.do(Drain(node=holder))
    assert replicate(node).keys() == {RENTED_2, RENTED_3} - {holder}


@pytest.mark.parametrize("receiver", [RENTED_2, "a"])
def test_a_refused_shard_is_retried_after_a_pause_and_then_given_up(build_node, receiver):
    node = build_node(RENTED, receiver, leader="a" if receiver == "a" else None)
    node.cluster.do(Drain(node=RENTED))
    node.store(NEW, OLD)
    errors = itertools.cycle([refusal(), UnreachableError(receiver, "is down")])
    node.peers[receiver].routes[OFFER] = lambda _: next(errors)
    for _ in range(ATTEMPTS_MAX):
        assert replicate(node, after_s=RETRY_S) == {receiver: [NEW.sha256]}
        assert replicate(node, after_s=1) == {}
    assert replicate(node, after_s=RETRY_S) == {receiver: [OLD.sha256]}
    assert bool(node.duty("guest_replication").last_error) == (receiver == RENTED_2)


def test_a_leaving_guest_waits_until_its_shards_are_copied_and_counted(build_node):
    node = build_node(RENTED, RENTED_2, "a", leader="a")
    node.store(NEW, OLD)
    node.count_games(RENTED, OLD.ref.at)
    assert flush(node) == digests(NEW, OLD)
    assert node.files.replicator.wake.is_set()
    assert node.files.table.announced == {NEW.ref.stem, OLD.ref.stem}
    assert replicate(node) == {RENTED_2: [NEW.sha256, OLD.sha256], "a": [NEW.sha256, OLD.sha256]}
    assert flush(node) == digests(NEW)
    node.count_games(RENTED, NEW.ref.at)
    assert flush(node) == set()


def test_the_last_guest_hands_over_to_the_leader_unless_its_archive_is_full(build_node):
    node = build_node(RENTED, "a", leader="a")
    node.store(NEW, OLD, OLDEST)
    node.count_games(RENTED, START)
    node.peers["a"].routes[OFFER] = refusal(archive_full=True)
    assert flush(node) == digests(NEW, OLD, OLDEST)
    replicate(node)
    assert flush(node) == set()
    assert replicate(node) == {}
    node.peers["a"].routes.clear()
    assert replicate(node, after_s=ARCHIVE_S) == {"a": [NEW.sha256]}
    assert replicate(node) == {}
    assert flush(node) == digests(OLD, OLDEST)
    assert replicate(node) == {"a": [OLD.sha256, OLDEST.sha256]}
    assert flush(node) == set()


def test_shards_from_before_the_replay_window_are_not_copied(build_node):
    node = build_node(RENTED, RENTED_2)
    node.cluster.train_net(A)
    node.count_games(RENTED, START, rows=1_000_000)
    node.cluster.train_net(B, rows_made=1_000_000)
    node.store(NEW, fake_shard(5000))
    assert replicate(node) == {RENTED_2: [NEW.sha256]}
