"""Gossip and Raft use their internet timings while round trips are long."""

import pytest

from benchmarks.gossip_world import GossipSim
from p2p.consensus.raft import timeouts
from p2p.consensus.raft.messages import PreVote
from p2p.gossip.member_record import MemberStatus
from p2p.gossip.timing_profile import INTERNET, LAN
from tests.unit.p2p.consensus.raft.scripted_peers import RaftHarness


@pytest.mark.parametrize("nodes", [2, 12])
def test_gossip_changes_its_profile_with_the_round_trips(nodes: int):
    world = GossipSim(seed=1)
    world.settled([f"n{number}" for number in range(nodes)])
    for delay_s, profile in ((0.001, LAN), (0.05, INTERNET), (0.015, INTERNET), (0.001, LAN)):
        world.delay_s = (delay_s, delay_s)
        world.run(120)
        assert {node.core.timing_profile for node in world.alive()} == {profile}
        assert {member.status for node in world.alive() for member in node.core.members.values()} == {
            MemberStatus.ALIVE
        }


@pytest.mark.parametrize(("chosen", "campaigns"), [(timeouts.LAN, True), (timeouts.WAN, False)])
def test_a_follower_with_wan_timeouts_waits_longer_for_its_leader(chosen: timeouts.RaftTiming, *, campaigns: bool):
    voter = RaftHarness()
    voter.raft.set_timeouts(chosen)
    voter.append(1, (3, 0))
    voter.effects.clear()
    voter.tick(timeouts.LAN.timeout_max_s)
    assert any(isinstance(message, PreVote) for message in voter.sent()) == campaigns
