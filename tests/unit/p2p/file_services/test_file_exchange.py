"""The deadlines of the file services leave room for the work that they watch."""

from p2p.exchange.audits import audit_dispatcher, guest_replicator
from p2p.exchange.replication import shard_replicator
from p2p.exchange.retention import shard_merger
from p2p.training import checkpoint_replicator


def test_no_service_counts_as_hanging_during_its_slowest_step(build_node):
    limits_s = {service.name: service.progress_s for service in build_node("a").files.services}
    assert limits_s["AUDITS"] > audit_dispatcher.PASS_S
    assert limits_s["GUEST_REPLICATION"] > guest_replicator.OFFERS_MAX * guest_replicator.OFFER_S
    assert limits_s["RUN_COPIES"] > checkpoint_replicator.STEP_S
    assert limits_s["SHARD_MERGER"] > shard_merger.MERGE_S


def test_no_duty_is_overdue_before_it_could_try_again(build_node):
    node = build_node("a", exchange={"interval_seconds": 300})
    assert node.duty("replication").deadline_s > shard_replicator.REFUSED_PASSES * 300
    assert node.duty("guest_replication").deadline_s > guest_replicator.DEADLINE_S
    assert node.duty("merging").deadline_s > shard_merger.POLL_S + shard_merger.MERGE_S
