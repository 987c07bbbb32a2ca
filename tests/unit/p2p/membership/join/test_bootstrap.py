"""Which cluster a node comes into: never two of one list, whatever is lost, late or restarted."""

from dataclasses import replace

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from p2p.membership.join.bootstrap import (
    NOBODY_REACHED,
    PEERS_MAX,
    AdoptedClusterId,
    AdoptedIdSaved,
    BootstrapInput,
    BootstrapResult,
    BootstrapTick,
    CheckReachability,
    ClusterBootstrap,
    ClusterIdProposed,
    FinishBootstrap,
    FoundOrJoin,
    NodeContact,
    NodeInfo,
    PeerQueryFailed,
    PeerResponded,
    QueryPeer,
    ReachabilityChecked,
    SaveAdoptedId,
    SendNodeInfo,
    bootstrap_quorum,
)
from tests.unit.p2p.membership.join.bootstrap_sim import BootstrapSim

NAMES = ("a", "b", "c", "d", "e")
X, Y = AdoptedClusterId(cluster_id="1" * 32, proposer="p"), AdoptedClusterId(cluster_id="2" * 32, proposer="q")
LIFE = "f" * 16


def world(names: tuple[str, ...] = NAMES, seed: int = 0, *, loss: float = 0.0, crash: float = 0.0) -> BootstrapSim:
    number, rng = bootstrap_quorum(len(names) - 1, None), np.random.default_rng(seed)
    made = BootstrapSim(dict.fromkeys(names, names), dict.fromkeys(names, number), rng, loss=loss, crash=crash)
    for name in names:
        made.start(name)
    return made


def blank(*peers: str, node: str = "b", expect: int = 2, adopted: AdoptedClusterId | None = None) -> ClusterBootstrap:
    return ClusterBootstrap(BootstrapInput(node, "0" * 16, peers, expect, "9" * 32, 0.0), adopted, reached=True)


def heard(node: str, adopted: AdoptedClusterId | None = None, cluster: str | None = None) -> PeerResponded:
    return PeerResponded(f"{node}:1", NodeInfo(node=node, life=LIFE, adopted=adopted, cluster_id=cluster))


@pytest.mark.parametrize("seed", range(5))
def test_nodes_that_reach_each_other_found_one_cluster_and_all_come_in(seed: int):
    made = world(seed=seed)
    made.run(40)
    made.check()
    assert len(made.founded) == 1
    assert set(made.members) == set(NAMES)
    assert set(made.founded.values()) == {"a"}, "the smallest name proposes"


def test_without_the_first_one_the_next_one_proposes_after_a_while():
    made = world()
    del made.lives["a"]
    made.run(60, restarts=0.0)
    made.check()
    assert set(made.founded.values()) == {"b"}
    assert set(made.members) == {"b", "c", "d", "e"}


@pytest.mark.parametrize(
    ("names", "hidden"), [("abc", "a"), ("abc", "c"), ("ab", "a"), ("ab", "b"), ("abc", "ab"), ("abcde", "abc")]
)
@pytest.mark.parametrize("seed", range(5))
def test_nodes_behind_nat_hold_nobody_up_and_found_no_cluster(names: str, hidden: str, seed: int):
    made = world(tuple(names), seed=seed)
    made.hidden = frozenset(hidden)
    made.run(60)
    made.check()
    assert set(made.members) == set(names)
    assert len(made.founded) == 1
    assert not set(made.founded.values()) & set(hidden)


def test_a_minority_founds_nothing_and_joins_when_the_cut_is_mended():
    made = world()
    made.parts = [{"a", "b"}, {"c", "d", "e"}]
    made.run(60)
    made.check()
    assert set(made.members) == {"c", "d", "e"}
    made.parts = []
    made.run(60)
    made.check()
    assert set(made.members) == set(NAMES)
    assert len(made.founded) == 1


@settings(max_examples=150, deadline=None)
@given(
    seed=st.integers(0, 2**32),
    loss=st.sampled_from((0.0, 0.2, 0.6)),
    crash=st.sampled_from((0.0, 0.2, 0.5)),
    cuts=st.lists(st.lists(st.sets(st.sampled_from(NAMES)), max_size=3), max_size=4),
    lists=st.fixed_dictionaries({name: st.sets(st.sampled_from(NAMES), max_size=5) for name in NAMES}),
    hidden=st.frozensets(st.sampled_from(NAMES)),
)
def test_no_list_ever_agrees_on_two_clusters_and_no_node_answers_two_that_are_founded(
    seed: int, loss: float, crash: float, cuts: list[list[set[str]]], lists: dict[str, set[str]], hidden: frozenset[str]
):
    peers = {name: tuple(sorted(found - {name})) for name, found in lists.items()}
    expect = {name: bootstrap_quorum(len(found), None) for name, found in peers.items()}
    made = BootstrapSim(peers, expect, np.random.default_rng(seed), loss=loss, crash=crash, hidden=hidden)
    for parts in [*cuts, []]:
        made.parts = parts
        made.run(12)
        made.check()


@settings(max_examples=60, deadline=None)
@given(seed=st.integers(0, 2**32), loss=st.sampled_from((0.0, 0.3)), crash=st.sampled_from((0.0, 0.3)))
def test_one_list_founds_at_most_one_cluster(seed: int, loss: float, crash: float):
    made = world(seed=seed, loss=loss, crash=crash)
    made.run(60)
    made.check()
    assert len(made.founded) <= 1


@settings(max_examples=100, deadline=None)
@given(
    seed=st.integers(0, 2**32),
    loss=st.sampled_from((0.0, 0.3, 0.6)),
    crash=st.sampled_from((0.0, 0.3)),
    cuts=st.lists(st.lists(st.sets(st.sampled_from(NAMES)), max_size=3), max_size=3),
    hidden=st.frozensets(st.sampled_from(NAMES), max_size=3),
)
def test_when_the_faults_end_all_come_in_without_a_person(
    seed: int, loss: float, crash: float, cuts: list[list[set[str]]], hidden: frozenset[str]
):
    made = world(seed=seed, loss=loss, crash=crash)
    made.hidden = hidden
    for parts in cuts:
        made.parts = parts
        made.run(12)
    made.parts, made.loss, made.crash = [], 0.0, 0.0
    made.run(80, restarts=1.0)
    made.check()
    assert len(made.founded) == 1
    assert set(made.members) == set(NAMES)


OWN = AdoptedClusterId(cluster_id="9" * 32, proposer="b")


def test_a_proposer_gives_its_id_up_for_a_cluster_that_there_is():
    node = blank("a:1", adopted=OWN)
    kept = AdoptedClusterId(cluster_id="1" * 32, proposer="a")
    assert node.step(0.0, heard("a", cluster="1" * 32)) == [SaveAdoptedId(kept)]
    assert isinstance(node.step(0.1, AdoptedIdSaved(kept))[0], FinishBootstrap)


def test_of_two_proposers_the_one_with_the_larger_name_gives_up():
    smaller, larger = (
        AdoptedClusterId(cluster_id="1" * 32, proposer="a"),
        AdoptedClusterId(cluster_id="2" * 32, proposer="c"),
    )
    assert blank("a:1", expect=3, adopted=OWN).step(0.0, heard("a", smaller)) == [SaveAdoptedId(smaller)]
    assert not [
        it for it in blank("c:1", expect=3, adopted=OWN).step(0.0, heard("c", larger)) if isinstance(it, SaveAdoptedId)
    ]


def test_an_id_that_is_founded_with_this_answer_is_not_given_up():
    smaller = AdoptedClusterId(cluster_id="1" * 32, proposer="a")
    node = blank("a:1", "d:1", expect=2, adopted=OWN)
    assert node.step(0.0, heard("d", OWN)) == [FinishBootstrap(BootstrapResult(FoundOrJoin.FOUNDER, "9" * 32))]
    assert not [it for it in node.step(0.1, heard("a", smaller)) if isinstance(it, SaveAdoptedId)]


def test_whoever_adopted_an_id_that_its_proposer_gave_up_is_free():
    other = AdoptedClusterId(cluster_id="3" * 32, proposer="a")
    node = blank("p:1", adopted=X)
    assert node.step(0.0, heard("p", other)) == [SaveAdoptedId(other)]
    joins = blank("p:1", adopted=X)
    assert joins.step(0.0, heard("p", cluster="3" * 32)) == [
        SaveAdoptedId(AdoptedClusterId(cluster_id="3" * 32, proposer="p"))
    ]
    silent = blank("p:1", "a:1", adopted=X)
    assert not [it for it in silent.step(0.0, heard("a", cluster="3" * 32)) if isinstance(it, SaveAdoptedId)]


def test_who_has_not_heard_all_its_peers_waits_before_it_proposes():
    node = blank("c:1", "a:1")
    node.step(0.0, BootstrapTick())
    node.step(0.1, PeerQueryFailed("a:1", "down"))
    assert not [it for it in node.step(0.2, heard("c")) if isinstance(it, SaveAdoptedId)]
    node.step(4.0, heard("c"))
    assert [it for it in node.step(5.3, heard("c")) if isinstance(it, SaveAdoptedId)]


def test_alone_a_node_founds_at_once_after_its_id_is_kept():
    node = blank(expect=1)
    assert node.step(0.0, BootstrapTick()) == [SaveAdoptedId(AdoptedClusterId(cluster_id="9" * 32, proposer="b"))]
    assert node.step(0.0, BootstrapTick()) == []
    adoption = AdoptedClusterId(cluster_id="9" * 32, proposer="b")
    assert node.step(0.0, AdoptedIdSaved(adoption)) == [FinishBootstrap(BootstrapResult(FoundOrJoin.FOUNDER, "9" * 32))]


def test_an_id_is_kept_before_it_is_answered_and_the_second_one_is_not_taken():
    node = blank("a:1")
    assert node.step(0.0, ClusterIdProposed(X, 1)) == [SaveAdoptedId(X)]
    assert node.step(0.0, ClusterIdProposed(Y, 2)) == []
    assert node.node_info.adopted is None
    answers = [it for it in node.step(0.0, AdoptedIdSaved(X)) if isinstance(it, SendNodeInfo)]
    assert [(it.ticket, it.info.adopted) for it in answers] == [(1, X), (2, X)]
    assert blank("a:1", adopted=X).step(0.0, ClusterIdProposed(Y, 3))[0] == SendNodeInfo(
        3, blank("a:1", adopted=X).node_info
    )


def test_a_cluster_that_a_peer_is_in_is_joined_and_not_another_one_founded():
    node = blank("a:1", "c:1")
    node.step(0.0, BootstrapTick())
    node.step(0.1, PeerQueryFailed("c:1", "down"))
    kept = AdoptedClusterId(cluster_id="1" * 32, proposer="a")
    assert node.step(0.2, heard("a", cluster="1" * 32)) == [SaveAdoptedId(kept)]
    contact = NodeContact(node="a", address="a:1")
    assert node.step(0.3, AdoptedIdSaved(kept)) == [
        FinishBootstrap(BootstrapResult(FoundOrJoin.FOLLOWER, "1" * 32, (contact,)))
    ]


def test_two_clusters_or_another_one_than_was_adopted_are_for_a_person():
    node = blank("a:1", "c:1")
    node.step(0.0, heard("a", cluster="1" * 32))
    both = blank("a:1", "c:1")
    both._peers["c:1"].info, both._peers["c:1"].heard_s = heard("c", cluster="2" * 32).info, 0.0
    assert not [it for it in both.step(0.0, heard("a", cluster="1" * 32)) if not isinstance(it, QueryPeer)]
    assert "never merged" in both.waits_for
    other = blank("a:1", adopted=Y)
    assert not [it for it in other.step(0.0, heard("a", cluster="1" * 32)) if not isinstance(it, QueryPeer)]
    assert "has adopted 2222" in other.waits_for


def test_a_node_that_nobody_reaches_proposes_in_the_name_of_a_peer_and_tells_it():
    node = ClusterBootstrap(BootstrapInput("b", "0" * 16, ("c:1", "d:1"), 2, "9" * 32, 0.0), None)
    node.step(0.0, heard("d"))
    assert node.step(0.1, heard("c")) == [CheckReachability()]
    assert not [it for it in node.step(0.2, BootstrapTick()) if not isinstance(it, QueryPeer)], "it is tried once"
    theirs = AdoptedClusterId(cluster_id="9" * 32, proposer="c")
    assert node.step(0.3, ReachabilityChecked(reached=False)) == [SaveAdoptedId(theirs)]
    node.step(0.4, AdoptedIdSaved(theirs))
    assert node.step(2.0, BootstrapTick()) == [QueryPeer("c:1", theirs), QueryPeer("d:1")]


def test_who_asks_for_the_proposed_id_counts_although_it_is_not_reached():
    node = blank("a:1")
    theirs = AdoptedClusterId(cluster_id="1" * 32, proposer="b")
    assert node.step(0.0, ClusterIdProposed(theirs, 1, "a:1")) == [SaveAdoptedId(theirs)]
    assert not [it for it in node.step(0.1, AdoptedIdSaved(theirs)) if isinstance(it, FinishBootstrap)]
    for address in ("", "x:1"):
        assert not [
            it for it in node.step(1.0, ClusterIdProposed(theirs, 2, address)) if isinstance(it, FinishBootstrap)
        ], "not in the list"
    assert node.step(1.1, ClusterIdProposed(theirs, 3, "a:1"))[-1] == FinishBootstrap(
        BootstrapResult(FoundOrJoin.FOUNDER, "1" * 32)
    )


def test_nobody_proposes_before_every_peer_has_answered_or_was_missed():
    node = blank("c:1", "d:1")
    node.step(0.0, BootstrapTick())
    assert not [it for it in node.step(0.1, heard("c")) if isinstance(it, SaveAdoptedId)]
    assert [it for it in node.step(0.2, heard("d")) if isinstance(it, SaveAdoptedId)]


def test_what_is_waited_for_is_said():
    node = blank("c:1", expect=2)
    node.step(0.0, BootstrapTick())
    node.step(0.1, PeerQueryFailed("c:1", "c:1 is down"))
    found = "for 2 nodes that are not in a cluster yet; found 1: b"
    assert node.waits_for == f"{found}; {NOBODY_REACHED}; not reached: c:1 is down"
    node = blank("c:1", "d:1", expect=3)
    node.step(0.0, BootstrapTick())
    node.step(0.1, heard("d"))
    node.step(0.2, PeerQueryFailed("c:1", "c:1 is down"))
    assert node.waits_for.endswith("found 2: b, d; not reached: c:1 is down")
    waiting = blank("c:1", adopted=X)
    waiting.step(0.0, BootstrapTick())
    assert "for p to create the cluster 1111" in waiting.waits_for
    assert "voters forget-id" not in waiting.waits_for  # a healthy start suggests no repair
    waiting.step(0.1, PeerQueryFailed("c:1", "c:1 is down"))
    assert "voters forget-id" in waiting.waits_for


def test_a_node_of_the_same_name_is_found_out_and_counts_for_nobody():
    node = blank("x:1", expect=2)
    node.step(0.0, BootstrapTick())
    assert not [
        it
        for it in node.step(0.1, PeerResponded("x:1", NodeInfo(node="b", life=LIFE)))
        if isinstance(it, SaveAdoptedId)
    ]
    assert node.name_conflict_address == "x:1"
    assert blank("b:1").name_conflict_address is None


def test_a_node_that_finds_itself_in_the_list_does_not_count_itself_twice():
    node = ClusterBootstrap(BootstrapInput("b", "0" * 16, ("a:1", "b:1", "c:1"), None, "9" * 32, 0.0, ("d:1",)), None)
    assert node.quorum == 3
    node.step(0.0, heard("a"))
    assert node.quorum == 3
    node.step(0.1, PeerResponded("b:1", node.node_info))
    assert (node.quorum, node.own, node.responsive_peers) == (2, {"b:1"}, ("a:1",))
    node.step(0.2, PeerQueryFailed("c:1", "down"))
    node.step(0.2, PeerQueryFailed("d:1", "down"))
    assert "b:1" not in [it.address for it in node.step(9.0, heard("a")) if isinstance(it, QueryPeer)]


@pytest.mark.parametrize(
    ("peers", "said", "nodes"), [(0, None, 1), (1, None, 2), (2, None, 2), (4, None, 3), (4, 1, 1)]
)
def test_a_majority_of_the_list_and_this_node_is_expected(peers: int, said: int | None, nodes: int):
    assert bootstrap_quorum(peers, said) == nodes


def test_a_node_that_expects_zero_joins_a_cluster_but_never_helps_to_found_one():
    worker = blank("p:1", "q:1", node="a", expect=0)
    events = (heard("p"), heard("q"), ClusterIdProposed(X, 1), BootstrapTick())
    effects = [effect for second in range(60) for event in events for effect in worker.step(second, event)]
    assert {type(effect) for effect in effects} == {QueryPeer, SendNodeInfo}
    assert worker.step(60, heard("p", cluster=X.cluster_id)) == [SaveAdoptedId(X)]
    worker.step(60, AdoptedIdSaved(X))
    assert worker.result.kind is FoundOrJoin.FOLLOWER


@pytest.mark.parametrize("seed", range(10))
def test_voters_that_expect_each_other_form_one_cluster_with_workers_despite_losses(seed: int):
    voters = ("c", "d", "e")
    expect = {name: 3 if name in voters else 0 for name in NAMES}
    pods = BootstrapSim(dict.fromkeys(NAMES, voters), expect, np.random.default_rng(seed), loss=0.5)
    for name in NAMES:
        pods.start(name)
    pods.run(120)
    (founder,) = pods.founded.values()
    assert (founder in voters, set(pods.members)) == (True, set(NAMES))


def test_a_node_that_waits_for_the_proposer_names_the_connection_error():
    node = blank("p:1", adopted=X)
    node.step(0.0, PeerQueryFailed("p:1", "p:1: its certificate is not trusted"))
    assert "not reached: p:1: its certificate is not trusted" in node.waits_for


def test_too_many_peers_are_refused():
    with pytest.raises(ValueError, match="at most"):
        blank(*(f"host:{port}" for port in range(PEERS_MAX + 1)))


@pytest.mark.parametrize(
    ("third", "turns"), [(heard("c"), 1.25), (PeerQueryFailed("c:1", "down"), 2.25), (heard("c", X), 2.25)]
)
def test_a_turn_counts_from_the_latest_quorum_and_is_later_if_another_node_may_propose(third, turns):
    core = blank("a:1", "c:1")
    core.inputs = replace(core.inputs, jitter=0.5)
    core.step(1, heard("a"))
    core.step(1, third)
    core.step(50, BootstrapTick())  # the responses are outdated
    core.timing = replace(core.timing, fresh_s=40, turn_s=4)
    core.step(100, heard("a"))
    core.step(100, third)
    assert core.waits_for.startswith("for a to propose")
    proposal = SaveAdoptedId(AdoptedClusterId(cluster_id="9" * 32, proposer="b"))
    assert proposal not in core.step(99.9 + 4 * turns, BootstrapTick())
    assert proposal in core.step(100 + 4 * turns, BootstrapTick())


def test_nothing_is_proposed_before_every_peer_has_responded_or_failed():
    core = blank("c:1", "d:1")
    for now in (0, 100):
        assert core.step(now, heard("c")) == [QueryPeer("c:1"), QueryPeer("d:1")]


def test_a_proposal_of_another_id_is_no_vote_for_the_own_one():
    core = blank("a:1", node="p", adopted=X)
    core.step(0, ClusterIdProposed(Y, 1, "a:1"))
    assert core.result is None
    assert f"for 2 nodes to adopt the cluster {X.cluster_id}; 1 have" in core.waits_for


def test_a_node_that_only_joins_names_the_peers_that_are_failing_now():
    core = blank("a:1", "c:1", expect=0)
    core.step(0, PeerQueryFailed("a:1", "a is down"))
    core.step(0, PeerQueryFailed("c:1", "c is down"))
    core.step(1, heard("a"))
    assert core.waits_for == "for its peers to form a cluster; not reached: c is down"


def test_a_node_between_two_clusters_keeps_querying_and_gets_contacts_only_from_the_one_it_joins():
    core = blank("a:1", "c:1", "pending:1", adopted=X)
    assert QueryPeer("c:1") in core.step(0, heard("a", cluster=Y.cluster_id))
    voter = NodeContact(node="v", address="v:1")
    core.step(1, PeerResponded("c:1", NodeInfo(node="c", life=LIFE, cluster_id=X.cluster_id, contacts=(voter,))))
    assert core.result.contacts == (NodeContact(node="c", address="c:1"), voter)


@pytest.mark.parametrize(("stale", "fresh"), [("c:1", "c:2"), ("c:2", "c:1")])
def test_the_latest_response_of_a_node_with_two_addresses_counts(stale, fresh):
    core = blank("c:1", "c:2", adopted=X)
    core.step(0, PeerResponded(stale, heard("c").info))
    core.step(1, PeerResponded(fresh, heard("c", cluster=X.cluster_id).info))
    assert core.result.cluster_id == X.cluster_id


def test_a_node_without_peers_needs_no_check_of_its_reachability():
    core = blank(expect=1)
    core.reached = None
    assert [type(effect) for effect in core.step(0, BootstrapTick())] == [SaveAdoptedId]
