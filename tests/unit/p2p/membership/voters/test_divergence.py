"""A node finds out that its replicated state is another one than that of most voters, and takes theirs."""

import asyncio
from typing import Any

import pytest

from managers.state.cluster_state import ClusterState
from managers.state.state_machine import StateMachine
from p2p.consensus.nonvoter.polling_replica import NonVoterConsensus
from p2p.membership.voters import divergence
from p2p.membership.voters.divergence import (
    DIGESTS_MAX,
    PERIOD_S,
    QUIET_S,
    RESYNC_INTERVAL_S,
    DivergenceChecker,
    differs_from_majority,
)
from p2p.transport.client.signed_calls import CallTimeoutError
from tests.support.system.threadless_loop import threadless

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
        self.queried = []
        self.engine = Renewed()
        self.applied: Any = None
        given: Any = (self, self)
        self.check = DivergenceChecker(name, *given, StateMachine().dump, lambda: self.now)

    def on_applied(self, listener: Any) -> None:
        self.applied = listener

    def on_snapshot(self, listener: Any) -> None:
        self.replaced = listener

    def apply(self, **change: Any) -> None:
        before, self.state = self.state, self.state.model_copy(update=change)
        self.version += 1
        self.applied(before, self.state, None)

    async def request(self, node: str, *_: object, **__: object) -> bytes:
        self.queried.append(node)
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


async def compare_after(node, *pauses_s):
    for pause_s in pauses_s:
        node.now += pause_s
        await node.check.compare_with_voters()
    return list(node.check.own_digests.digests)


@threadless
async def test_voters_are_queried_in_turn_once_a_period_until_a_majority_shares_the_latest_digest():
    node, peer = group("ab").values()
    for _ in range(2):
        node.queried.clear()
        await compare_after(peer, 1, QUIET_S)
        await compare_after(node, 1, QUIET_S, 1)
        assert node.queried == ["c"]
        await compare_after(node, PERIOD_S, PERIOD_S, PERIOD_S)
        assert node.queried == ["c", "b"]
        node.apply(seq=node.version)
        peer.apply(seq=peer.version)


@threadless
async def test_the_last_state_of_each_recent_period_has_a_digest_until_a_snapshot_replaces_them():
    node = Node("a", {})
    last_versions = []
    for period in range(1, DIGESTS_MAX + 2):
        last_versions.append(node.version)
        node.apply(now=period * PERIOD_S)
        node.apply(now=period * PERIOD_S + 1)
        assert await compare_after(node, 1) == last_versions[-DIGESTS_MAX:]
    node.apply(now=100 * PERIOD_S)
    node.replaced()
    assert await compare_after(node, 1) == []


@threadless
async def test_a_large_state_gets_digests_half_as_often(monkeypatch):
    node = Node("a", {})
    monkeypatch.setattr(divergence, "LARGE_BYTES", len(StateMachine().dump(node.state)))
    assert await compare_after(node, 100, QUIET_S) == [5]
    node.apply(now=1.0)
    node.apply(now=PERIOD_S)
    assert await compare_after(node, 1, QUIET_S) == [5]
    assert await compare_after(node, QUIET_S) == [5, 7]
