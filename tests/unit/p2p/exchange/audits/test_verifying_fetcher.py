"""The shards of invited guests are replayed before they are stored and counted."""

import pytest

from managers.audit.schedule import OWN_DUTY
from managers.state.commands import RemoveMember
from managers.state.records.learners import SelfplayCount
from p2p.exchange.audits import verifying_fetcher
from p2p.exchange.audits.verifying_fetcher import INVALID_BLOCK_S, SEARCH_BURST_S, SILENT_BLOCK_S, VerifyingShardFetcher
from p2p.exchange.transfer.parallel_download import FetchError
from ringrift_core.audit.cheat_detection import AuditCounts
from ringrift_core.audit.reader_messages import ShardCheckResponse
from tests.support.builders.cluster_state import GAME, START, selfplay
from tests.support.nodes.exchange_node import INVITED, INVITED_2, digests, fake_shard

NEW, OLD, OLDEST = fake_shard(1), fake_shard(2), fake_shard(3)
MERGED = fake_shard(1, parts=(NEW, OLD))


@pytest.fixture
def node(build_node):
    node = build_node("a", INVITED, INVITED_2)
    node.start_job(selfplay(), INVITED)
    node.source = VerifyingShardFetcher(node.files, node.files.reader)
    return node


def fetch(node, shard, *also_listed, guest=INVITED):
    node.peers[guest].hold(shard, *also_listed)
    holders = {file.sha256: [(guest, file.ref)] for file in (shard, *also_listed)}
    node.run(node.source.fetch(shard.ref, holders, {INVITED, INVITED_2}))


def counts(node):
    return node.files.table.guests.counts_by_guest(GAME)


def test_replayed_games_count_for_their_producer_and_never_in_the_future(node):
    shard = fake_shard(-60)
    node.peers[INVITED].hold(shard)
    holders = {shard.sha256: [(INVITED_2, shard.listed(own=False).ref), (INVITED, shard.ref)]}
    node.run(node.source.fetch(shard.ref, holders, {INVITED, INVITED_2}))
    assert counts(node) == {INVITED: SelfplayCount(games=2, rows=10, newest_at=START)}
    assert node.stored_shards() == digests(shard)


@pytest.mark.parametrize(
    ("shard", "problem"),
    [(NEW.listed(rows=99), "file list"), (MERGED.listed(rows=99), "file list"), (fake_shard(-9000), "in the future")],
)
def test_a_false_listing_blocks_its_guest_for_an_hour(node, shard, problem):
    with pytest.raises(FetchError, match=problem):
        fetch(node, shard)
    assert not list(node.folder.incoming.iterdir())
    node.advance(INVALID_BLOCK_S - 1)
    assert node.source.blocked_guests == {INVITED}
    node.advance(1)
    assert not node.source.blocked_guests


def test_an_unreachable_guest_is_blocked_briefly(node):
    node.peers[INVITED].is_down = True
    with pytest.raises(FetchError):
        fetch(node, NEW)
    assert node.source.blocked_guests == {INVITED}
    node.advance(SILENT_BLOCK_S)
    assert not node.source.blocked_guests


def test_games_that_do_not_replay_withdraw_their_guest(node):
    node.check_response = ShardCheckResponse(problem="illegal move", is_false=True)
    with pytest.raises(FetchError, match="all other shards"):
        fetch(node, NEW)
    assert node.files.audit_failures == {INVITED: "illegal move"}
    assert not counts(node)


def test_evidence_of_cheating_adds_up_until_the_guest_is_withdrawn(node):
    node.check_response = ShardCheckResponse(compared=AuditCounts(targets=(0, 60), rows=60))
    fetch(node, NEW)
    with pytest.raises(FetchError, match="policy targets"):
        fetch(node, OLD)
    node.files.withdrawn.set_withdrawal(INVITED, "")
    fetch(node, OLD)
    assert not node.files.audit_failures, "a restored guest starts afresh"


def test_unverifiable_shards_are_reported_without_blocking_their_guest(node, monkeypatch):
    monkeypatch.setattr(verifying_fetcher, "REJECTED_MAX", 1)
    for shard, problem in [(fake_shard(1, sims=1), "no job has asked"), (MERGED, "no node has checked")]:
        with pytest.raises(FetchError, match=problem):
            fetch(node, shard)
        (condition,) = node.source.conditions
        assert problem in condition.detail
        assert node.files.table.rejected.keys() == digests(shard)
    assert not node.source.blocked_guests
    fetch(node, NEW)
    assert not list(node.source.conditions)


def test_a_merged_shard_must_contain_its_parts_and_only_they_count(node):
    node.check_response = ShardCheckResponse(games=2, found=(NEW.ref.stem,))
    with pytest.raises(FetchError, match="missing games"):
        fetch(node, MERGED, NEW, OLD, OLDEST)
    node.check_response = ShardCheckResponse(problem="too large")
    with pytest.raises(FetchError, match="too large"):
        fetch(node, MERGED)
    node.check_response = ShardCheckResponse(games=4, found=MERGED.ref.parts)
    fetch(node, MERGED)
    assert node.stored_shards() == digests(MERGED, NEW, OLD)
    assert counts(node)[INVITED].games == 4


def test_a_member_with_too_few_auditable_samples_is_reported(node):
    node.check_response = ShardCheckResponse(games=500)
    fetch(node, NEW)
    assert [condition.subject for condition in node.source.conditions] == ["coverage"]
    node.cluster.do(RemoveMember(node=INVITED))
    assert not list(node.source.conditions)


@pytest.mark.parametrize(("has_left", "refilled"), [(False, 0.5), (True, 1.0)])
def test_the_present_guests_share_the_time_for_audit_searches(node, has_left, refilled):
    node.check_response = ShardCheckResponse(searched_s=SEARCH_BURST_S)
    fetch(node, NEW)
    fetch(node, OLD, guest=INVITED_2)
    if has_left:
        node.cluster.do(RemoveMember(node=INVITED_2))
    node.advance(SEARCH_BURST_S / OWN_DUTY)
    fetch(node, OLDEST)
    assert node.checks[-1].share == refilled * node.checks[0].share


def test_shards_of_a_withdrawn_guest_are_ignored_whoever_lists_them(node):
    node.files.table.guests.record_producer(GAME, OLDEST.ref.stem, INVITED)
    node.withdraw(INVITED)
    holders = {
        "its own": [(INVITED, NEW.ref)],
        "labelled copy": [("a", OLD.listed(own=False, guest=INVITED).ref)],
        "known here": [("a", OLDEST.ref)],
        "of another producer": [(INVITED, NEW.listed(own=False).ref)],
    }
    assert node.source.without_withdrawn(holders).keys() == {"of another producer"}


def test_only_shards_counted_before_a_guest_became_a_neighbour_are_ignored(node):
    holders = {"old": [(INVITED, OLD.ref)], "new": [(INVITED, NEW.ref)], "verified": [("b", OLD.ref)]}
    for counted_until in (OLD.ref.at, NEW.ref.at):
        node.count_games(INVITED, counted_until)
        assert node.source.without_already_counted(holders, {INVITED, INVITED_2}).keys() == {"new", "verified"}
