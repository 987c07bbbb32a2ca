"""The voters as a voter, a non-voter and a single node see them."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import pytest

from managers.state.commands import SetVoters, TakeRole
from managers.state.records.members import LEADER
from p2p.consensus.nonvoter.polling_replica import NonVoterConsensus
from p2p.membership.voters.monitor import VoterMonitor
from p2p.transport.client.signed_calls import CallError
from tests.support.builders.cluster_state import StateBuilder
from tests.unit.p2p.node.test_voter_reconciler import Raft


class FakeNonVoter(NonVoterConsensus):
    def __init__(self):
        self.left = []
        self.leave_voter = self.left.append


class MonitoredNode(StateBuilder):
    """A node and its consensus, in a cluster that `a` leads."""

    version = 7
    write_problem = ""
    silent_nodes = ()

    def __init__(self, name="a", engine=None, wanted="abc"):
        super().__init__()
        for member in "abcd":
            self.join(member, addresses=(f"{member}:1",))
        self.do(SetVoters(voters=tuple(wanted)))
        self.do(TakeRole(role=LEADER, node="a", session=1, lease_s=60))
        self.name = name
        self.engine = engine
        self.is_leader = name == "a"
        self.status = SimpleNamespace(silent_s={"c": 40.0}, voter_change_wait="")
        self.responses = {}
        self.monitor = VoterMonitor(self, self, self, lambda: self.now)

    async def request(self, node, *_, **__):
        if node not in self.responses:
            raise CallError(node, "no connection")
        return self.responses[node]


@pytest.mark.parametrize(
    ("name", "engine", "expected"),
    [
        ("a", None, ("alone", True, ())),
        ("b", Raft("abd"), ("voter", True, ("a", "b", "d"))),
        ("d", Raft("abd"), ("voter", False, ("a", "b", "d"))),
        ("c", FakeNonVoter(), ("follower", False, ("a",))),  # planned as a voter, so the plan is incomplete
        ("d", FakeNonVoter(), ("follower", False, ("a", "b", "c"))),
    ],
)
def test_a_node_votes_only_if_its_state_and_its_consensus_agree(name, engine, expected):
    node = MonitoredNode(name, engine)
    node.write_problem = "no quorum"
    monitor = node.monitor
    assert (monitor.own_voter_report().runs, monitor.is_voter, monitor.current_voters) == expected
    assert (monitor.leader.node, monitor.cluster_write_problem) == ("a", "no quorum")


@pytest.mark.parametrize("fault", [{}, {"quorum": False}, {"leader": None}, {"voters": ("a", "c")}])
def test_a_voter_serves_only_within_a_group_that_has_a_quorum_and_a_leader(fault):
    node = MonitoredNode("b", Raft("abc"))
    node.engine.standing = replace(node.engine.standing, **fault)
    assert node.monitor.own_voter_report().serves == (not fault)


def test_a_voter_without_its_raft_process_does_not_blame_the_cluster():
    node = MonitoredNode("b", Raft("abc"))
    node.engine.standing = None
    node.write_problem = "restarting"
    node.monitor.update_disconnected()
    assert (node.monitor.cluster_write_problem, node.monitor.unresponsive_voters) == ("", ())
    assert not node.monitor.own_voter_report().serves


@pytest.mark.parametrize(("voters", "left"), [("abc", ["a"]), ("a", [])])
def test_a_non_voter_stops_polling_an_unresponsive_leader_if_it_has_another_voter(voters, left):
    node = MonitoredNode("d", FakeNonVoter(), voters)
    node.monitor.on_leader_unresponsive("a")
    assert node.engine.left == left
    MonitoredNode("b", Raft("abc")).monitor.on_leader_unresponsive("a")


def test_the_status_combines_own_connections_with_the_reports_of_the_others():
    leader = MonitoredNode("a", Raft("abd"))
    leader.status.voter_change_wait = "c is catching up"
    report = leader.monitor.own_voter_report().model_dump_json()
    node = MonitoredNode("b", Raft("abd", connected="a"))
    node.responses = {"a": report, "c": report}
    node.write_problem = "disk full"
    for _ in range(2):
        node.monitor.update_disconnected()
        node.advance(5)
    status = asyncio.run(node.monitor.collect_status())
    assert (status.leader_id, status.term, status.waits_for) == ("a", 3, "c is catching up")
    assert [(row.place, row.missing_s, row.version, row.trouble) for row in status.voters] == [
        ("leader", None, 7, ""),
        ("voter", None, 7, "disk full"),
        ("coming in", 40, None, "c: a different node (a) is responding at its address"),
        ("leaving", 10, None, "d: no connection"),
    ]
    assert [row.node for row in status.voters if not row.connected] == ["d"]


def test_a_leader_that_needs_voters_names_the_members_that_nobody_can_dial():
    node = MonitoredNode()
    node.join("hidden")
    assert node.monitor.own_voter_report().waits_for == ""
    node.status.voter_change_wait = "one more voter is needed"
    assert node.monitor.own_voter_report().waits_for.endswith("no other node can connect to them: hidden")
