"""The figures of a simulated night, each with its target."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import pairwise
from math import inf
from statistics import median
from typing import TYPE_CHECKING

from managers.state.records.learners import SelfplayCount
from ringrift_core.units import GB
from tests.sim.cluster.resources import MBIT
from tests.sim.cluster.shards import Shard
from tests.sim.cluster.simulator import BEGAN_AT, ClusterSim

if TYPE_CHECKING:
    from tests.sim.night import NightResult

RAMP_MAX = 100  # machines; providers limit the rate of orders, so larger plans have no deadline
STALLED = "duties reported as failing or overdue"
RENTED = "minutes until 90 % of the plan is rented"
REACHED = "paid selfplay that reached a training window, %"
NET_WAIT = "longest wait of a game for a net, minutes"
OWNER_CORES = "owner: cores, without its own jobs"


@dataclass(frozen=True, slots=True)
class Figure:
    """A result; one without bounds is for information."""

    name: str
    value: float
    least: float = -inf
    most: float = inf

    @property
    def is_met(self) -> bool:
        return self.least <= self.value <= self.most

    def __str__(self) -> str:
        target = f">= {self.least:g}" if self.least > -inf else f"<= {self.most:g}" if self.most < inf else ""
        verdict = "" if not target else "ok" if self.is_met else "MISSED"
        return f"  {self.name:62}{self.value:10.2f}  {target:10}{verdict}".rstrip()


def list_figures(night: "NightResult") -> list[Figure]:
    """All figures of a night that is over."""
    duties = Figure(STALLED, len(night.duties.reported), most=0)
    return [*_renting(night), *_learning(night), *list_cost_figures(night), *_audits(night), duties]


def describe(night: "NightResult") -> Iterator[str]:
    """Where time and traffic went."""
    sim, traffic, outcomes = night.fleet.sim, Counter(), Counter()
    for node in sim.nodes.values():
        if node is not sim.owner:
            traffic += node.link.up.carried + node.link.down.carried
            for shard in node.written:
                outcomes[_classify(sim, shard)] += shard.played_s
    outcomes["starts, audits and unfinished games"] = _paid_selfplay_s(sim) - outcomes.total()
    for title, amounts, unit in (
        ("paid selfplay, %", outcomes, outcomes.total() / 100),
        ("rented traffic, GB", traffic, GB),
        ("owner down, GB", sim.owner.link.down.carried, GB),
        ("owner up, GB", sim.owner.link.up.carried, GB),
        ("owner, % of a core", _owner_cpu_s(sim), sim.t / 100),
    ):
        yield f"  {title}: {', '.join(f'{name} {amount / unit:.1f}' for name, amount in amounts.most_common())}"
    sizes = Counter(net.arch for learner in sim.state.learners.values() for net in learner.nets.values())
    yield f"  longest waits of duties, s: {dict(night.duties.waiting_s_max)}; reported: {night.duties.reported}"
    yield f"  nets by size: {dict(sizes)}"
    yield f"  rented and useful machines by half hour: {[(poll[1], poll[3]) for poll in night.polls[14::30]]}"


def _renting(night: "NightResult") -> Iterator[Figure]:
    planned = night.scenario.machines
    rented_s = next((t for t, rented, _, _ in night.polls if rented >= 0.9 * planned), inf)
    yield Figure(RENTED, rented_s / 60, most=20 if planned <= RAMP_MAX else inf)
    yield Figure("most machines at a time", max(poll[1] for poll in night.polls))
    useful = [poll[3] for poll in night.polls if poll[2]]
    yield Figure("machines reported as useful, median", median(useful))


def list_cost_figures(night: "NightResult") -> Iterator[Figure]:
    """The bill, the traffic and the owner's load."""
    fleet = night.fleet
    yield Figure("bill with traffic, dollars", fleet.bill(), most=fleet.settings.budget_dollars)
    traffic = sum(machine.traffic_dollars for machine in fleet.market.every.values())
    yield Figure("traffic, % of the bill", 100 * traffic / fleet.bill(), most=10)
    yield from _resources(night)


def _learning(night: "NightResult") -> Iterator[Figure]:
    sim, machines = night.fleet.sim, night.fleet.market.every.values()
    written = (shard for node in sim.nodes.values() if node is not sim.owner for shard in node.written)
    reached = [shard for shard in written if _classify(sim, shard) == "reached"]
    reached_s, paid_s = sum(shard.played_s for shard in reached), max(1.0, _paid_selfplay_s(sim))
    yield Figure(REACHED, 100 * reached_s / paid_s, least=90)
    drawn_s = sum(shard.played_s * min(1.0, shard.draws) for shard in reached)
    yield Figure("  the same, less where rows were drawn less than once, %", 100 * drawn_s / paid_s)
    rented_s = sum(machine.ended_at - machine.made_at for machine in machines)
    yield Figure("  the same, of all time from order to release, %", 100 * reached_s / rented_s)
    most = max(poll[2] for poll in night.polls)
    working = [BEGAN_AT + t for t, _, count, _ in night.polls if count >= most / 2]
    learners, gap_s = [sim.state.learner(game) for game in sim.settings.games], 0.0
    for learner in learners:
        times = (
            working[0],
            *(net.at for net in learner.nets.values() if working[0] < net.at < working[-1]),
            working[-1],
        )
        gap_s = max(gap_s, *(later - earlier for earlier, later in pairwise(times)))
    yield Figure(NET_WAIT, gap_s / 60, most=15)
    yield Figure("champions of the game with the fewest", min(len(learner.reigns) for learner in learners), least=2)


def _resources(night: "NightResult") -> Iterator[Figure]:
    sim = night.fleet.sim
    yield Figure(OWNER_CORES, _owner_cpu_s(sim).total() / sim.t, most=1)
    for name, channel in (("down", sim.owner.link.down), ("up", sim.owner.link.up)):
        yield Figure(
            f"owner: Mbit/s {name}", channel.carried.total() / sim.t / MBIT, most=channel.bytes_per_s / MBIT / 2
        )
    volumes = [node.volume for node in sim.nodes.values()]
    free_gb = min(volume.size_bytes - volume.used_bytes_max for volume in volumes) / GB
    yield Figure("least free space on any disk, GB", free_gb, least=sim.settings.node.disk_floor_gb)
    yield Figure("most shards and nets on one disk", max(volume.files_max for volume in volumes))


def _audits(night: "NightResult") -> Iterator[Figure]:
    sim = night.fleet.sim
    withdrawn = sim.verification.withdrawn
    yield Figure("honest machines withdrawn", len(withdrawn.keys() - night.faulty.keys()), most=0)
    for name, since in night.faulty.items():
        node = sim.nodes[name]
        stopped_at = max(withdrawn.get(name, inf), node.written[-1].at)
        yield Figure(f"faulty machine ({node.fault}): minutes until stopped", (stopped_at - since) / 60, most=10)
        yield Figure("  its games retracted", sum(shard.games for shard in node.written) * (name in withdrawn))
        yield Figure(
            "  its faulty games trained on before that", sum(s.games for s in node.written if s.fault and s.draws)
        )
    if night.scenario.faults:
        yield Figure("machines replaced", len(night.fleet.market.every) - night.scenario.machines)


def _classify(sim: ClusterSim, shard: Shard) -> str:
    if shard.maker in sim.verification.withdrawn:
        return "retracted"
    if shard.games_total > (sim.state.learner(shard.game).data.get(shard.maker) or SelfplayCount()).games:
        return "uncounted"
    return "reached" if shard.draws else "in no window"


def _paid_selfplay_s(sim: ClusterSim) -> float:
    """Machine-seconds of rented selfplay jobs, with downloads, starts and audits, but not other jobs' GPU time."""
    return sum(sum(node.played_s.values()) / node.cores for node in sim.nodes.values() if node is not sim.owner)


def _owner_cpu_s(sim: ClusterSim) -> Counter:
    return sim.load.timed_s + sim.load.modelled_s + Counter(renting=sim.coroutine_s)
