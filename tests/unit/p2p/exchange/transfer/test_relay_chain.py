"""Who sends a file to whom when many nodes need it: how long that takes, and what a lost node changes."""

import pytest

from p2p.exchange.transfer.relay_chain import RelayChain

CHUNKS = 384  # of 48 MiB
SOURCE = "source"


def parents_of(spread: RelayChain, nodes: list[str]) -> dict[str, str | None]:
    """From whom each node fetches, once all have come."""
    for node in nodes:
        spread.assign_parent(node, [SOURCE])
    return {node: spread.assign_parent(node, [SOURCE]) for node in nodes}


def copies(parents: dict[str, str | None], chunks: int) -> float:
    """When the last node has the file, in the time that one copy takes; every node sends one chunk after the other."""
    children: dict[str | None, list[str]] = {}
    for node, parent in parents.items():
        children.setdefault(parent, []).append(node)
    came, waiting = {SOURCE: [0] * chunks}, [SOURCE]
    while waiting:
        node, free = waiting.pop(), 0
        for child in children.get(node, []):
            came[child] = []
            waiting.append(child)
        for at in came[node]:
            for child in children.get(node, []):
                free = max(free, at) + 1
                came[child].append(free)
    assert came.keys() == {SOURCE, *parents}, "all are reached"
    return max(times[-1] for times in came.values()) / chunks


@pytest.mark.parametrize(("count", "most"), [(1, 1.0), (8, 1.02), (32, 1.1), (200, 1.6), (1000, 2.1)])
def test_the_last_node_has_a_large_file_little_later_than_the_first(count: int, most: float):
    assert copies(parents_of(RelayChain(CHUNKS), [f"n{number}" for number in range(count)]), CHUNKS) <= most


def test_a_small_file_reaches_a_thousand_nodes_in_few_steps():
    parents = parents_of(RelayChain(3), [f"n{number}" for number in range(1000)])
    assert copies(parents, 3) < 10
    assert max(list(parents.values()).count(node) for node in parents) == 2


def test_only_the_next_node_notices_a_loss_and_the_lost_one_may_come_back():
    spread, nodes = RelayChain(CHUNKS), ["a", "b", "c", "d"]
    before = parents_of(spread, nodes)
    assert before == {"a": SOURCE, "b": "a", "c": "b", "d": "c"}
    assert spread.assign_parent("c", [SOURCE], ["b"]) == "a"
    assert spread.assign_parent("d", [SOURCE]) == "c"
    assert spread.assign_parent("b", [SOURCE]) == "d"
    assert spread.assign_parent("c", [SOURCE], ["b"]) == "a"
    assert spread.assign_parent("b", [SOURCE]) == "d", "a node that was reported once keeps its new place"


def test_a_node_that_got_nothing_from_anybody_asks_one_that_has_the_file():
    spread = RelayChain(CHUNKS)
    parents_of(spread, ["a", "b"])
    assert spread.assign_parent("b", [SOURCE, "other"], ["a"]) == SOURCE
    assert spread.assign_parent("b", [SOURCE, "other"], ["a", SOURCE]) == "other"
    assert spread.assign_parent("b", [SOURCE], ["a", SOURCE]) is None


def test_slow_nodes_come_last_and_those_that_cannot_send_have_nobody_behind_them():
    spread = RelayChain(CHUNKS)
    speeds = {"slow": 10, "nat-1": 0, "fast": 1000, "nat-2": 0, "ordinary": 100, "alike": 90}
    for node, mbit in speeds.items():
        spread.assign_parent(node, [SOURCE], mbit=mbit)
    found = {node: spread.assign_parent(node, [SOURCE]) for node in speeds}
    assert found == {
        "fast": SOURCE, "ordinary": "fast", "alike": "ordinary", "slow": "alike", "nat-1": "slow", "nat-2": "alike",
    }  # fmt: skip


def test_where_nobody_can_send_all_ask_the_source():
    spread = RelayChain(CHUNKS)
    assert [spread.assign_parent(node, [SOURCE], mbit=0) for node in "ab"] == [SOURCE, SOURCE]


def test_overestimated_speeds_do_not_split_the_chain():
    spread, speeds = RelayChain(CHUNKS), {"a": 80, "b": 236, "c": 308, "d": 866}  # as reported on equal links
    assert [spread.assign_parent(node, [SOURCE], mbit=mbit) for node, mbit in speeds.items()] == [SOURCE, "a", "b", "c"]


def test_a_lost_node_that_has_returned_is_not_removed_again_by_the_same_report():
    relay = RelayChain(10)
    relay.assign_parent("a", ["source"])
    for _ in range(2):
        relay.assign_parent("b", ["source"], lost=["a"])
        relay.assign_parent("a", ["source"])
    relay.assign_parent("b", ["source"], lost=["a"])
    assert relay.assign_parent("c", ["source"]) == "a"


def test_a_lost_node_that_cannot_send_frees_its_place_in_a_tree():
    relay = RelayChain(2)
    assert [relay.assign_parent(name, ["source"]) for name in "abc"] == ["source", "a", "a"]
    assert relay.assign_parent("x", ["source"], mbit=0) == "c"
    assert relay.assign_parent("y", ["source"], lost=["x"], mbit=0) == "c"
