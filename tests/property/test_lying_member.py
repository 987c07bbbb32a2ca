"""Nothing that a member writes stops a node, whatever its fields hold.

There are 2,000 messages; RINGRIFT_TEST_SCALE multiplies them, and `make soak` sends 100,000.
"""

import asyncio
import random
from functools import cache

import pytest

from benchmarks.gossip_world import signature
from managers.state import field_bounds
from managers.state.commands import AddNet, Promote
from managers.state.state_machine import StateMachine
from p2p.gossip.events import FrameReceived, FrameRejected, PeerConnected
from tests.property import SCALE
from tests.property.fuzzing.in_memory_leader import GAME, InMemoryLeader, deceived
from tests.property.fuzzing.lying_member import LyingMember, frames
from tests.support.builders.cluster_state import digest
from tests.unit.gossip.scripted_peers import GossipHarness

MESSAGES = 400  # of each seed
PASS_EVERY, SHOW_EVERY = 20, 200  # messages
WORK_FACTOR = 10  # a decision of the leader may take so many times the usual work
CORES = 512  # of the largest machine that is usual
COMMAND_BYTES = 64 << 10  # that a member adds to the state at most


async def lead(messages: int, *, lies: bool, seed: int, is_released: bool = False, only: str = "") -> InMemoryLeader:
    """Two members that talk to a leader, one of them a liar or not; the leader decides, and shows what it knows."""
    async with deceived(work_max=WORK_FACTOR * usual_work() if lies else 1e9, is_released=is_released) as leader:
        for number in (5, 6):
            leader.do(AddNet(game=GAME, sha256=digest(number), size_bytes=900_000, version=number, parent=None))
            expected = leader.log.state.learner(GAME).champion
            leader.do(Promote(game=GAME, candidate=digest(number), expected=expected, how="manual", reason="a person"))
        honest = LyingMember(leader, "h", seed, 8)
        other = LyingMember(leader, "w", seed + 1, 64 if lies else CORES, lies=lies, only=only)
        for number in range(messages):
            await other.turn()
            if number % 3 == 0:
                await honest.turn()
            if number % PASS_EVERY == 0:
                leader.decide()
            if number % SHOW_EVERY == 0:
                leader.show()
            assert is_released or leader.log.longest <= COMMAND_BYTES, "a member adds too much to the state"
        return leader


@cache
def usual_work() -> int:
    """The most work in one decision while both members are honest."""
    return asyncio.run(lead(MESSAGES // 2, lies=False, seed=0)).worked


@pytest.mark.parametrize("seed", range(4 * SCALE))
def test_a_leader_goes_on_whatever_a_member_sends(seed):
    usual_work()
    leader = asyncio.run(lead(MESSAGES, lies=True, seed=seed))
    assert leader.worked <= WORK_FACTOR * usual_work()
    machine = StateMachine()
    assert machine.load(machine.dump(leader.log.state)) == leader.log.state


@pytest.mark.parametrize("seed", range(SCALE))
def test_a_leader_goes_on_whatever_an_older_voter_has_let_into_the_log(seed):
    usual_work()
    leader = asyncio.run(lead(MESSAGES, lies=True, seed=seed, is_released=True))
    assert leader.worked <= WORK_FACTOR * usual_work()


def test_a_missing_bound_is_found(monkeypatch):
    usual_work()
    monkeypatch.delitem(field_bounds.BOUNDS, "losses")
    with pytest.raises(AssertionError, match="too much to the state"):
        asyncio.run(lead(MESSAGES, lies=True, seed=1, only="losses"))


def test_gossip_goes_on_whatever_a_member_sends():
    table, rng, refused = GossipHarness("v", ("h", "w", "x")), random.Random(1), 0
    table.step(PeerConnected("w"))
    for frame, _ in zip(frames(rng, "w", signature), range(1000 * SCALE), strict=False):
        effects = table.step(FrameReceived("w", frame))
        refused += any(isinstance(it, FrameRejected) for it in effects)
        assert len(effects) + len(table.wait(0.1)) < 100
        if "w" not in table.core.neighbours or rng.random() < 0.1:
            table.step(PeerConnected("w"))
    assert 0 < refused < 1000 * SCALE
    assert set(table.core.members) <= {"v", "h", "w", "x"}
