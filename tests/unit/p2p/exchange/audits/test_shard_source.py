"""The shards of audited guests are listed and copied without being replayed."""

import pytest

from managers.state.commands import Cancel, Drain
from p2p.exchange.audits import shard_source
from p2p.exchange.audits.shard_source import ARCHIVE_FILE_BYTES
from tests.support.builders.cluster_state import GAME, OTHER_GAME, START, selfplay
from tests.support.nodes.exchange_node import RENTED, RENTED_2, RENTED_3, digests, fake_shard

NEW, OLD, OLDEST = fake_shard(1), fake_shard(2), fake_shard(3)


def offer(node, shard):
    node.peers[RENTED].hold(shard)
    return node.run(node.files.shards.accept_shard_offer(shard.ref, RENTED))


def test_a_guest_lists_its_recent_shards_and_its_copies_from_departed_guests(build_node):
    node = build_node(RENTED, RENTED_2)
    node.store(NEW, fake_shard(99), fake_shard(1, game=OTHER_GAME))
    node.store(OLD, own=False, guest=RENTED_3)
    node.store(OLDEST, own=False, guest=RENTED_2)
    node.store(fake_shard(4), own=False)
    assert digests(*node.run(node.files.guest_shards.list_local(GAME, START - 50))) == digests(NEW, OLD)


def test_the_window_has_copies_only_from_departed_guests_and_names_unreachable_ones(build_node, caplog):
    node = build_node("a", RENTED, RENTED_2, RENTED_3)
    node.count_games(RENTED_2, START)
    node.count_games(RENTED_3, START)
    node.silent_nodes[RENTED_3] = "silent"
    node.peers[RENTED_2].is_down = True
    node.peers[RENTED].hold(NEW, fake_shard(1, game=OTHER_GAME), fake_shard(-9000))
    node.peers[RENTED].hold(OLD.listed(own=False, guest=RENTED_3), OLDEST.listed(own=False, guest=RENTED_2))
    window = node.run(node.files.guest_shards.list_replay_window(GAME))
    assert {digest: held[0][1].guest for digest, held in window.items()} == {NEW.sha256: RENTED, OLD.sha256: RENTED_3}
    assert f"1 unreachable guests, such as {RENTED_2}" in caplog.text


def test_only_auditable_shards_that_match_their_listing_and_a_job_are_copied(build_node):
    node = build_node("a", RENTED)
    node.start_job(selfplay(), RENTED)
    for shard in (NEW.listed(games=1000), fake_shard(1, sims=1), fake_shard(-9000)):
        assert not offer(node, shard)
    assert offer(node, NEW)
    assert (node.stored_shards(), node.copied_games, node.checks) == (digests(NEW), [(GAME, 2)], [])
    node.withdraw(RENTED)
    assert not offer(node, OLD)
    assert node.run(node.files.purge_withdrawn_shards()) == []
    assert node.stored_shards() == set()


@pytest.mark.parametrize(("name", "is_limited"), [("a", True), (RENTED_2, False)])
def test_only_own_nodes_limit_the_rate_of_copies(build_node, monkeypatch, name, is_limited):
    monkeypatch.setattr(shard_source, "ARCHIVE_BURST_BYTES", ARCHIVE_FILE_BYTES)
    node = build_node(name, RENTED)
    node.start_job(selfplay(), RENTED)
    assert offer(node, NEW)
    assert offer(node, OLD) != is_limited


def test_a_leaving_guest_hands_over_some_shards_of_each_game_although_the_archive_is_full(build_node, monkeypatch):
    monkeypatch.setattr(shard_source, "ARCHIVE_BURST_BYTES", ARCHIVE_FILE_BYTES)
    monkeypatch.setattr(shard_source, "HANDOVER_BYTES", ARCHIVE_FILE_BYTES)
    node = build_node("a", RENTED)
    for game in (GAME, OTHER_GAME):
        node.start_job(selfplay(game=game), RENTED)
    assert [offer(node, NEW), offer(node, OLD)] == [True, False]
    node.cluster.do(Drain(node=RENTED))
    assert [offer(node, OLD), offer(node, OLDEST)] == [True, False]
    assert offer(node, fake_shard(1, game=OTHER_GAME))


def test_a_guest_that_was_cut_off_may_continue_its_last_job(build_node):
    node = build_node("a", RENTED)
    job = node.start_job(selfplay(), RENTED)
    node.cluster.do(Cancel(job=job.id, reason="lost"))
    node.advance(9000)
    assert offer(node, fake_shard(-9000))
