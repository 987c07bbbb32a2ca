"""The ring: every node has a suitable keeper, and reads few lists however many nodes there are."""

import pytest

from p2p.exchange.replication.placement import LiveNodes

NODES = frozenset(f"n{number}" for number in range(1000))
SOME = frozenset(sorted(NODES)[::10])


def keepers(**kinds: frozenset[str]) -> dict[str, str]:
    ring = LiveNodes("n0", NODES, **{"on_ring": NODES, **kinds}).ring
    return {node: keeper for node in NODES for keeper in ring.successors([node])}


def test_each_of_a_thousand_nodes_keeps_one_other_and_reads_three_lists():
    found = keepers()
    assert set(found) == set(found.values()) == NODES
    assert all(node != keeper for node, keeper in found.items())
    assert {len(LiveNodes(node, NODES, on_ring=NODES).polled_neighbours) for node in sorted(SOME)[:10]} == {3}


@pytest.mark.parametrize("kinds", [{"draining": SOME}, {"guests": SOME, "spot": SOME}, {"on_ring": NODES - SOME}])
def test_draining_nodes_guests_and_nodes_off_the_ring_have_a_keeper_but_are_none(kinds):
    found = keepers(**kinds)
    assert set(found) == NODES
    assert SOME.isdisjoint(found.values())


def test_the_keeper_of_a_spot_node_is_a_steady_one():
    found = keepers(spot=NODES - SOME)
    assert {found[node] for node in NODES - SOME} <= SOME
    assert set(keepers(spot=NODES)) == NODES


def test_a_guest_keeps_the_copies_of_the_only_other_node():
    guests = NODES - {"n0"}
    found = keepers(guests=guests, spot=guests)
    assert found.pop("n0") in guests
    assert set(found.values()) == {"n0"}


def test_the_only_node_on_a_ring_still_reads_all_lists():
    assert LiveNodes("n0", NODES, on_ring=frozenset({"n0"})).polled_neighbours == NODES - {"n0"}
