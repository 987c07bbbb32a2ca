"""Who should agree on the state."""

import pytest

from managers.deciders.voter_policy import (
    REPLACE_AFTER_S,
    STABLE_S,
    VoterPolicy,
    choose_voters,
    describe_voter_shortage,
    find_better_leader,
    next_single_voter_change,
)
from managers.state.commands import Drain, Join, SetVoters, TakeRole
from managers.state.records.members import LEADER
from tests.support.builders.cluster_state import StateBuilder
from tests.unit.managers.deciders.snapshots import make_member, make_state

LONG = REPLACE_AFTER_S + 1


def cluster_of(nodes: str, *, spot: str = "", idle: str = "", deaf: str = "") -> StateBuilder:
    """A cluster led by its first node; `deaf` ones cannot be voters."""
    cluster = StateBuilder("a")
    for node in nodes:
        address = "" if node in deaf else f"{node}:8771"
        cores = 0 if node in idle else 4
        cluster.do(Join(node=node, session=1, cores=cores, raft_address=address, spot=node in spot))
        cluster.advance(1)
    if nodes:
        cluster.do(TakeRole(role=LEADER, node=nodes[0], session=1, lease_s=60))
    return cluster


def wanted(cluster: StateBuilder, stable: str = "abcdefg", **silent_s: float) -> str:
    """The voters after one decision."""
    voters = choose_voters(cluster.state, silent_s, {*stable})
    if voters != cluster.state.voters:
        cluster.do(SetVoters(voters=voters))
    return "".join(voters)


@pytest.mark.parametrize(
    ("nodes", "voters"),
    [("a", ""), ("ab", ""), ("abc", "abc"), ("abcd", "abc"), ("abcde", "abcde"), ("abcdefg", "abcde")],
)
def test_there_are_none_three_or_five(nodes: str, voters: str):
    cluster = cluster_of(nodes)
    assert wanted(cluster) == voters[:3]
    assert wanted(cluster) == voters


def test_the_first_three_begin_at_once_and_others_have_to_prove_stable():
    cluster = cluster_of("abcdef")
    assert wanted(cluster, stable="") == "abc"
    assert wanted(cluster, stable="") == "abc"
    assert wanted(cluster, stable="f", c=LONG) == "abf"


def test_a_node_is_stable_when_one_session_was_heard_without_a_gap_in_one_epoch():
    cluster, policy = cluster_of("abc"), VoterPolicy()

    def stable(after_s: float, **silent_s: float) -> str:
        policy.decide(cluster.state, cluster.advance(after_s), silent_s)
        return "".join(sorted(policy.stable))

    assert stable(0) == ""
    assert stable(STABLE_S / 2, c=21.0) == ""
    assert stable(STABLE_S / 2) == "ab"
    cluster.do(Join(node="b", session=2, cores=4))
    assert stable(STABLE_S) == "ac"
    assert stable(STABLE_S) == "abc"
    cluster.do(TakeRole(role=LEADER, node="b", session=2, lease_s=60, term=2))
    assert stable(STABLE_S) == ""


def test_a_group_grows_only_while_all_its_voters_are_heard():
    cluster = cluster_of("abcdef")
    wanted(cluster)
    assert wanted(cluster, c=21.0) == "abc"
    assert wanted(cluster) == "abcde"


def test_who_leads_is_one_and_the_oldest_come_next():
    cluster = cluster_of("bacd")
    assert wanted(cluster) == "abc"


def test_what_may_be_taken_away_comes_last_and_what_computes_nothing_first():
    assert wanted(cluster_of("abcd", spot="b")) == "acd"
    assert wanted(cluster_of("abcd", idle="d")) == "abd"


def test_who_listens_to_no_voter_is_none():
    assert wanted(cluster_of("abcd", deaf="b")) == "acd"
    assert wanted(cluster_of("abc", deaf="b")) == ""


def test_a_spot_instance_votes_only_while_there_is_no_better_node():
    cluster = cluster_of("abcd", spot="bcd")
    assert wanted(cluster) == "", "two of three could be taken away at once"
    assert wanted(cluster_of("abc", spot="abc")) == "abc"
    cluster = cluster_of("abcd", spot="cd")
    assert wanted(cluster) == "abc"
    cluster.do(Join(node="e", session=1, cores=4, raft_address="e:8771"))
    assert wanted(cluster, stable="") == "abc"
    assert wanted(cluster) == "abe"


def test_a_spot_instance_leads_only_while_there_is_no_better_node():
    cluster = cluster_of("abc", spot="a")
    assert wanted(cluster) == "abc"
    assert find_better_leader(cluster.state, set()) is None
    assert find_better_leader(cluster.state, {"a", "c"}) == "c"
    steady = cluster_of("abc", spot="b")
    wanted(steady)
    assert find_better_leader(steady.state, {"a", "b", "c"}) is None


def test_a_lone_spot_instance_hands_the_state_over_by_way_of_a_group_of_two():
    cluster = cluster_of("ab", spot="a")
    assert wanted(cluster, stable="") == ""
    assert [wanted(cluster), wanted(cluster), wanted(cluster)] == ["ab", "b", "b"]


def test_a_lone_node_that_nobody_reaches_hands_the_state_to_a_stable_one_that_is_reached():
    cluster = cluster_of("ab", deaf="a")
    assert wanted(cluster, stable="") == ""
    assert wanted(cluster) == "b"
    assert wanted(cluster_of("abcd", deaf="a")) == "bcd"


def test_a_voter_that_nobody_reaches_any_more_gives_its_place_to_another_node():
    cluster = cluster_of("abcd")
    wanted(cluster)
    cluster.do(Join(node="c", session=2, cores=4))
    assert wanted(cluster) == "abd"
    cluster = cluster_of("ab")
    cluster.do(SetVoters(voters=("a",)))
    cluster.do(Join(node="a", session=2, cores=4))
    assert wanted(cluster, stable="") == "a"
    assert wanted(cluster) == "b"


def test_a_node_whose_raft_is_switched_off_founds_no_group():
    cluster = cluster_of("")
    cluster.do(Join(node="a", session=1, cores=4, addresses=("a:8770",)))
    cluster.do(Join(node="b", session=1, cores=4, raft_address="b:8771"))
    cluster.do(TakeRole(role=LEADER, node="a", session=1, lease_s=60))
    assert wanted(cluster) == ""


def test_who_joined_with_a_token_of_its_own_never_votes():
    cluster = cluster_of("ab")
    cluster.do(Join(node="guest.0123abcd", origin="rented", session=1, cores=0, raft_address="guest:8771"))
    assert wanted(cluster) == ""
    cluster.do(Join(node="guest.example", session=1, cores=0, raft_address="guest:8771"))
    assert choose_voters(cluster.state, {}, set()) == ("a", "b", "guest.example")


def test_a_short_silence_changes_nothing():
    cluster = cluster_of("abcd")
    assert wanted(cluster) == "abc"
    assert wanted(cluster, c=REPLACE_AFTER_S - 1) == "abc"


def test_a_long_silence_costs_a_voter_its_place():
    cluster = cluster_of("abcd")
    wanted(cluster)
    assert wanted(cluster, c=LONG) == "abd"
    assert wanted(cluster) == "abd", "it does not take its place back"


def test_without_a_substitute_a_silent_voter_stays():
    cluster = cluster_of("abc")
    wanted(cluster)
    assert wanted(cluster, c=LONG) == "abc"


def test_a_silent_node_is_no_substitute():
    cluster = cluster_of("abcd")
    wanted(cluster)
    assert wanted(cluster, c=LONG, d=1.0) == "abc"


def test_a_draining_voter_gives_way_to_another():
    cluster = cluster_of("abcd")
    wanted(cluster)
    cluster.do(Drain(node="b"))
    assert wanted(cluster) == "acd"


def test_five_that_have_lost_one_for_good_stay_five_and_two_become_three():
    cluster = cluster_of("abcde")
    assert [wanted(cluster), wanted(cluster)] == ["abc", "abcde"]
    assert wanted(cluster, e=LONG) == "abcde"
    assert wanted(cluster, d=LONG, e=LONG) == "abc"


def test_three_grow_to_five():
    cluster = cluster_of("abcd")
    wanted(cluster)
    cluster.do(Join(node="e", session=1, cores=4, raft_address="e:8771"))
    assert wanted(cluster) == "abcde"


def test_a_voter_that_people_have_chosen_stays():
    cluster = cluster_of("abcd")
    cluster.do(SetVoters(voters=("a", "b", "d")))
    assert wanted(cluster) == "abd"


@pytest.mark.parametrize(
    ("nodes", "deaf", "silent_s", "expected"),
    [
        ("ab", "", {}, "for 3 nodes that can vote; reachable: a, b"),
        ("abc", "c", {}, "for 3 nodes that can vote; reachable: a, b"),
        ("abc", "", {}, ""),
        ("abc", "", {"c": 40.0}, "for c, silent for 40 s: no node can take its place"),
        ("abcd", "", {"c": 40.0}, f"for c, silent for 40 s: d takes its place after {REPLACE_AFTER_S:.0f} s"),
        ("abcd", "", {"d": 40.0}, ""),
        ("asz", "", {}, "for a second node that can vote and is not a spot instance"),
    ],
)
def test_it_says_what_it_waits_for(nodes: str, deaf: str, silent_s: dict[str, float], expected: str):
    cluster = cluster_of(nodes, deaf=deaf, spot="sz")
    wanted(cluster)
    assert describe_voter_shortage(cluster.state, silent_s) == expected


@pytest.mark.parametrize(
    ("voters", "wanted", "heard", "after"),
    [
        ("abcd", "abc", "abcd", "abc"),
        ("abc", "a", "abc", "ac"),
        ("abc", "c", "abc", "ac"),
        ("abc", "abd", "abc", "abc"),
        ("abc", "abd", "abd", "ab"),
        ("abc", "abd", "abcd", "abcd"),
    ],
)
def test_voters_change_one_at_a_time_and_the_leader_leaves_last(voters, wanted, heard, after):
    assert next_single_voter_change(set(voters), set(wanted), set(heard), leader="a") == set(after)


@pytest.mark.parametrize(
    ("other", "voters", "silent_s", "shortage"),
    [
        ({}, "", {}, ""),
        ({}, "", {"c": 30}, "for 3 nodes that can vote; reachable: a, b"),
        ({"draining": True}, "", {}, "for 3 nodes that can vote; reachable: a"),
        ({"spot": True}, "abc", {}, ""),
        ({"spot": True}, "", {}, "for a second node that can vote and is not a spot instance"),
    ],
)
def test_a_shortage_counts_only_nodes_that_could_vote_now(other, voters, silent_s, shortage):
    others = [make_member(node, raft_address=f"{node}:1", **other) for node in "bc"]
    state = make_state(make_member(raft_address="a:1"), *others, voters=tuple(voters))
    assert describe_voter_shortage(state, silent_s) == shortage
