"""A simulated loop with all settings left to it, on a laptop or on many GPUs.

`python -m tests.sim.scale GPUS HOURS [--size nano] [--machines 1] [--diloco] [--lan-gbit 10]` prints
as JSON the figures of its last hour. With `--lan-gbit` all machines are in a trusted network of that speed.
"""

import argparse
import json
from dataclasses import asdict, dataclass
from itertools import pairwise

from ringrift_core.config.schema import Settings
from tests.sim.cluster.machine_speeds import CpuMachines, GpuMachines
from tests.sim.cluster.simulator import ClusterSim, SimPlan

GAME = "hex8_2p"
HOUR_S = 3600.0
LOOK_S = 10.0
BEGIN_S = 15.0  # of a selfplay job, in which its GPU or core waits


def plan_of(
    count: int, size: str = "auto", sharing: int | str = "auto", *, diloco: bool = False, lan_gbit: float = 0,
) -> SimPlan:  # fmt: skip
    """A laptop for 0 GPUs; ten nodes stand for larger clusters than that, because the deciders see only sums."""
    training = {
        "size": size,
        "machines": sharing,
        "diloco": diloco,
        "trusted_network": "10.0.0.0/24" if lan_gbit else None,
    }
    settings = Settings.model_validate({"games": (GAME,), "training": training})
    if not count:
        return SimPlan(1, settings, {"a": 2}, machines=CpuMachines())
    nodes, cores = [f"n{number}" for number in range(min(count, 10))], 16 if count == 1 else 8
    each = count // len(nodes)
    gpus = dict.fromkeys(nodes, each)  # no batch fills more than eight of them
    machines = GpuMachines(each / cores)
    return SimPlan(1, settings, dict.fromkeys(nodes, cores), gpus=gpus, machines=machines, lan_mbit=1000 * lan_gbit)


@dataclass(frozen=True, slots=True)
class LastHourStats:
    """How the loop did in the last hour."""

    gpus: int
    hours: float
    longest_without_net_s: float  # since the first net, because runs that change the size are rare
    nets: int
    samples_per_row: float
    lost: float  # share of the time in which a GPU, or a core of a laptop, did nothing
    commands_per_s: float
    simulations: int
    size: str


def last_hour(sim: ClusterSim, count: int) -> LastHourStats:
    """Let a loop go on for an hour."""
    rows, commands, began = sim.state.learner(GAME).total_data.rows, len(sim.history), sim.now()
    busy_s = all_s = 0.0
    for _ in range(int(HOUR_S / LOOK_S)):
        sim.run(LOOK_S)
        all_s += LOOK_S * sum(node.gpus or node.cores for node in sim.nodes.values())
        busy_s += LOOK_S * sum(
            it.job.gpus if node.gpus else it.job.cores for node in sim.nodes.values() for it in node.running.values()
        )
    learner, jobs = sim.state.learner(GAME), sim.state.jobs
    made = [net for net in learner.nets.values() if net.at >= began]
    selfplay = [job for job in (*jobs.active.values(), *jobs.finished.values()) if job.kind == "selfplay"]
    begun = sum((job.started_at or 0) >= began for job in selfplay)
    return LastHourStats(
        gpus=count,
        hours=round(sim.t / HOUR_S, 1),
        longest_without_net_s=round(max(after.at - before.at for before, after in pairwise(learner.nets.values()))),
        nets=len(made),
        samples_per_row=round((made[-1].samples_total - made[0].samples_total) / (learner.total_data.rows - rows), 2),
        lost=round(1 - (busy_s - BEGIN_S * begun) / all_s, 4),
        commands_per_s=round((len(sim.history) - commands) / HOUR_S, 2),
        simulations=max(getattr(job.task, "sims", 0) for job in jobs.active.values()),
        size=sim.world.size[learner.player or ""],
    )


def main() -> None:
    """Run it."""
    parser = argparse.ArgumentParser(prog="python -m tests.sim.scale")
    parser.add_argument("gpus", type=int)
    parser.add_argument("hours", type=int)
    parser.add_argument("--size", default="auto")
    parser.add_argument("--machines", type=int)
    parser.add_argument("--diloco", action="store_true")
    parser.add_argument("--lan-gbit", type=float, default=0)
    asked = parser.parse_args()
    sharing = asked.machines or "auto"
    sim = ClusterSim(plan_of(asked.gpus, asked.size, sharing, diloco=asked.diloco, lan_gbit=asked.lan_gbit))
    sim.run((asked.hours - 1) * HOUR_S)
    print(json.dumps(asdict(last_hour(sim, asked.gpus))))


if __name__ == "__main__":
    main()
