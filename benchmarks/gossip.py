"""Measures the membership protocol in simulated clusters; prints JSON.

    python -m benchmarks.gossip [--seeds 5] [--days 1] [--large 1000]

`verdict_s`: from the moment at which a machine vanishes, without closing its connections, until the first node takes
it for dead; `spread_s`: from then until all do. `false_deaths`: healthy nodes that a healthy node took for dead, in so
many node-days with 5 % loss, while a tenth of the nodes stand still for 1 to 5 s of every 10 s. `idle_bytes_per_s`:
what an idle node sends and receives together, with the heads of TCP/IP, TLS and WebSocket and with acknowledgements.
"""

import argparse
import json
import sys
from statistics import median, quantiles
from time import perf_counter

from benchmarks.gossip_world import GossipSim, SimNode
from p2p.gossip.events import GossipEffect, MemberChanged
from p2p.gossip.member_record import MemberStatus
from p2p.gossip.timing_profile import INTERNET, LAN, GossipProfile
from ringrift_core.units import DAY_S

IDLE_S = 120.0
WAIT_S = 120.0  # for a verdict
STARVED_SHARE = 0.1
STARVED_PERIOD_S = 10.0


class DeathRecords:
    """Records when each node declared each member dead."""

    def __init__(self, world: GossipSim) -> None:
        self._world = world
        self.at: dict[str, dict[str, float]] = {}  # by member and observer
        world.watch = self.see

    def see(self, observer: SimNode, effect: GossipEffect) -> None:
        """Note a verdict."""
        if isinstance(effect, MemberChanged) and effect.status is MemberStatus.DEAD:
            self.at.setdefault(effect.node, {}).setdefault(observer.name, self._world.now)


def cluster(seed: int, nodes: int, profile: GossipProfile = LAN, loss: float = 0.0) -> GossipSim:
    """Nodes that know each other and are connected."""
    delay_s = (0.0002, 0.003) if profile is LAN else (0.005, 0.1)
    world = GossipSim(seed, profile, loss=loss, delay_s=delay_s)
    world.settled(f"node-{at}" for at in range(nodes))
    world.run(15)
    return world


def kills(world: GossipSim, count: int) -> tuple[list[float], list[float]]:
    """Make machines vanish one by one. Return the times to the first verdict, and from there to the last."""
    first = []
    spread = []
    for _ in range(count):
        verdicts = DeathRecords(world)
        victim = world.rng.choice(world.alive())
        world.run(world.rng.uniform(5, 8))
        victim.end(vanished=True)
        began = world.now
        others = len(world.alive())
        if not world.run(WAIT_S, lambda: len(verdicts.at.get(victim.name, ())) == others):  # noqa: B023 - called at once
            raise SystemExit(f"not every node noticed that {victim.name} vanished")
        times = verdicts.at[victim.name].values()
        first.append(min(times) - began)
        spread.append(max(times) - min(times))
    return first, spread


def false_deaths(seed: int, nodes: int, days: float) -> dict[str, float]:
    """Count the running nodes that are declared dead, separately for healthy and for starved ones."""
    world = cluster(seed, nodes, loss=0.05)
    verdicts = DeathRecords(world)
    starved = world.rng.sample(world.alive(), int(nodes * STARVED_SHARE))
    names = {member.name for member in starved}
    until = world.now + days * DAY_S / nodes
    while world.now < until:
        for node in starved:
            node.stand_still(world.rng.uniform(1, 5))
        world.run(STARVED_PERIOD_S)
    healthy = sum(observer not in names for node, by in verdicts.at.items() if node not in names for observer in by)
    return {"healthy": healthy, "starved_nodes_declared_dead": sum(node in names for node in verdicts.at)}


def idle_bytes_per_s(nodes: int) -> float:
    """Return the mean traffic of an idle node in a cluster of this size."""
    world = cluster(1, nodes)
    world.run(60)
    before = sum(node.bytes for node in world.alive())
    world.run(IDLE_S)
    return (sum(node.bytes for node in world.alive()) - before) / nodes / IDLE_S


def figures(first: list[float], spread: list[float]) -> dict[str, float]:
    """Quantiles of a series of kills."""
    return {
        "kills": len(first),
        "verdict_s_p50": round(median(first), 2),
        "verdict_s_p99": round(quantiles(first, n=100, method="inclusive")[98], 2),
        "spread_s_max": round(max(spread), 2),
    }


def many_kills(seeds: int, nodes: int, profile: GossipProfile) -> dict[str, float]:
    """Ten kills in each of several clusters."""
    pairs = [kills(cluster(seed, nodes, profile), 10) for seed in range(seeds)]
    return figures(
        [time_s for first, _ in pairs for time_s in first], [time_s for _, spread in pairs for time_s in spread]
    )


def main() -> None:
    """Print all figures."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seeds", type=int, default=5, help="clusters of 100 nodes with ten kills each")
    parser.add_argument("--days", type=float, default=1.0, help="node-days for false_deaths")
    parser.add_argument("--large", type=int, default=1000, help="nodes of the large cluster")
    options = parser.parse_args()
    began = perf_counter()
    report = {
        "lan_100": many_kills(options.seeds, 100, LAN),
        "internet_100": many_kills(options.seeds, 100, INTERNET),
        f"lan_{options.large}": figures(*kills(cluster(1, options.large), 5)),
        "false_deaths": false_deaths(1, 100, options.days) | {"node_days": options.days},
        "idle_bytes_per_s": {str(nodes): round(idle_bytes_per_s(nodes)) for nodes in (10, 100)},
    }
    json.dump(report | {"wall_s": round(perf_counter() - began)}, sys.stdout, indent=2)
    print()


if __name__ == "__main__":
    main()
