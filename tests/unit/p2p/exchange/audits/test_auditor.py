"""An auditor reports what it finds in a guest's shards, and never blames the guest for its own problems."""

import pytest

from managers.audit.schedule import CONFIRMATION_S, AuditRequest, AuditResult
from p2p.exchange.audits import auditor
from p2p.exchange.audits.auditor import AUDIT_S
from p2p.exchange.audits.shard_acceptance import JOB_LAG_S
from ringrift_core.audit.cheat_detection import AuditCounts
from ringrift_core.audit.reader_messages import ShardCheckResponse
from tests.support.builders.cluster_state import GAME, OTHER_GAME, selfplay
from tests.support.nodes.exchange_node import RENTED, SHARD_BYTES, fake_shard

NEW, OLD, OLDEST = fake_shard(1), fake_shard(2), fake_shard(3)
TWO_GAMES = AuditCounts(targets=(8, 4), rows=12)


@pytest.fixture
def node(build_node):
    node = build_node("a", RENTED)
    node.start_job(selfplay(), RENTED)
    node.peers[RENTED].hold(OLD, NEW, OLDEST)
    node.check_response = ShardCheckResponse(games=2, auditable=20, compared=TWO_GAMES)
    return node


def audit(node, **fields):
    request = AuditRequest(guest=RENTED, after=0, **{"is_confirmation": True, **fields})
    return node.run(node.files.auditor.audit(request))


def test_a_confirmation_adds_up_the_suspected_shard_and_then_the_newest_ones(node):
    node.peers[RENTED].hold(fake_shard(0).listed(own=False), fake_shard(0, rows=0))
    node.check_s = 10
    result = audit(node, shard=OLDEST.sha256)
    assert result == AuditResult(compared=AuditCounts(targets=(24, 12), rows=36), games=6, auditable=60)
    assert [check.shard.stem for check in node.checks] == [OLDEST.ref.stem, NEW.ref.stem, OLD.ref.stem]
    assert [check.games_max for check in node.checks] == [6, 4, 2]
    assert [CONFIRMATION_S - check.limit_s for check in node.checks] == [0, 10, 20]
    assert {check.player for check in node.checks} == {"heuristic"}
    assert not list(node.folder.audited_shards.iterdir())


def test_an_audit_ends_early_at_its_share_at_its_time_limit_and_at_proof_of_cheating(node):
    assert audit(node, is_confirmation=False, share=0.3).games == 2
    node.check_s = CONFIRMATION_S
    assert audit(node).games == 2
    node.check_s = 0
    node.check_response = ShardCheckResponse(games=2, compared=AuditCounts(targets=(0, 500), rows=1))
    assert audit(node).games == 2


def test_a_shard_that_does_not_replay_is_named(node):
    node.check_response = ShardCheckResponse(problem="illegal move", is_false=True)
    assert audit(node) == AuditResult(invalid="illegal move", shard=NEW.sha256)


def test_damaged_downloads_are_errors_and_the_other_shards_are_still_audited(node):
    node.peers[RENTED].blobs[NEW.sha256] = b"damaged"
    node.peers[RENTED].hold(OLD.listed(game=OTHER_GAME))
    result = audit(node)
    assert (result.games, result.invalid) == (2, "")
    assert f"it belongs to {GAME}" in result.error


def test_a_shard_without_a_job_is_invalid_only_once_the_state_must_know_its_job(node):
    def audit_unrequested(age_s):
        node.peers[RENTED].refs.clear()
        node.peers[RENTED].hold(fake_shard(age_s, sims=1))
        result = audit(node)
        assert "no job has asked" in result.error + result.invalid
        return result

    node.cluster.lease(node.cluster.enqueue(selfplay()), RENTED)
    node.advance(2 * JOB_LAG_S)
    assert not audit_unrequested(-JOB_LAG_S - 1).invalid, "the shard is newer than the state"
    node.cluster.join("b")
    assert audit_unrequested(-JOB_LAG_S - 1).invalid
    assert not audit_unrequested(-1).invalid, "the job had only just started"


@pytest.mark.parametrize(("auditable", "error"), [(0, ""), (5, "a cannot load the net of its games")])
def test_comparing_nothing_is_an_error_if_there_were_samples_to_compare(node, auditable, error):
    node.check_response = ShardCheckResponse(games=2, auditable=auditable)
    assert audit(node).error == error


def test_a_hanging_audit_excludes_others_until_it_times_out(node):
    node.check_s = 2 * AUDIT_S
    hanging = node.start(node.files.auditor.audit(AuditRequest(guest=RENTED, after=0)))
    assert "busy" in audit(node).error
    assert "did not finish" in node.run(hanging).error


def test_an_unreachable_guest_is_an_error(node):
    node.peers[RENTED].is_down = True
    assert audit(node) == AuditResult(error="peer: is down")


@pytest.mark.parametrize(("shards_that_fit", "games"), [(3, [2, 2, 2]), (0, [3, 4, 2])])
def test_a_screening_begins_with_the_newest_shard_and_spreads_its_games(node, monkeypatch, shards_that_fit, games):
    monkeypatch.setattr(auditor, "SCREENED_BYTES", shards_that_fit * SHARD_BYTES)
    audit(node, is_confirmation=False)
    assert node.checks[0].shard.stem == NEW.ref.stem
    assert [check.games_max for check in node.checks] == games


def test_a_screening_ends_with_an_alarming_shard_so_that_older_ones_do_not_hide_it(node):
    suspicious = AuditCounts(choices=(0, 13), rows=12)
    node.check_response = ShardCheckResponse(games=2, auditable=20, compared=suspicious)
    assert audit(node, is_confirmation=False).compared == suspicious
