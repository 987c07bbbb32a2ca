"""The leader has rented machines audited, withdraws those that fail, and reports those that go unverified."""

import asyncio

from managers.audit.schedule import AuditResult
from ringrift_core.audit.cheat_detection import AuditCounts
from ringrift_core.audit.reader_messages import ShardCheckResponse
from tests.support.builders.cluster_state import START, selfplay, training
from tests.support.nodes.exchange_node import INVITED, RENTED, RENTED_2, fake_shard, refusal

ROUTE = "POST /cluster/audits"


def build_leader(build_node, *guests):
    """A leader with only its first guest playing, which a second guest would audit."""
    node = build_node("a", *guests, leader="a")
    node.start_job(selfplay(), guests[0])
    node.count_games(guests[0], START)
    run_audits(node, after_s=0)
    return node


def run_audits(node, after_s=130):
    async def run_pass():
        async with asyncio.TaskGroup() as tasks:
            node.files.audits.start_due_audits(tasks)

    node.advance(after_s)
    node.run(run_pass())


def test_a_guest_is_withdrawn_once_a_second_audit_confirms_its_fault(build_node):
    node = build_leader(build_node, RENTED)
    node.peers[RENTED].hold(fake_shard(1))
    node.check_response = ShardCheckResponse(problem="illegal move", is_false=True)
    run_audits(node)
    assert node.duty("verification").last_success_at == node.clock()
    assert not node.files.audit_failures
    node.start_service(node.files.audits)
    node.advance(260)
    assert node.files.audit_failures == {RENTED: "illegal move"}
    assert RENTED in node.state.withdrawals


def test_verification_is_pending_until_an_audit_has_checked_the_newest_games(build_node):
    node = build_leader(build_node, RENTED, RENTED_2)
    for response, error in [(refusal(), "refused"), (b"garbage", "invalid audit result")]:
        node.peers[RENTED_2].routes[ROUTE] = response
        run_audits(node)
        assert error in node.duty("verification").last_error
    node.peers[RENTED_2].routes[ROUTE] = AuditResult(compared=AuditCounts(rows=6))
    run_audits(node)
    assert node.duty("verification").state == "idle"
    node.count_games(RENTED, node.clock() + 1)
    assert node.duty("verification").state == "ok"
    node.elect(RENTED_2)
    assert node.duty("verification").state == "idle"


def test_only_the_selfplay_of_audited_guests_awaits_verification(build_node):
    node = build_leader(build_node, INVITED, RENTED)
    node.start_job(training(), RENTED)
    node.count_games(RENTED, START)
    assert node.duty("verification").state == "idle"


def test_guests_whose_audits_are_overdue_are_reported_together(build_node):
    node = build_leader(build_node, RENTED, RENTED_2)
    assert not list(node.files.conditions)
    run_audits(node, after_s=2000)
    (condition,) = node.files.conditions
    assert f"{RENTED} are used without being verified" in condition.message
    node.start_job(selfplay(), RENTED_2)
    run_audits(node, after_s=2000)
    (condition,) = node.files.conditions
    assert f"{RENTED} and 1 more" in condition.message


def test_time_in_which_the_leader_slept_does_not_count_against_guests(build_node):
    node = build_leader(build_node, RENTED)
    node.advance(5000)
    node.start_service(node.files.audits)
    assert not list(node.files.conditions)
    run_audits(node, after_s=1795)
    assert list(node.files.conditions)
