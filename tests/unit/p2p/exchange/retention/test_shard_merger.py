"""Old shards are merged, and deleted only once their games have been found in a replicated merged shard."""

from subprocess import CompletedProcess

import pytest

from managers.state.commands import Cancel
from p2p.exchange.retention import shard_merger
from ringrift_core.audit.reader_messages import ShardCheckResponse
from ringrift_core.errors import StorageError
from tests.support.builders.cluster_state import GAME, OTHER_GAME, training
from tests.support.nodes.exchange_node import digests, fake_shard

PARTS = (fake_shard(5001), fake_shard(5002))
MERGED = fake_shard(5001, parts=PARTS)


@pytest.fixture(autouse=True)
def merge_pairs(monkeypatch):
    monkeypatch.setattr(shard_merger, "PARTS_MAX", 2)


def count_merges(node):
    node.commands.clear()
    node.run(node.files.merger.run_pass())
    return len(node.commands)


def test_a_merge_waits_for_enough_old_unmerged_shards_of_one_game_made_here(build_node):
    node = build_node("a")
    node.check_response = StorageError("the reader is down")
    node.store(MERGED, *PARTS, fake_shard(6000), fake_shard(1), fake_shard(6000, game=OTHER_GAME))
    node.store(fake_shard(6001), own=False)
    assert count_merges(node) == 0
    assert node.stored_shards() >= digests(*PARTS)
    node.store(fake_shard(100_000, rows=10_000))
    assert count_merges(node) == 1
    assert node.commands[0][-2] == str(node.folder.shards(GAME))


def test_shards_that_a_merge_has_left_over_do_not_start_another(build_node):
    node = build_node("a")
    node.store(*PARTS)
    node.child_result = CompletedProcess((), 0, "0", "")
    assert [count_merges(node) for _ in range(2)] == [1, 0]
    node.store(fake_shard(6000), fake_shard(6001))
    node.child_result = CompletedProcess((), 0, "2", "")
    assert count_merges(node) == 1
    node.files.table.delete(part.ref for part in PARTS)
    assert count_merges(node) == 1


def test_a_failed_merge_is_reported_and_tried_again(build_node):
    node = build_node("a")
    node.store(*PARTS)
    for stderr, error in [("Traceback\ndisk full\n", "disk full"), ("", "exit code 9")]:
        node.child_result = CompletedProcess((), 9, "", stderr)
        assert count_merges(node) == 1
        assert node.duty("merging").last_error == error


def test_parts_stay_until_the_trainings_from_before_their_merge_have_ended(build_node):
    node = build_node("a")
    node.store(MERGED, *PARTS)
    node.check_response = ShardCheckResponse(found=MERGED.ref.parts)
    earlier = node.start_job(training())
    node.jobs.training_jobs = [earlier, node.start_job(training(OTHER_GAME))]
    count_merges(node)
    node.advance(1)
    node.cluster.do(Cancel(job=earlier.id, reason="replaced"))
    node.start_job(training())
    count_merges(node)
    assert node.stored_shards() == digests(MERGED, *PARTS)
    node.jobs.training_jobs.remove(earlier)
    count_merges(node)
    assert node.stored_shards() == digests(MERGED)
    assert not node.files.table.false_merges


def test_a_part_whose_games_are_not_in_the_merged_shard_of_other_nodes_stays(build_node):
    node = build_node("a", "b", "c")
    node.store(*PARTS, own=False)
    node.peers["b"].hold(MERGED)
    node.peers["c"].hold(MERGED)
    node.run(node.files.peers.refresh())
    node.check_response = ShardCheckResponse(found=(PARTS[0].ref.stem,))
    count_merges(node)
    assert node.stored_shards() == digests(PARTS[1])
    assert node.files.table.false_merges == digests(MERGED)
