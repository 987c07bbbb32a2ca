"""For how long members have not been heard."""

import pytest

from managers.cluster.contacts import ContactTracker, GossipObservation
from p2p.auth.access_tokens import make_view_token
from tests.support.builders.cluster_state import StateBuilder
from tests.support.nodes.no_gossip import NoGossip


class FakeGossip:
    """Gossip that hears these members, in session 1."""

    def __init__(self, *nodes: str, is_cut_off: bool = False, session: int = 1) -> None:
        self.nodes, self.is_cut_off, self.session = nodes, is_cut_off, session

    def member_observations(self) -> dict[str, GossipObservation]:
        return {node: GossipObservation(session=self.session, is_alive=node in self.nodes) for node in "abc"}


@pytest.fixture
def cluster() -> StateBuilder:
    made = StateBuilder("a")
    for node in "abc":
        made.join(node)
    return made


def looked(
    cluster: StateBuilder,
    gossip: FakeGossip | NoGossip,
    first: float,
    last: float,
    silence: ContactTracker | None = None,
):
    """Look once a second."""
    found = ContactTracker() if silence is None else silence
    for at in range(int(first), int(last) + 1):
        found.update(cluster.state, gossip, float(at))
    return found


def test_a_new_member_counts_as_heard_and_is_silent_after_that(cluster: StateBuilder):
    silence = looked(cluster, NoGossip(), 1000, 1030)
    assert silence.silent_longer_than(30.0, cluster.state, 1030.0) == {}
    assert silence.silent_longer_than(30.0, cluster.state, 1031.0) == {"a": 31.0, "b": 31.0, "c": 31.0}


def test_a_heartbeat_and_gossip_both_end_a_silence(cluster: StateBuilder):
    silence = looked(cluster, FakeGossip("a"), 0, 40)
    silence.record_contact("b", 1, 25.0)
    assert silence.silent_longer_than(10.0, cluster.state, 41.0) == {"b": 16.0, "c": 41.0}


def test_a_record_or_a_heartbeat_of_another_session_does_not_count(cluster: StateBuilder):
    silence = looked(cluster, FakeGossip("a", "b", "c", session=2), 0, 40)
    silence.record_contact("a", 2, 40.0)
    assert silence.silent_longer_than(30.0, cluster.state, 40.0).keys() == {"a", "b", "c"}
    cluster.join("a", session=2)
    silence.update(cluster.state, FakeGossip("a", session=2), 41.0)
    assert silence.silent_longer_than(30.0, cluster.state, 41.0).keys() == {"b", "c"}


def test_time_in_which_this_node_stood_still_is_no_silence_of_the_others(cluster: StateBuilder):
    silence = looked(cluster, NoGossip(), 0, 20)
    looked(cluster, NoGossip(), 500, 505, silence)
    assert silence.silent_longer_than(20.0, cluster.state, 505.0) == {"a": 25.0, "b": 25.0, "c": 25.0}


def test_a_node_that_is_cut_off_counts_no_silence_unless_there_are_only_two(cluster: StateBuilder):
    silence = looked(cluster, FakeGossip(is_cut_off=True), 0, 100)
    assert silence.silent_longer_than(1.0, cluster.state, 100.0) == {}
    pair = StateBuilder("a")
    pair.join("a")
    pair.join("b")
    pair.do(make_view_token(until=2e9)[0])
    assert looked(pair, FakeGossip("a", is_cut_off=True), 0, 100).silent_longer_than(1.0, pair.state, 100.0) == {
        "b": 100.0
    }


def test_time_that_goes_back_makes_nobody_silent(cluster: StateBuilder):
    silence = ContactTracker()
    for at in (50.0, 10.0):
        silence.update(cluster.state, FakeGossip("a", "b", "c"), at)
    assert silence.silent_longer_than(30.0, cluster.state, 40.0) == {}


def test_nodes_that_are_no_members_are_forgotten(cluster: StateBuilder):
    silence = ContactTracker()
    for number in range(100):
        silence.record_contact(f"stranger-{number}", 1, 1.0)
    silence.update(cluster.state, NoGossip(), 2.0)
    assert {node for node, _ in silence._heard_at} == {"a", "b", "c"}
