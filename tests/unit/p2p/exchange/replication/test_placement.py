"""Which nodes keep a shard: everybody computes the same, one of them is there to stay, and a death moves little."""

from collections import Counter

import pytest

from managers.files.file_ref import FileRef
from p2p.exchange.replication.placement import (
    LiveNodes,
    choose_copy_targets,
    choose_replica_nodes,
    find_unavailable_shards,
    fit_shards_to_quota,
    missing_assigned_shards,
    superseded_shards,
)
from ringrift_core.units import DAY_S
from tests.support.nodes.exchange_node import fake_file, fake_shard

NODES = frozenset("abcdefgh")
DIGESTS = [f"{number:064x}" for number in range(400)]


def ref(sha256: str, *, own: bool = True, at: int = 0, size: int = 10) -> FileRef:
    return FileRef(
        kind="shard", game="hex8_2p", sha256=sha256, size_bytes=size, chunks=sha256, at=at, own=own, manifest=sha256
    )


def test_the_maker_keeps_its_shard_and_one_other_does():
    for sha256 in DIGESTS:
        chosen = choose_replica_nodes(sha256, ["a"], LiveNodes("b", NODES))
        assert chosen[0] == "a"
        assert len(set(chosen)) == 2
        assert chosen == choose_replica_nodes(sha256, ["a"], LiveNodes("h", NODES))


def test_the_copies_are_spread_evenly():
    counts = Counter(choose_replica_nodes(sha256, ["a"], LiveNodes("b", NODES))[1] for sha256 in DIGESTS)
    assert set(counts) == NODES - {"a"}
    assert max(counts.values()) < 2 * len(DIGESTS) / 7


def test_the_death_of_a_node_moves_only_what_it_held():
    for sha256 in DIGESTS:
        before, after = (choose_replica_nodes(sha256, ["a"], LiveNodes("b", nodes)) for nodes in (NODES, NODES - {"c"}))
        assert before == after or "c" in before


def test_without_its_maker_a_shard_lies_on_two_others():
    chosen = choose_replica_nodes(DIGESTS[0], ["gone"], LiveNodes("a", NODES))
    assert len(set(chosen)) == 2


def test_one_node_that_stays_is_among_them_where_there_is_one():
    spot = NODES - {"g"}
    for sha256 in DIGESTS:
        assert choose_replica_nodes(sha256, ["a"], LiveNodes("b", NODES, spot)) == ("a", "g")
        assert len(choose_replica_nodes(sha256, ["g"], LiveNodes("b", NODES, spot))) == 2
        assert len(set(choose_replica_nodes(sha256, ["a"], LiveNodes("b", NODES, NODES)))) == 2
        assert choose_replica_nodes(sha256, ["a", "b"], LiveNodes("b", NODES, spot)) == ("a", "b")


def test_a_copy_on_a_draining_node_does_not_count():
    alive = LiveNodes("b", frozenset("abc"), draining=frozenset("a"))
    assert not alive.is_fully_replicated("ab")
    assert alive.is_fully_replicated("bc")
    assert set(choose_replica_nodes(DIGESTS[0], ["a"], alive)) == {"b", "c"}
    last = LiveNodes("b", frozenset("ab"), draining=frozenset("a"))
    assert (last.is_fully_replicated("a"), last.is_fully_replicated("b")) == (False, True)
    assert LiveNodes("b", frozenset("ab"), draining=frozenset("ab")).is_fully_replicated("ab")


def test_alone_one_copy_is_enough():
    alone = LiveNodes("a", frozenset("a"))
    assert choose_replica_nodes(DIGESTS[0], ["a"], alone) == ("a",)
    assert alone.is_fully_replicated(["a"])
    assert not alone.is_fully_replicated(["b"])


def test_two_copies_on_nodes_that_may_vanish_are_not_enough_where_another_stays():
    alive = LiveNodes("a", frozenset("abc"), frozenset("ab"))
    assert not alive.is_fully_replicated("ab")
    assert alive.is_fully_replicated("ac")
    assert not alive.is_fully_replicated("cx")
    assert LiveNodes("a", frozenset("ab"), frozenset("ab")).is_fully_replicated("ab")


def test_a_node_wants_what_it_should_keep_and_lacks_the_newest_first():
    alive = LiveNodes("b", frozenset("ab"))
    known = {sha256: [("a", ref(sha256, at=number))] for number, sha256 in enumerate(DIGESTS[:5])}
    wanted = missing_assigned_shards(known, {DIGESTS[1]}, alive)
    assert [it.sha256 for it in wanted] == [DIGESTS[4], DIGESTS[3], DIGESTS[2], DIGESTS[0]]


def test_nobody_wants_what_lies_on_enough_nodes():
    known = {sha256: [("a", ref(sha256)), ("c", ref(sha256, own=False))] for sha256 in DIGESTS}
    assert missing_assigned_shards(known, (), LiveNodes("b", frozenset("abc"))) == []


def test_what_has_lost_a_copy_is_wanted_again():
    alive = frozenset("bcd")
    for sha256 in DIGESTS:
        known = {sha256: [("d", ref(sha256, own=False))]}
        assert any(missing_assigned_shards(known, (), LiveNodes(node, alive)) for node in "bc")


def test_the_newest_that_fit_are_fetched_and_the_oldest_make_room():
    held = [ref(DIGESTS[number], at=number, own=False) for number in range(3)]
    wanted = [ref(DIGESTS[number], at=number) for number in (3, 4)]
    fetch, drop = fit_shards_to_quota(held, wanted, 30)
    assert ([it.at for it in fetch], [it.at for it in drop]) == ([4, 3], [1, 0])
    assert fit_shards_to_quota(held, wanted, 50) == ([wanted[1], wanted[0]], [])


def test_what_was_given_up_is_not_fetched_again():
    newest = [ref(DIGESTS[number], at=number, own=False) for number in (5, 6)]
    assert fit_shards_to_quota(newest, [ref(DIGESTS[1], at=1)], 20) == ([], [])


@pytest.mark.parametrize(
    ("guests", "draining", "holders", "is_durable", "is_complete"),
    [
        ("", "", "a", False, False),
        ("bc", "", "a", True, False),
        ("bc", "", "bc", False, False),
        ("abc", "", "a", False, False),
        ("", "abc", "a", False, False),
        ("", "abc", "ab", True, True),
    ],
)
def test_guests_and_draining_nodes_count_as_holders_only_without_others(
    guests, draining, holders, is_durable, is_complete
):
    live = LiveNodes("a", frozenset("abc"), guests=frozenset(guests), draining=frozenset(draining))
    assert (live.is_durable(holders), live.is_fully_replicated(holders)) == (is_durable, is_complete)


@pytest.mark.parametrize(
    ("guests", "on_ring", "targets"),
    [("ab", "", "ab"), ("b", "", "ab"), ("ab", "ab", "b"), ("b", "ab", "b"), ("a", "ab", "b")],
)
def test_a_guest_takes_a_copy_if_no_other_node_can(guests, on_ring, targets):
    live = LiveNodes("a", frozenset("ab"), guests=frozenset(guests), on_ring=frozenset(on_ring))
    listed = fake_shard(1).ref
    assert set(choose_copy_targets(listed, [("a", listed)], live)) == set(targets)


@pytest.mark.parametrize(("guests", "varies_by_day"), [("", True), ("a", False)])
def test_the_shards_of_a_day_stay_together_and_those_of_a_guest_always(guests, varies_by_day):
    live = LiveNodes("a", frozenset("abcdef"), guests=frozenset(guests))

    def count_placements(step_s):
        refs = (fake_shard(number * step_s).ref for number in range(8))
        return len({choose_copy_targets(listed, [("a", listed)], live) for listed in refs})

    assert count_placements(1) == 1
    assert (count_placements(DAY_S) > 1) == varies_by_day


def test_a_merged_shard_replaces_its_parts_only_if_it_is_durable_and_not_known_to_be_wrong():
    live = LiveNodes("a", frozenset("ab"))
    merged = fake_shard(1, parts=(fake_shard(1), fake_shard(2))).ref
    copies = {merged.sha256: [("b", merged.model_copy(update={"parts": ()}))]}  # as an earlier release lists it
    assert superseded_shards([merged], copies, live) == set(merged.parts)
    assert not superseded_shards([merged], {}, live)
    assert not superseded_shards([merged], copies, live, wrong=[merged.sha256])


def test_a_shard_is_unavailable_only_if_it_is_neither_elsewhere_nor_merged():
    lost, copied, merged = (fake_shard(age_s).ref for age_s in range(3))
    silent = {"b": [lost, copied, merged, fake_file("net", b"net").ref], "c": [lost]}
    (missing,) = find_unavailable_shards(silent, {copied.sha256}, {merged.stem})
    assert (missing.nodes, missing.shards, missing.games, missing.rows) == (("b", "c"), 1, 2, 10)
