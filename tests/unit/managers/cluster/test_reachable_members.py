"""Who counts as unreachable, from gossip and heartbeats."""

from types import SimpleNamespace

import pytest

from managers.cluster.contacts import GossipObservation
from managers.cluster.reachable_members import Reachability
from tests.support.builders.cluster_state import StateBuilder

ALIVE, SUSPECT = GossipObservation(2, is_alive=True), GossipObservation(2, is_alive=False)


def check_unreachable(observation, heartbeat_at, is_cut_off, **options):
    cluster = StateBuilder()
    cluster.join("b", session=2)
    membership = SimpleNamespace(
        gossip=SimpleNamespace(member_observations=lambda: {"b": observation}, is_cut_off=is_cut_off),
        sightings=SimpleNamespace(latest={"b": SimpleNamespace(at=heartbeat_at)}),
        silent_nodes_s=lambda _state, _at: {},
        stall_adjusted_now=lambda at: at,
    )
    reachability = Reachability("a", membership)
    for at in (90, 100):
        reachability.update(cluster.state, at, 30, **options)
    return "b" in reachability.unreachable


@pytest.mark.parametrize(
    ("observation", "heartbeat_at", "is_cut_off", "is_unreachable"),
    [
        pytest.param(ALIVE, 0, False, False, id="alive"),
        pytest.param(SUSPECT, 85, False, True, id="suspected after its last heartbeat"),
        pytest.param(SUSPECT, 95, False, False, id="only gossip is broken"),
        pytest.param(GossipObservation(1, is_alive=False), 0, False, False, id="an earlier session died"),
        pytest.param(ALIVE, 0, True, True, id="mass failure, not probed yet"),
        pytest.param(ALIVE, 95, True, False, id="mass failure, survivor"),
    ],
)
def test_the_leader_combines_gossip_and_heartbeats(observation, heartbeat_at, is_cut_off, is_unreachable):
    assert check_unreachable(observation, heartbeat_at, is_cut_off, is_leader=True) == is_unreachable


@pytest.mark.parametrize("is_cut_off", [True, False])
def test_a_follower_does_not_wait_for_gossip_in_a_mass_failure(is_cut_off):
    assert check_unreachable(ALIVE, 0, is_cut_off, is_leader=False, disconnected={"b"}) == is_cut_off
