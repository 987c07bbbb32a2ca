"""Where the state of a cluster may be lost, the leader says what to do."""

import pytest

from managers.state.commands import Join, ReportSelfplayCount, SetVoters, TakeRole
from managers.state.records.learners import SelfplayCount
from managers.state.records.members import LEADER
from p2p.auth.access_tokens import make_view_token
from p2p.membership.voters import state_risks as state_dangers_module
from p2p.membership.voters.state_risks import find_state_risks, state_size_warnings
from tests.support.builders.cluster_state import GAME, StateBuilder


def cluster_of(nodes: str, *, voters: str = "", spot: str = "", hidden: str = "") -> StateBuilder:
    """A cluster led by its first node."""
    cluster = StateBuilder("a")
    for node in nodes:
        addresses = () if node in hidden else (f"{node}:1",)
        raft = "".join(addresses)
        cluster.do(Join(node=node, session=1, cores=1, addresses=addresses, raft_address=raft, spot=node in spot))
    if voters:
        cluster.do(SetVoters(voters=tuple(voters)))
    cluster.do(TakeRole(role=LEADER, node=nodes[0], session=1, lease_s=60))
    return cluster


def with_lies() -> StateBuilder:
    """One whose member b has counted 2^60 games."""
    cluster = cluster_of("ab")
    cluster.do(ReportSelfplayCount(game=GAME, node="b", count=SelfplayCount(games=1 << 60)))
    return cluster


@pytest.mark.parametrize(
    ("cluster", "copies", "peers", "found"),
    [
        (cluster_of("a"), "", (), []),
        (cluster_of("a", spot="a", hidden="a"), "", (), []),
        (cluster_of("a"), "", ("b:1",), ["start the node at b:1 too"]),
        (cluster_of("ab"), "", (), ["start a node on another machine"]),
        (cluster_of("ab"), "x", (), ["start a node on another machine"]),
        (cluster_of("ab"), "b", (), []),
        (with_lies(), "b", (), ["b has reported implausible data, games is beyond 100,000,000,000: remove it"]),
        (cluster_of("abc", voters="abc"), "", (), []),
        (cluster_of("abc", voters="abc", spot="c"), "", (), []),
        (cluster_of("abc", voters="abc", spot="bc"), "", (), ["reclaimed (b, c): start a node without --spot"]),
        (cluster_of("ab", spot="a"), "b", (), ["reclaimed (a)"]),
        (cluster_of("ab", hidden="a"), "b", (), ["a is the leader, but no other node can reach it directly"]),
    ],
)
def test_the_leader_says_what_endangers_the_state_and_what_to_do(
    cluster: StateBuilder, copies: str, peers: tuple[str, ...], found: list[str]
):
    cluster.do(make_view_token(until=2e9)[0])
    texts = [it.summary for it in find_state_risks(cluster.state, "a", {*copies}, peers)]
    assert len(texts) == len(found)
    for text, part in zip(texts, found, strict=True):
        assert part in text
    assert [*find_state_risks(cluster.state, "b", set(), peers)] == []


def test_people_learn_early_that_there_will_be_no_room(monkeypatch):
    monkeypatch.setattr(state_dangers_module, "MEMBERS_MAX", 10)
    monkeypatch.setattr(state_dangers_module, "COUNTED_MAX", 10)
    cluster = cluster_of("abcdefghi")
    for node in "abcdefghi":
        cluster.do(ReportSelfplayCount(game=GAME, node=node, count=SelfplayCount(games=1)))
    assert not list(state_size_warnings(cluster.state))
    cluster.do(Join(node="j", session=1, cores=1))
    cluster.do(ReportSelfplayCount(game=GAME, node="j", count=SelfplayCount(games=1)))
    members, played = state_size_warnings(cluster.state)
    assert "the maximum is 10: remove nodes that no longer exist" in members.summary
    assert f"10 machines have played {GAME}" in played.message


def test_an_owner_with_only_guests_is_told_to_make_a_backup():
    cluster = cluster_of("a")
    cluster.join("guest.00000001", origin="rented")
    (risk,) = find_state_risks(cluster.state, "a", set(), ())
    assert "ringrift backup" in risk.remedy
    assert not risk.needs_attention
