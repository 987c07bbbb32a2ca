"""Nodes copy each other's shards within their quota, and report when that stops."""

import pytest

from managers.state.commands import Drain
from p2p.exchange.audits.verifying_fetcher import INVALID_BLOCK_S
from p2p.exchange.manifests import compute_root_digest
from p2p.exchange.replication import shard_replicator
from p2p.exchange.replication.shard_replicator import SOON_S
from ringrift_core.audit.reader_messages import ShardCheckResponse
from ringrift_core.errors import StorageError
from tests.support.builders.cluster_state import GAME, OTHER_GAME, START, A, selfplay
from tests.support.nodes.exchange_node import INVITED, RENTED, RENTED_2, SHARD_BYTES, digests, fake_shard

NEW, OLD, OLDEST = fake_shard(1), fake_shard(2), fake_shard(3)


def sync(node):
    return node.run(node.files.shards.fetch_missing())


def test_planned_shards_are_copied_once_and_published_by_game(build_node):
    node = build_node("a", "b")
    shards = NEW, OLD, fake_shard(1, game=OTHER_GAME)
    assert sync(node) == 0
    node.peers["b"].hold(*shards)
    node.run(node.files.peers.refresh())
    assert {download.name for download in node.files.shards.planned_fetches()} == digests(*shards)
    assert [sync(node), sync(node)] == [3, 0]
    assert node.copied_games == [(GAME, 4), (OTHER_GAME, 2)]
    assert (node.files.shards.passes.ended, node.files.shards.passes.fetched) == (3, 3)
    assert node.files.manifest_root == compute_root_digest(shard.ref for shard in shards)


def test_own_shards_count_once_copied_and_a_lack_of_copies_is_reported(build_node):
    node = build_node("a", "b")
    node.store(NEW, OLD, fake_shard(1, parts=(NEW, OLD)))
    node.store(OLDEST, own=False)
    sync(node)
    assert not node.duty("replication").last_error
    sync(node)
    assert "copied 2 of" in node.duty("replication").last_error
    node.peers["b"].hold(NEW, OLDEST)
    sync(node)
    assert node.files.table.announced == {NEW.ref.stem}
    assert not node.duty("replication").last_error


def test_a_failed_fetch_is_reported_until_it_succeeds_after_a_pause(build_node, monkeypatch):
    monkeypatch.setattr(shard_replicator, "REFUSED_PASSES", 2)
    node = build_node("a", "b")
    node.peers["b"].refs[NEW.sha256] = NEW.ref
    assert sync(node) == 0
    assert NEW.ref.stem in node.files.shards.passes.problems[0]
    node.peers["b"].hold(NEW)
    assert [sync(node), sync(node)] == [0, 0]
    assert NEW.ref.stem in node.duty("replication").last_error
    assert sync(node) == 1
    assert not node.files.shards.passes.problems
    assert not node.duty("replication").last_error


def test_a_failed_fetch_is_not_reported_while_others_succeed_or_once_it_is_not_needed(build_node):
    node = build_node("a", "b")
    node.peers["b"].refs[NEW.sha256] = NEW.ref
    node.peers["b"].hold(OLD)
    sync(node)
    assert not node.duty("replication").last_error
    node.peers["b"].refs.clear()
    sync(node)
    assert not node.duty("replication").last_error


@pytest.mark.parametrize(
    ("response", "is_reported"), [(ShardCheckResponse(problem="too large"), False), (StorageError("disk"), True)]
)
def test_a_guest_is_skipped_after_a_failure_which_is_reported_only_if_it_is_local(
    build_node, monkeypatch, response, is_reported
):
    monkeypatch.setattr(shard_replicator, "REFUSED_PASSES", 0)
    node = build_node("a", INVITED)
    node.start_job(selfplay(), INVITED)
    node.peers[INVITED].hold(NEW)
    node.check_response = response
    sync(node)
    assert bool(node.duty("replication").last_error) == is_reported
    node.check_response = ShardCheckResponse()
    assert [sync(node), sync(node)] == [0, 0]
    node.advance(INVALID_BLOCK_S)
    assert sync(node) == 1


def test_old_copies_make_space_only_for_verified_shards_and_not_during_a_training(build_node):
    node = build_node("a", "b", INVITED, exchange={"shards_gb": 1.5 * SHARD_BYTES / 1e9})
    node.store(OLDEST)
    node.store(OLD, own=False)
    node.peers[INVITED].refs[A] = fake_shard(0).ref
    sync(node)
    assert node.stored_shards() == digests(OLD, OLDEST)
    node.peers[INVITED].refs.clear()
    node.peers["b"].hold(NEW)
    node.jobs.training_jobs = ["running"]
    sync(node)
    assert node.stored_shards() == digests(OLD, OLDEST)
    node.jobs.training_jobs = []
    sync(node)
    assert node.stored_shards() == digests(NEW, OLDEST)


def test_merged_rejected_and_expired_shards_are_not_fetched(build_node):
    node = build_node("a", "b")
    merged = fake_shard(1, parts=(NEW, OLD))
    node.store(merged, own=False)
    node.peers["b"].hold(merged, NEW, OLDEST, fake_shard(0))
    node.files.table.rejected[fake_shard(0).sha256] = None
    node.files.table.deleted_until[GAME] = OLDEST.ref.at
    assert sync(node) == 0


@pytest.mark.parametrize(("name", "missing_on"), [("a", [("b",)]), (RENTED_2, [])])
def test_shards_of_silent_nodes_are_missing_unless_withdrawn_or_audited(build_node, name, missing_on):
    node = build_node(name, "b", INVITED, RENTED)
    node.files.table.deleted_until[GAME] = START
    shards = {"b": NEW, INVITED: OLD, RENTED: OLDEST}
    for peer, shard in shards.items():
        node.peers[peer].hold(shard)
    sync(node)
    node.silent_nodes = dict.fromkeys(shards, "silent")
    node.withdraw(INVITED)
    sync(node)
    assert [missing.nodes for missing in node.files.table.missing] == missing_on


def test_a_guests_offer_is_accepted_only_by_the_node_that_counts_it_and_only_once(build_node):
    node = build_node("a", "b", INVITED)
    node.start_job(selfplay(), INVITED)
    merged = fake_shard(1, parts=(OLDEST, fake_shard(4)))
    node.store(merged, OLD)
    node.peers["b"].hold(OLD)
    node.cluster.do(Drain(node="b"))
    sync(node)
    node.peers[INVITED].hold(NEW, OLD, OLDEST)

    def offer(shard):
        return node.run(node.files.shards.accept_shard_offer(shard.ref, INVITED))

    assert [offer(shard) for shard in (NEW, OLD, OLDEST)] == [True, False, False]
    node.cluster.do(Drain(node="b", draining=False))
    node.cluster.do(Drain(node="a"))
    assert not offer(NEW)


def test_a_new_neighbour_in_a_large_cluster_does_not_count_games_again(build_node):
    node = build_node("a", INVITED, RENTED)
    node.grow_to_large_cluster()
    node.start_job(selfplay(), INVITED)
    node.peers[INVITED].hold(NEW, OLD)
    node.count_games(INVITED, OLD.ref.at)
    node.start_service(node.files.shards)
    node.advance(2 * SOON_S)
    assert node.stored_shards() == digests(NEW)
    assert node.files.shards.passes.started == 1
    assert not node.peers[RENTED].requests


def test_a_pass_publishes_that_a_guest_was_restored(build_node):
    node = build_node("a", INVITED)
    node.withdraw(INVITED)
    node.advance(3600)
    sync(node)
    assert node.state.withdrawals[INVITED].reason == ""


@pytest.mark.parametrize(("shards", "passes"), [((), 3), ((NEW,), 1)])
def test_the_first_passes_come_quickly_until_a_shard_counts(build_node, monkeypatch, shards, passes):
    monkeypatch.setattr(shard_replicator, "SOON_PASSES", 3)
    node = build_node("a", exchange={"interval_seconds": 60})
    node.store(*shards)
    node.start_service(node.files.shards)
    node.advance(30)
    assert node.files.shards.passes.ended == passes
    assert node.run(node.files.shards.passes.trigger_and_await_pass(1))
    assert node.files.shards.passes.ended == passes + 1
