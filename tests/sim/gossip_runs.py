"""Clusters under faults that are drawn from a seed, with checks after every step and at the end.

python -m tests.sim.gossip_runs --seeds 1000             all scenarios, up to 33 nodes
python -m tests.sim.gossip_runs --seeds 20 --nodes 1000
"""

import argparse
import os
import sys
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from dataclasses import replace
from functools import partial
from math import inf

from benchmarks.gossip_world import GossipSim, SimNode
from p2p.gossip.events import FrameRejected, GossipEffect, IsolationChanged, MemberChanged, OwnSessionSuperseded
from p2p.gossip.member_record import Dialability, MemberHealth, MemberStatus, RecordVersion
from p2p.gossip.timing_profile import INTERNET, LAN

NODES_MAX = 33
FAULTS_S = 60.0  # so long faults happen


class GossipChecker:
    """Checks every change that a node reports."""

    def __init__(self, world: GossipSim) -> None:
        self.world = world
        self.seen: dict[tuple[str, int, str], RecordVersion] = {}  # by observer, its life, and member
        self.cut_off: dict[str, float] = {}  # nodes that did not reach a majority, and until when
        # Who was unreachable for almost a whole suspicion needs as long to be heard again.
        self.grace_s = 3 * world.profile.suspicion_timeout_s(10)
        world.watch = self.see

    def see(self, observer: SimNode, effect: GossipEffect) -> None:
        match effect:
            case FrameRejected(peer, reason):
                raise AssertionError(f"{observer.name} has rejected a frame of {peer}: {reason}")
            case OwnSessionSuperseded(epoch):
                assert epoch >= observer.epoch, "a run was superseded by an older one"
                self.world.after(0.1, begin_anew, observer, observer.life, epoch + 1)
            case MemberChanged(name, status, record):
                key = (observer.name, observer.life, name)
                assert self.seen.get(key, record.identity) <= record.identity, f"{name} went back on {observer.name}"
                self.seen[key] = record.identity
                if status is MemberStatus.DEAD:
                    assert self.may_be_dead(observer, self.world.nodes[name]), (
                        f"{self.world.now:.1f}: {observer.name} takes {name} for dead, which is healthy"
                    )
            case IsolationChanged():
                pass

    def may_be_dead(self, observer: SimNode, node: SimNode) -> bool:
        """Whether there was a reason to declare a node dead, now or a moment ago."""
        since = self.world.now - self.grace_s
        apart = any(self.cut_off.get(it.name, 0.0) >= since for it in (observer, node))
        return node.core is None or node.disturbed_at >= since or apart

    def cut(self, group: set[str], seconds: float, *, both_ways: bool = True) -> None:
        """Separate a group from the others for a while; one way: it is not heard, or does not hear."""
        inside, outside = frozenset(group), frozenset(self.world.nodes) - group
        cuts = [(inside, outside), (outside, inside)]
        if not both_ways:
            cuts.pop(self.world.rng.randrange(2))
        self.world.cuts += cuts
        self._note_cut_off()

        def heal() -> None:
            for it in cuts:
                self.world.cuts.remove(it)
            self._note_cut_off()

        self.world.after(seconds, heal)

    def _note_cut_off(self) -> None:
        names, blocked = list(self.world.nodes), self.world.blocked
        for one in names:
            reached = sum(not blocked(one, other) and not blocked(other, one) for other in names)
            if 2 * reached <= len(names):
                self.cut_off[one] = inf
            elif self.cut_off.get(one) == inf:
                self.cut_off[one] = self.world.now


# -- what happens to nodes


def some(world: GossipSim, share: float) -> list[SimNode]:
    """At least one running node, at most this share of NODES_MAX: more would be another fault, see `lost`."""
    alive = world.alive()
    return world.rng.sample(alive, max(1, int(min(len(alive), NODES_MAX) * share * world.rng.random())))


def end(world: GossipSim, node: SimNode) -> None:
    """A process or a whole machine ends."""
    if node.core is not None:
        node.memory = node.remembered()
        node.end(vanished=world.rng.random() < 0.5)


def begin(world: GossipSim, node: SimNode) -> None:
    """Start a node that is down, with what it knew or with an empty disk."""
    if node.core is not None:
        return
    forgetful = world.rng.random() < 0.3
    epoch = node.epoch + 1 if world.rng.random() < 0.9 else max(1, node.epoch - 1)  # its clock went back
    node.start(None if forgetful or node.memory is None else node.memory, epoch)
    meet(world, node, node.life)


def begin_anew(node: SimNode, life: int, epoch: int) -> None:
    """A driver whose run is superseded starts a newer one."""
    if node.core is not None and node.life == life:
        known = node.remembered()
        node.end()
        node.start(known, epoch)
        meet(node.world, node, node.life)


def meet(world: GossipSim, node: SimNode, life: int) -> None:
    """A driver connects to a member that its node has not heard of; the replicated state tells it that there is one."""
    if node.core is None or node.life != life:
        return
    known = node.core.members
    doors = [it for it in world.alive() if it.name not in known and it.about.reach is Dialability.DIALABLE]
    if doors:
        door = world.rng.choice(doors)
        world.dial(node, door.name, door.about.addresses)
    world.after(4.0, meet, world, node, life)


# -- scenarios: each is called about once a second


def killed(world: GossipSim, watch: GossipChecker) -> None:
    """Processes and machines end; most come back under the same id."""
    if world.rng.random() < 0.15:
        for node in some(world, 0.3):
            end(world, node)
            if world.rng.random() < 0.8:
                world.after(world.rng.choice((0.3, 3, 20)), begin, world, node)


def cut(world: GossipSim, watch: GossipChecker) -> None:
    """A group and the others do not reach each other."""
    if world.rng.random() < 0.08:
        watch.cut({it.name for it in some(world, 1.0)}, world.rng.choice((2, 10, 40)))


def deaf(world: GossipSim, watch: GossipChecker) -> None:
    """Nothing gets to a group, or nothing that it sends gets out."""
    if world.rng.random() < 0.08:
        watch.cut({it.name for it in some(world, 0.5)}, world.rng.choice((2, 10, 40)), both_ways=False)


def starved(world: GossipSim, watch: GossipChecker) -> None:
    """Nodes stand still, now and then for longer than a suspicion takes; packets are lost."""
    world.loss = 0.05
    for node in some(world, 0.1):
        node.stand_still(world.rng.choice((0.3, 1, 3, 12)))


def hidden(world: GossipSim, watch: GossipChecker) -> None:
    """Half of the nodes are behind NAT, which forgets connections; nodes that others depend on end."""
    rng = world.rng
    if rng.random() < 0.15:
        node = rng.choice(world.alive())
        for connections in list(node.links.values()):
            world.strand(connections[-1])
            for it in connections[-1].ends:  # until its system notices; nobody can dial a hidden one meanwhile
                if it is node or it.about.reach is Dialability.OUTBOUND:
                    watch.cut_off[it.name] = world.now + 20.0
    doors = [it for it in world.alive() if it.about.reach is Dialability.DIALABLE]
    if rng.random() < 0.1 and len(doors) > 2:
        node = rng.choice(doors)
        end(world, node)
        world.after(rng.choice((3, 20)), begin, world, node)


def churn(world: GossipSim, watch: GossipChecker) -> None:
    """Nodes leave in good order, and new ones come."""
    rng = world.rng
    if rng.random() < 0.2 and len(world.alive()) > 2:
        rng.choice(world.alive()).leave()
    if rng.random() < 0.2:
        name = f"new-{len(world.nodes)}"
        node = world.nodes[name] = SimNode(
            name, world, Dialability.OUTBOUND if rng.random() < 0.3 else Dialability.DIALABLE
        )
        begin(world, node)


def moved(world: GossipSim, watch: GossipChecker) -> None:
    """Machines get other addresses, and nodes say other things of themselves.

    One stays where the others know it: if all move at once, nobody can know where anybody is.
    """
    rng = world.rng
    if rng.random() < 0.1:
        moving = some(world, 0.2)
        if any(it not in moving and watch.cut_off.get(it.name, 0.0) < world.now for it in world.alive()):
            for node in moving:
                watch.cut_off[node.name] = world.now + 5.0
                node.move()
    node = rng.choice(world.alive())
    node.describe(replace(node.about, health=rng.choice(list(MemberHealth)), manifest=rng.randbytes(32)))


def lost(world: GossipSim, watch: GossipChecker) -> None:
    """More than a third vanish at once, as when a provider takes its machines back; some return."""
    if world.rng.random() < 0.03:
        for node in world.rng.sample(world.alive(), len(world.alive()) * 2 // 3):
            end(world, node)
            if world.rng.random() < 0.5:
                world.after(world.rng.uniform(5, 40), begin, world, node)


SCENARIOS: dict[str, Callable[[GossipSim, GossipChecker], None]] = {
    it.__name__: it for it in (killed, cut, deaf, starved, hidden, churn, moved, lost)
}


# -- a run


def run(scenario: str, seed: int, nodes: int | None = None) -> GossipSim:
    """Faults for a while, then rest; AssertionError if a promise is broken."""
    profile, delay_s = ((LAN, (0.0002, 0.003)), (INTERNET, (0.005, 0.1)))[seed % 4 == 3]
    world = GossipSim(seed, profile, delay_s=delay_s)
    count = nodes or world.rng.randint(2, NODES_MAX)
    names = [f"n{at}" for at in range(count)]
    world.settled(names, names[(count + 1) // 2 :] if scenario == "hidden" else ())
    for node in world.alive():
        meet(world, node, node.life)
    watch = GossipChecker(world)
    world.run(5)
    fault, until = SCENARIOS[scenario], world.now + FAULTS_S
    while world.now < until:
        if world.alive():
            fault(world, watch)
        world.run(world.rng.uniform(0.5, 1.5))
    finish(world)
    return world


def finish(world: GossipSim) -> None:
    """Everything heals; then all nodes must soon know the same, and the truth."""
    world.run(45)  # the last cuts heal, and the last nodes return
    assert not world.cuts
    bound_s = world.profile.isolation_s + 2 * world.profile.reconnect_interval_s + 60.0
    if len(world.alive()) <= 2:  # they find out about one lost member after the other
        bound_s += 15.0 * len(world.nodes)
    for _ in range(int(bound_s)):
        if not (wrong := differences(world)):
            return
        world.run(1)
    raise AssertionError(f"after {bound_s:.0f} s: {wrong[:3]}")


def differences(world: GossipSim) -> list[str]:
    """What running nodes have wrong. Nodes with equal digests know the same, so one of them is compared."""
    running = {it.name: it.core for it in world.alive() if it.core is not None}
    found = [
        f"{name} takes itself for isolated" for name, core in running.items() if core.is_isolated and len(running) > 1
    ]
    found += [f"{name} suspects {[*core._view.suspicions]}" for name, core in running.items() if core._view.suspicions]
    for name, core in {core._view.digest: (name, core) for name, core in running.items()}.values():
        present = {node: it.record for node, it in core.members.items() if it.is_alive_or_suspect}
        true = {node: it.members[node].record for node, it in running.items()}
        wrong = [node for node in present.keys() | true.keys() if present.get(node) != true.get(node)]
        found += [f"{name} is wrong about {sorted(wrong)}"] if wrong else []
    return found


def attempt(nodes: int | None, case: tuple[str, int]) -> str:
    """What went wrong in a run, or nothing."""
    try:
        run(*case, nodes)
    except AssertionError as error:
        return f"{case}: {error}"
    return ""


def main() -> int:
    """Run all scenarios on all cores."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seeds", type=int, default=100)
    parser.add_argument("--first", type=int, default=0)
    parser.add_argument("--nodes", type=int, help="of each cluster; default: 2 to 33")
    parser.add_argument("--scenario", choices=list(SCENARIOS), action="append")
    options = parser.parse_args()
    seeds = range(options.first, options.first + options.seeds)
    cases = [(name, seed) for seed in seeds for name in options.scenario or SCENARIOS]
    failures = 0
    with ProcessPoolExecutor(os.cpu_count()) as pool:
        for failure in pool.map(partial(attempt, options.nodes), cases):
            if failure:
                failures += 1
                print(failure, flush=True)
    print(f"{len(cases)} runs, {failures} failures")
    return bool(failures)


if __name__ == "__main__":
    sys.exit(main())
