"""A leader whom most nodes cannot call, or whose clock they contradict, hands over, and names who is in trouble."""

import asyncio
from collections.abc import Mapping
from types import SimpleNamespace
from typing import Any

import pytest

from managers.cluster.hardware_reports import OWN_VERSIONS
from managers.cluster.heartbeat_table import HeartbeatTable, NodeReport
from p2p.consensus.raft.effects import DivergenceKind
from p2p.consensus.recent_divergences import REASONS, RecentDivergences
from p2p.consensus.voter_replica import RaftConsensus
from p2p.node.voter_health import POLLS_PER_TURN, SET_CLOCK, VoterHealthMonitor, is_own_clock_wrong
from p2p.transport.client.signed_calls import CallRefusedError, CallTimeoutError
from tests.unit.p2p.membership.voters.test_monitor import MonitoredNode
from tests.unit.p2p.node.test_voter_reconciler import state_of

LEASE_S = 30.0
HUNG = "its main process is not responding"


class Node:
    """The voter `a` beside `b` and `c`, and what it hears and sees."""

    def __init__(self, connected: str = "bc") -> None:
        self.now = 100.0
        self.is_leader = True
        self.gossiped: set[str] = set()
        self.responses: dict[str, Exception] = {}
        self.engine = FakeRaft(connected)
        self.sightings = HeartbeatTable()
        observed = SimpleNamespace(
            member_observations=lambda: dict.fromkeys(self.gossiped, SimpleNamespace(is_alive=True))
        )
        self.others = SimpleNamespace(sightings=self.sightings, problems={}, gossip=observed)
        self.heartbeat = SimpleNamespace(answer=None, trouble="")
        consensus = SimpleNamespace(engine=self.engine, state=state_of("abc"))
        self.published: list[tuple[str, str]] = []
        self.name, self.membership = "a", self.others
        self.settings = SimpleNamespace(jobs=SimpleNamespace(lease_seconds=LEASE_S))
        self.events = SimpleNamespace(publish_state_replaced=lambda node, why: self.published.append((node, why)))
        given: Any = (self, self, consensus, self.heartbeat)
        self.checks = VoterHealthMonitor(*given, lambda: self.now)

    async def request(self, node: str, *_: object, **__: object) -> bytes:
        raise self.responses.get(node, CallTimeoutError(node, "no complete response within 3 s"))

    def record_heartbeat(self, *nodes: str, ahead_s: float = 0.0) -> None:
        for node in nodes:
            report = NodeReport(session=1, versions=OWN_VERSIONS, clock_ahead_s=ahead_s)
            self.sightings.heard(node, report, self.now)

    def judged(self, *heard: str, leads: bool = True) -> bool:
        """Whether it should lead a lease later, when these have sent heartbeats."""
        self.is_leader = leads
        self.checks.update_leader_eligibility()
        self.now += LEASE_S
        self.record_heartbeat(*heard)
        self.checks.update_leader_eligibility()
        return self.engine.may_lead

    def looked(self) -> Mapping[str, str]:
        asyncio.run(self.checks.update_node_problems())
        return self.others.problems


class FakeRaft(RaftConsensus[Any, Any]):
    """A raft process that reaches some voters."""

    def __init__(self, connected: str) -> None:
        self.reached = tuple(connected)
        self.may_lead = True
        self.outdated = RecentDivergences()

    @property
    def connected_peers(self) -> tuple[str, ...]:
        return self.reached


def test_a_leader_whom_no_voter_calls_hands_over_until_the_next_one_hears_it():
    node = Node()
    assert node.judged("b", "c")
    assert node.judged("c"), "one of two may have its own trouble"
    assert not node.judged()
    assert not node.judged(leads=False)
    node.heartbeat.answer = object()
    assert node.judged(leads=False)


def test_a_new_leader_has_a_lease_to_be_called():
    node = Node()
    node.checks.update_leader_eligibility()
    node.now += LEASE_S - 1
    node.checks.update_leader_eligibility()
    assert node.engine.may_lead


def test_voters_that_are_gone_altogether_say_nothing_about_the_leader():
    assert Node("c").judged("c")
    assert Node("").judged()


def test_a_leader_hands_over_when_most_members_do_not_call_it_though_gossip_hears_them():
    node, workers = Node(), [f"w{number}" for number in range(7)]
    assert node.judged("b", "c"), "they are dead"
    node.gossiped = {"b", "c", *workers}
    assert node.judged("b", "c", *workers[4:])
    assert not node.judged("b", "c")


@pytest.mark.parametrize(
    ("ahead_s", "outvoted"),
    [
        ([], False), ([2.0, -3.0], False), ([500.0, 0.0], False), ([500.0, 501.0], True), ([-500.0, -550.0], True),
        ([500.0], False), ([500.0, 900.0], False), ([500.0, 501.0, 1.0, 2.0], False),
    ],
)  # fmt: skip
def test_a_clock_is_wrong_when_most_others_agree_on_another_time(ahead_s: list[float], outvoted: bool):
    assert is_own_clock_wrong(ahead_s) == outvoted


def test_a_leader_with_another_time_than_most_hands_over_and_says_so():
    node = Node()
    node.checks.update_leader_eligibility()
    node.record_heartbeat("b", "c", ahead_s=300.0)
    assert node.looked().keys() == {"b", "c"}, "those are the seconds to the clock of the leader before"
    node.now += LEASE_S
    node.record_heartbeat("b", "c", ahead_s=300.0)
    assert node.looked() == {"a": SET_CLOCK}
    node.checks.update_leader_eligibility()
    assert not node.engine.may_lead


def test_a_leader_whose_calls_most_voters_refuse_for_their_date_hands_over():
    node = Node()
    assert node.judged("b", "c")
    node.responses = {it: CallRefusedError(it, 401, "clock_off", "the clocks differ by 2000 s", {}) for it in "bc"}
    assert node.looked() == {"a": SET_CLOCK}
    assert not node.judged("b", "c")
    assert not node.judged(leads=False)
    assert node.others.problems == {}


def test_the_leader_tells_a_hung_voter_from_one_with_a_wrong_clock_and_from_one_that_is_gone():
    node = Node("b")
    assert node.looked().keys() == {"b"}
    assert node.looked()["b"].startswith(HUNG)
    node.responses["b"] = CallRefusedError("b", 401, "clock_off", "its clock and ours are 1000 s apart", {})
    assert node.looked() == {"b": SET_CLOCK}


def test_a_voter_that_came_back_with_an_old_copy_is_named_by_the_leader_and_by_itself():
    async def live() -> None:
        for name in "ab":
            node.engine.outdated.record(name, DivergenceKind.FORGOT)
        for leads, named in ((True, {"a", "b"}), (False, {"a"})):
            node.is_leader = leads
            node.checks.update_leader_eligibility()
            await node.checks.update_node_problems()
            assert node.others.problems.keys() == named

    node = Node("")
    asyncio.run(live())
    assert sorted(node.published) == [("a", REASONS[DivergenceKind.FORGOT]), ("b", REASONS[DivergenceKind.FORGOT])]


def test_another_node_says_why_the_leader_does_not_hear_it():
    node = Node()
    node.is_leader = False
    assert node.looked() == {}
    node.heartbeat.trouble = "b: no connection"
    assert node.looked() == {"a": "its heartbeats are not reaching the leader: b: no connection"}


class PollingLeader(Node):
    """Its voters respond with their `troubles`, and gossip shows them as healthy."""

    def __init__(self):
        super().__init__()
        self.observed = {name: SimpleNamespace(is_alive=True, health="ok") for name in "bc"}
        self.others.gossip.member_observations = lambda: self.observed
        self.report = MonitoredNode().monitor.own_voter_report()
        self.troubles = {}

    async def request(self, node, *_, **__):
        self.polled += node
        return self.report.model_copy(update={"node": node, "trouble": self.troubles.get(node, "")}).model_dump_json()

    def poll(self):
        self.polled = ""
        self.looked()
        return self.polled


def test_healthy_voters_are_polled_rarely_and_in_turn():
    node = PollingLeader()
    assert sorted(filter(None, (node.poll() for _ in range(2 * POLLS_PER_TURN)))) == ["b", "c"]


@pytest.mark.parametrize(
    ("is_alive", "health", "connected"), [(False, "ok", "bc"), (True, "failing", "bc"), (True, "ok", "b")]
)
def test_a_voter_that_may_have_a_problem_is_polled_at_once(is_alive, health, connected):
    node = PollingLeader()
    node.observed["c"] = SimpleNamespace(is_alive=is_alive, health=health)
    node.engine.reached = tuple(connected)
    assert node.poll() == "c"


def test_while_one_voter_has_a_problem_all_are_polled():
    node = PollingLeader()
    node.others.problems = {"c": "slow disk"}
    node.troubles = {"c": "disk full"}
    assert [node.poll() for _ in range(POLLS_PER_TURN)] == ["cb"] * POLLS_PER_TURN
    assert node.others.problems == {"c": "disk full"}


def test_the_leader_names_a_worker_whose_heartbeats_show_a_wrong_clock():
    node = PollingLeader()
    node.judged("b", "c")
    node.record_heartbeat("b", ahead_s=None)
    node.record_heartbeat("d", ahead_s=-300.0)
    assert node.looked() == {"d": SET_CLOCK}
