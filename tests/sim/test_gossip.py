"""The membership protocol under faults, in virtual time; bugs planted in the shipped code are found.

RINGRIFT_TEST_SCALE multiplies the number of seeds; `python -m tests.sim.gossip_runs` runs more on all cores.
"""

from itertools import pairwise

import pytest

from benchmarks.gossip_world import GossipSim
from p2p.gossip.failure_detector import IsolationDetector
from p2p.gossip.member_record import MemberStatus
from p2p.gossip.messages import MemberUpdate
from p2p.gossip.neighbour_links import GossipLink
from p2p.gossip.protocol import GossipProtocol
from tests.property import SCALE
from tests.sim.gossip_runs import SCENARIOS, run

SEEDS = 2  # small clusters


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_healthy_nodes_live_and_all_learn_the_truth(scenario):
    for seed in range(1, 1 + SEEDS * SCALE):
        run(scenario, seed)


def test_a_seed_replays_everything():
    one, other = (run("churn", 5) for _ in range(2))
    assert one.now == other.now
    assert [(it.name, it.bytes) for it in one.nodes.values()] == [(it.name, it.bytes) for it in other.nodes.values()]


def test_traffic_calms_down_after_most_machines_vanish():
    """Those left suspect all others for a while, and look for them."""
    world = GossipSim(seed=1)
    world.settled(f"n{at}" for at in range(90))
    world.run(5)
    for node in world.rng.sample(world.alive(), 60):
        node.end(vanished=True)
    left = world.alive()
    world.run(10)
    sent = [sum(it.bytes for it in left)]
    for _ in range(4):
        world.run(10)
        sent.append(sum(it.bytes for it in left))
    first, *_, last = (after - before for before, after in pairwise(sent))
    assert all(it.core.is_isolated for it in left)
    assert last < first / 2


HEAR, ACCUSE = GossipProtocol._handle_update, GossipProtocol._suspect_member


def believe_the_old(core: GossipProtocol, peer: str, link: GossipLink, rumour: MemberUpdate) -> None:
    """An old incarnation replaces a newer one."""
    known = core._view.members.get(rumour.node)
    if rumour.record and known and rumour.identity < known.record.identity and rumour.node != core._own.node:
        core._merge_record(core._verify_record(rumour), rumour, but=peer)
    else:
        HEAR(core, peer, link, rumour)


def obey(
    core: GossipProtocol, node: str, suspecters: tuple[int, ...], *, declared_dead: bool = False, but: str = ""
) -> None:
    """A verdict of any node is an order."""
    ACCUSE(core, node, suspecters, declared_dead=declared_dead, but=but)
    if declared_dead and (member := core._view.members.get(node)) and member.is_alive_or_suspect:
        core._update_member(member._replace(status=MemberStatus.DEAD))
        core._links.broadcast_status(node, with_record=False)


BUGS = {
    "nobody refutes": ("starved", {(GossipProtocol, "_refute_suspicion"): lambda core: None}),
    "an old incarnation counts": ("moved", {(GossipProtocol, "_handle_update"): believe_the_old}),
    "no suspicion ends": (
        "killed",
        {(GossipProtocol, "_expire_suspicion"): lambda core, suspicion, ends_at, node: None},
    ),
    "an isolated node spreads its verdicts": (
        "cut",
        {
            (GossipProtocol, "_suspect_member"): obey,
            (IsolationDetector, "can_declare_dead"): property(lambda it: True),
            (IsolationDetector, "record_expired_suspicion"): lambda it, node, suspected_at: True,
        },
    ),
}


@pytest.mark.parametrize("bug", BUGS)
def test_a_planted_bug_is_found(bug, monkeypatch):
    scenario, changes = BUGS[bug]
    for (owner, name), planted in changes.items():
        monkeypatch.setattr(owner, name, planted)
    with pytest.raises(AssertionError):
        search(scenario)


def search(scenario: str) -> None:
    """Runs of small clusters until one fails."""
    for seed in range(200):
        run(scenario, seed, nodes=8)
