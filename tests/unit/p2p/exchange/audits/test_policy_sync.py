"""Until an upgrade is finalized, the leader decides which guests are audited."""

from p2p.exchange.audits.policy_sync import RETRY_S, AuditPolicy
from p2p.exchange.manifests import GuestWithdrawal
from tests.support.nodes.exchange_node import INVITED, RENTED

ROUTE = "GET /cluster/audit-policy"


def count_polls(node, peer, after_s=0):
    node.advance(after_s)
    node.peers[peer].requests.clear()
    node.run(node.files.policy.decide_or_poll_policy())
    return len(node.peers[peer].requests)


def test_an_outdated_trainer_suspends_audits_until_it_is_upgraded(build_node):
    node = build_node("a", "b", INVITED, leader="a")
    policy = node.files.policy
    assert count_polls(node, "b") == 0, "no guest may train"
    node.cluster.join(RENTED)
    node.peers[RENTED].routes[ROUTE] = policy.current
    assert count_polls(node, "b") == 1
    assert count_polls(node, "b", after_s=2 * RETRY_S) == 0
    assert list(filter(policy.is_audit_suspended, node.state.members)) == [RENTED]
    assert [condition.node for condition in policy.conditions] == ["b"]
    node.cluster.join("b", session=2)
    node.peers["b"].routes[ROUTE] = policy.current
    assert count_polls(node, "b") == 1
    assert not policy.is_audit_suspended(RENTED)
    assert not list(policy.conditions)


def test_an_unreachable_trainer_is_probed_again_later_and_a_new_term_starts_afresh(build_node):
    node = build_node("a", RENTED, "b", leader="a")
    node.silent_nodes["b"] = "silent"
    node.peers[RENTED].is_down = True
    assert [count_polls(node, RENTED, after_s) for after_s in (0, RETRY_S - 1)] == [1, 0]
    assert node.files.policy.is_audited_guest(RENTED)
    node.peers[RENTED].is_down = False
    assert count_polls(node, RENTED, after_s=1) == 1
    node.elect("b")
    assert count_polls(node, RENTED) == 0
    assert not list(node.files.conditions)
    node.elect("a")
    assert count_polls(node, RENTED) == 1


def test_a_follower_adopts_the_policy_of_the_leader_and_keeps_it_during_an_outage(build_node):
    node = build_node("a", "b", leader="b", schema=2)
    policy = AuditPolicy(audited_from="invited", withdrawn={RENTED: GuestWithdrawal(at=1, why="false games")})
    node.peers["b"].routes[ROUTE] = policy
    assert count_polls(node, "b") == 0, "there are no guests"
    node.cluster.join(RENTED)
    assert [count_polls(node, "b") for _ in range(2)] == [1, 0]
    node.peers["b"].is_down = True
    assert count_polls(node, "b", after_s=1) == 1
    assert node.files.policy.current == policy
    assert not node.files.policy.may_report_game_count(RENTED)
    node.cluster.configure({})
    assert node.files.policy.audited_from == "rented"
    assert count_polls(node, "b", after_s=1) == 1, "withdrawals still come from the leader"
    node.elect("a")
    assert count_polls(node, "b", after_s=1) == 0
    assert not node.peers["a"].requests


def test_an_outdated_leader_is_polled_once_per_epoch_and_none_once_the_state_has_the_policy(build_node):
    node = build_node("a", "b", RENTED)
    assert count_polls(node, "b") == 0
    for _ in range(2):
        node.elect("b")
        assert [count_polls(node, "b", after_s=1) for _ in range(2)] == [1, 0]
    assert node.files.policy.is_audit_suspended(RENTED)
    node.cluster.configure({})
    node.elect("b")
    assert count_polls(node, "b", after_s=1) == 0
