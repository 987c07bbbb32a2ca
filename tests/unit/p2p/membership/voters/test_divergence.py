"""A node finds out that its replicated state is another one than that of most voters, and takes theirs."""

import asyncio
from typing import Any

import pytest

from managers.state.cluster_state import ClusterState
from managers.state.state_machine import StateMachine
from p2p.consensus.nonvoter.polling_replica import NonVoterConsensus
from p2p.membership.voters.divergence import (
    PERIOD_S,
    RESYNC_INTERVAL_S,
    DivergenceChecker,
    differs_from_majority,
)
from p2p.transport.client.signed_calls import CallTimeoutError

A, B = "a" * 64, "b" * 64


class Renewed(NonVoterConsensus):
    """Counts how often the state is to be loaded anew."""

    def __init__(self) -> None:
        self.renewals = 0

    def renew(self) -> None:
        self.renewals += 1


class Node:
    """A node with a state; `calls` answer for the others."""

    def __init__(self, name: str, others: "dict[str, Node]") -> None:
        self.now = 0.0
        self.others = others
        self.state = ClusterState(voters=("a", "b", "c"))
        self.version = 5
        self.engine = Renewed()
        self.applied: Any = None
        given: Any = (self, self)
        self.check = DivergenceChecker(name, *given, StateMachine().dump, lambda: self.now)

    def on_applied(self, listener: Any) -> None:
        self.applied = listener

    def on_snapshot(self, listener: Any) -> None:
        pass

    def apply(self, **change: Any) -> None:
        before, self.state = self.state, self.state.model_copy(update=change)
        self.version += 1
        self.applied(before, self.state, None)

    async def request(self, node: str, *_: object, **__: object) -> bytes:
        if node not in self.others:
            raise CallTimeoutError(node, "no answer")
        return self.others[node].check.own_digests.model_dump_json().encode()

    def look(self) -> int:
        self.now += PERIOD_S
        asyncio.run(self.check.compare_with_voters())
        return self.engine.renewals


def group(names: str) -> dict[str, Node]:
    nodes: dict[str, Node] = {}
    for name in names:
        nodes[name] = Node(name, nodes)
    return nodes


def looks(nodes: dict[str, Node]) -> dict[str, int]:
    return {name: node.look() for name, node in nodes.items()}


@pytest.mark.parametrize("odd", ["b", "d"])
def test_a_voter_and_a_follower_with_another_state_load_it_anew(odd):
    nodes = group("abcd")
    nodes[odd].state = nodes[odd].state.model_copy(update={"seq": 7})
    for _ in range(3):
        found = looks(nodes)
    assert found == {name: int(name == odd) for name in nodes}
    nodes[odd].now += RESYNC_INTERVAL_S - PERIOD_S
    assert nodes[odd].look() == 2, "the voter that has sent it may have been in the wrong too"


def test_states_are_compared_while_they_change():
    nodes = group("abc")
    nodes["c"].state = nodes["c"].state.model_copy(update={"seq": 7})
    for second in range(100):
        for node in nodes.values():
            node.apply(now=float(second))
        if second % 10 == 0:
            found = looks(nodes)
    assert (found["a"], found["b"], found["c"] > 0) == (0, 0, True)


def test_nothing_is_decided_without_most_of_all_voters():
    nodes = group("ab")
    nodes["b"].state = nodes["b"].state.model_copy(update={"seq": 7})
    for _ in range(3):
        assert looks(nodes) == {"a": 0, "b": 0}


def test_the_latest_version_that_most_voters_know_counts():
    assert differs_from_majority({1: A}, [{1: B}, {1: B}, {1: A}], 3)
    assert not differs_from_majority({1: A, 2: A}, [{1: B, 2: A}, {1: B, 2: A}, {}], 3)
    assert not differs_from_majority({3: A}, [{1: B}, {1: B}], 3)
