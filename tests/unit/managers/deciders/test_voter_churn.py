"""Voters while machines come and go: no change of the group costs it a majority that it would otherwise have."""

from dataclasses import dataclass, field

import numpy as np
import pytest

from managers.deciders import voter_policy
from managers.deciders.voter_policy import VoterPolicy
from managers.state.commands import Join, TakeRole
from managers.state.records.members import LEADER
from tests.support.builders.cluster_state import StateBuilder

NODES = "abcdefghi"
SILENT_S = 20.0  # after which the leader counts a node as silent


@dataclass
class Churn:
    """A cluster second by second: machines, the voters that the state wants, and the group that there is."""

    cluster: StateBuilder = field(default_factory=StateBuilder)
    policy: VoterPolicy = field(default_factory=VoterPolicy)
    up: set[str] = field(default_factory=set)
    gone_at: dict[str, float] = field(default_factory=dict)
    group: frozenset[str] = frozenset()  # of voters; empty while the first node alone has the state
    leader: str = ""
    session: int = 0
    changes: int = 0

    def come(self, node: str, *, spot: bool = False) -> None:
        self.session += 1
        self.up.add(node)
        if not self.leader or self.has_majority:
            self.cluster.do(Join(node=node, session=self.session, cores=1, raft_address=f"{node}:1", spot=spot))

    def go(self, node: str) -> None:
        self.up.discard(node)
        self.gone_at[node] = self.cluster.now

    @property
    def has_majority(self) -> bool:
        voters = self.group or {self.leader}
        return 2 * len(voters & self.up) > len(voters)

    def second(self) -> None:
        """What the leader does in a second, if there is one."""
        now = self.cluster.advance(1.0)
        if not self.has_majority:
            return
        if self.leader not in (self.group or {self.leader}) & self.up:
            self.leader = min(self.group & self.up)
            term = self.changes = self.changes + 1
            session = self.cluster.state.members[self.leader].session
            self.cluster.do(TakeRole(role=LEADER, node=self.leader, session=session, lease_s=60, term=term))
        members = self.cluster.state.members.keys() - self.up
        silent_s = {it: now - self.gone_at[it] for it in members if now - self.gone_at[it] > SILENT_S}
        for body in self.policy.decide(self.cluster.state, now, silent_s).commands:
            self.cluster.do(body)
        if wanted := {*self.cluster.state.voters}:
            before = self.group or frozenset({self.leader})
            self.group = frozenset(voter_policy.next_single_voter_change(before, wanted, self.up, self.leader))
            self.check(before)
            if self.leader not in self.group:
                self.leader = min(self.group & self.up)

    def check(self, before: frozenset[str]) -> None:
        """One further loss must not stop a group that would have survived it before the change."""
        for lost in {"", *before, *self.group} if len(before) > 1 else ():
            left = self.up - {lost}
            if 2 * len(before & left) > len(before):
                assert 2 * len(self.group & left) > len(self.group), f"{sorted(before)} -> {sorted(self.group)}"


def random_run(seed: int) -> Churn:
    """Half an hour in which machines stay for some minutes and come back some minutes later."""
    rng, made = np.random.default_rng(seed), Churn()
    made.leader = "a"
    made.come("a")
    made.cluster.do(TakeRole(role=LEADER, node="a", session=1, lease_s=60))
    stay_s, away_s = rng.choice([60, 300, 1200]), rng.choice([10, 100, 600])
    for _ in range(1800):
        for node in NODES:
            if node in made.up and rng.random() < 1 / stay_s:
                made.go(node)
            elif node not in made.up and rng.random() < 1 / away_s:
                made.come(node, spot=node in "ghi")
        made.second()
    return made


@pytest.mark.parametrize("seed", range(6))
def test_no_change_makes_the_group_weaker_against_one_further_loss(seed: int):
    random_run(seed)


def test_the_simulation_finds_a_successor_that_comes_before_its_predecessor_has_left(monkeypatch: pytest.MonkeyPatch):
    def added_first(voters: set[str], wanted: set[str], heard: set[str], _leader: str) -> set[str]:
        ready, extra = sorted(wanted - voters & heard), sorted(voters - wanted)
        return voters | {*ready[:1]} if wanted - voters else voters - {*extra[:1]}

    monkeypatch.setattr(voter_policy, "next_single_voter_change", added_first)
    with pytest.raises(AssertionError, match="->"):
        random_run(0)


def test_two_of_three_that_live_go_on_while_other_machines_come_and_vanish():
    made = Churn(leader="a")
    for node in "abc":
        made.come(node)
    made.cluster.do(TakeRole(role=LEADER, node="a", session=1, lease_s=60))

    def wait(seconds: int) -> None:
        for _ in range(seconds):
            made.second()
            assert made.has_majority, sorted(made.group)

    wait(12)
    made.come("g", spot=True)
    wait(10)
    made.go("g")
    made.go("c")
    wait(2)
    made.come("d")
    wait(30)
    assert made.group == {*"abc"}
    made.go("d")
    wait(200)
    made.come("e")
    wait(70)
    assert made.group == {*"abe"}
